//! Damaged files: the disks of a cluster at some moment, of which one member's are injured over and
//! over again, each time in another place.
//!
//! Invariant: whatever is damaged of one member, nothing that was acknowledged is lost, no member holds
//! anything else than the others, and a member that is alone has either everything or does not start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use backend::Bucket;
use env::{Disk as _, Monotonic, Rng as _, SeededRng};
use node::data_dir::Paths;
use node::{MaxClusterVersion, Node, Options};
use simenv::{Crash, SimDisk};
use types::RecordKey;

use crate::images::{plan, put};
use crate::oracle::Oracles;
use crate::promises::Promises;
use crate::record::Record;
use crate::sim::{End, Sim};
use crate::tasks::SimTasks;
use crate::trace::Lines;
use crate::{Faults, Story};

const SECTOR: u64 = 512;
/// How long it may take until all is as it was.
const PATIENCE: Duration = Duration::from_secs(200);
/// A member that has ended is started again so soon.
const REST: Duration = Duration::from_millis(500);
/// How long a member is late that is started after the others.
const LATE: Duration = Duration::from_secs(6);
/// How often a member looks through its files, and how long that may take: the log's segments rest
/// between each other.
const SCRUB_INTERVAL: Duration = Duration::from_secs(1);
const SCRUB_MAX: Duration = Duration::from_secs(40);
/// How long a member runs with an injury that it need not notice.
const RUNS_ON: Duration = Duration::from_secs(3);

/// What is done to a file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Wound {
    /// One bit is another.
    Flip,
    /// A sector has what it had before the last write, or before one of the earlier ones.
    Stale,
    /// A sector is empty.
    Empty,
}

/// Which file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs)]
pub enum Organ {
    Log,
    Snapshot,
    Database,
    Checksums,
}

/// What came of an injury.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Course {
    /// Nothing stood there that is in use.
    Unnoticed,
    /// It was noticed, and nothing of it is needed any more: an older snapshot, or a released segment.
    SetAside,
    /// The member got single entries of another one's log.
    Mended,
    /// The member got a copy of another one's database.
    Healed,
    /// The member, which was alone, did not start, and said where the damage is.
    Refused,
}

/// Where a file is damaged.
#[derive(Clone)]
struct Injury {
    organ: Organ,
    wound: Wound,
    file: PathBuf,
    sector: u64,
    bytes: Vec<u8>,
    /// What was there.
    before: Vec<u8>,
}

/// The disks of a cluster, and what was acknowledged.
pub struct Ward {
    options: Vec<Options>,
    disks: Vec<SimDisk>,
    /// Who was killed while catching up; nobody else is injured then.
    laggard: Option<usize>,
    end: Monotonic,
    oracles: Oracles,
}

impl Ward {
    /// Lets a cluster of one or three live for a while. At the end the third of three hears nothing any
    /// more, so that the last writes are with the other two; in one cluster of three it is then killed
    /// while it catches up by a snapshot.
    ///
    /// # Panics
    /// When something goes wrong, which has nothing to do with injuries.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let (is_alone, catches_up) = (seed % 4 == 3, seed % 4 == 2);
        let mut plan = plan(if is_alone { Story::Segments } else { Story::Snapshot }, seed);
        plan.faults = Faults::NONE;
        let mut options = plan.options();
        options.iter_mut().for_each(|options| options.scrub_interval = SCRUB_INTERVAL);
        if seed % 8 == 2 {
            // At this version a member cannot start without the file of its snapshot.
            let level = MaxClusterVersion::At(proto::version::V3_5);
            options.iter_mut().for_each(|options| options.settings.max_cluster_version = level);
        }
        let mut sim = Sim::new(seed, options.clone(), Lines::Last(0));
        sim.is_recording = true;
        let tasks = SimTasks::outside(&sim.kernel);
        let record = Record::new(&sim.kernel, tasks, Arc::clone(&sim.servers));
        (0..options.len()).for_each(|number| sim.start(number, 0, 0));
        let mut rng = SeededRng::new(seed);
        put(&mut sim, &record, 20 + rng.below(80));
        let mut disks: Vec<_> = sim.machines.iter().map(|machine| machine.disk.clone()).collect();
        let mut laggard = None;
        if !is_alone {
            let third = rng.below(3) as usize;
            for other in (0..3).filter(|other| *other != third) {
                sim.wire.cut(other, third);
                sim.wire.cut(third, other);
            }
            put(&mut sim, &record, 1 + rng.below(20));
            if catches_up {
                put(&mut sim, &record, 2 * plan.flags.snapshot_count);
                disks[third] = catching_up(&mut sim, third, &mut rng);
                laggard = Some(third);
            }
        }
        assert!(!sim.oracles.has_spoken(), "{:?}", sim.oracles.spoken());
        Self { options, disks, laggard, end: sim.kernel.now(), oracles: sim.oracles }
    }

    /// Injures one member, has all of them go on, and says what came of it.
    ///
    /// # Errors
    /// When something is lost, or wrong.
    pub fn treat(&self, seed: u64) -> Result<(Organ, Wound, Course), String> {
        let mut rng = SeededRng::new(seed);
        let rng = &mut SeededRng::new(rng.next_u64());
        let number = self.laggard.unwrap_or(rng.below(self.disks.len() as u64) as usize);
        let (disk, paths) = (&self.disks[number], &self.options[number].paths);
        let injury = Injury::of((&disk.killed_at(self.end), disk), paths, rng);
        let injury = injury.ok_or("there is nothing to injure")?;
        let mut sim = Sim::new(seed, self.options.clone(), Lines::Last(60));
        sim.oracles = self.oracles.as_of(self.oracles.ledger.newest());
        sim.oracles.injured = Some(number);
        for (number, disk) in self.disks.iter().enumerate() {
            sim.machines[number].set_disk(disk.killed_at(self.end), Monotonic(0));
        }
        let course = self.follow(&mut sim, number, &injury, rng);
        let Injury { organ, wound, file, sector, .. } = &injury;
        let course = course.map_err(|wrong| {
            let lines = sim.kernel.last_lines().join("\n");
            format!("{lines}\n{wound:?} of sector {sector} of {}: {wrong}", file.display())
        })?;
        Ok((*organ, *wound, course))
    }

    fn follow(
        &self,
        sim: &mut Sim,
        number: usize,
        injury: &Injury,
        rng: &mut SeededRng,
    ) -> Result<Course, String> {
        let hurt = |sim: &Sim| injury.inflict(&sim.machines[number].disk);
        if self.disks.len() == 1 {
            hurt(sim);
            return self.alone(sim, injury);
        }
        match rng.below(3) {
            0 => {
                begin(sim, None);
                self.agree(sim)?;
                return self.running(sim, number, injury);
            }
            // One of the others comes later: what that one holds is missing for a while.
            1 => {
                hurt(sim);
                begin(sim, Some((number + 1 + rng.below(2) as usize) % 3));
            }
            _ => {
                hurt(sim);
                begin(sim, None);
            }
        }
        self.agree(sim)?;
        match course(sim) {
            Some(course) => Ok(course),
            None => self.unnoticed(&sim.machines[number].disk, number, injury),
        }
    }

    /// Injures a member that runs: it has to notice by itself, and not only when it starts again.
    fn running(&self, sim: &mut Sim, number: usize, injury: &Injury) -> Result<Course, String> {
        let (now, failures) = (sim.kernel.now(), sim.ends.failures);
        let (disk, paths) = (&sim.machines[number].disk, &self.options[number].paths);
        let injury = &injury.of_now(disk);
        let is_in_use = injury.is_in_use(&disk.crash_at(now), paths);
        injury.inflict(disk);
        let end = now + if is_in_use { SCRUB_MAX } else { RUNS_ON };
        let is_noticed = sim.run_until(end, |sim| sim.ends.failures > failures);
        // What was written over since, or left behind by a later state, is nobody's damage any more.
        let disk = &sim.machines[number].disk;
        let is_left =
            || injury.is_on(disk) && injury.is_in_use(&disk.crash_at(sim.kernel.now()), paths);
        if is_in_use && !is_noticed && is_left() {
            return Err("it runs on, and has not noticed".to_owned());
        }
        sim.end(number, End::Killed);
        self.agree(sim)?;
        let is_aside = injury.is_aside(&sim.machines[number].disk);
        let left = if is_aside { Course::SetAside } else { Course::Unnoticed };
        Ok(course(sim).unwrap_or(left))
    }

    /// What nobody has said anything of must not have changed what the files say.
    fn unnoticed(&self, now: &SimDisk, number: usize, injury: &Injury) -> Result<Course, String> {
        if injury.is_aside(now) {
            return Ok(Course::SetAside);
        }
        let crash = self.disks[number].crash_at(self.end);
        if injury.is_in_use(&crash, &self.options[number].paths) {
            return Err("nobody has noticed".to_owned());
        }
        Ok(Course::Unnoticed)
    }

    /// A member that is alone has everything, or says what is damaged, and has everything when that is
    /// whole again.
    fn alone(&self, sim: &mut Sim, injury: &Injury) -> Result<Course, String> {
        sim.start(0, 0, 0);
        let end = sim.kernel.now() + PATIENCE;
        sim.run_until(end, |sim| sim.ends.failures > 0 || self.holds_all(sim).is_some());
        if sim.ends.failures == 0 {
            self.agree(sim)?;
            return self.unnoticed(&sim.machines[0].disk, 0, injury);
        }
        let said = sim.kernel.last_lines().join("\n");
        let directory = injury.file.parent().and_then(|directory| directory.to_str());
        let is_place = ["offset ", "up to index "].iter().any(|place| said.contains(place));
        if !is_place || !directory.is_some_and(|directory| said.contains(directory)) {
            return Err(format!("it does not say where: {said}"));
        }
        sim.machines[0].disk.damage(&injury.file, injury.sector * SECTOR, &injury.before);
        begin(sim, None);
        self.agree(sim).map(|()| Course::Refused)
    }

    /// Waits until all members run and hold the same, with all that was acknowledged.
    fn agree(&self, sim: &mut Sim) -> Result<(), String> {
        let end = sim.kernel.now() + PATIENCE;
        let met = sim.run_until(end, |sim| self.holds_all(sim).is_some());
        if let Some(nodes) = self.holds_all(sim).filter(|_| met) {
            sim.oracles.at_rest(&nodes);
        }
        match sim.oracles.spoken().first() {
            Some(wrong) => Err(wrong.clone()),
            None if met => Ok(()),
            None => Err("not all members come back to what they held".to_owned()),
        }
    }

    fn holds_all(&self, sim: &Sim) -> Option<Vec<(usize, Node)>> {
        let nodes =
            sim.machines.iter().map(|machine| Some((machine.number, machine.running()?.node())));
        let nodes: Vec<(usize, Node)> = nodes.collect::<Option<_>>()?;
        let revisions: Vec<i64> =
            nodes.iter().map(|(_, node)| node.view().read.revision()).collect();
        let newest = self.oracles.ledger.newest();
        let are_equal = revisions.iter().all(|revision| *revision == revisions[0]);
        let has_leader = nodes.iter().any(|(_, node)| node.raft().is_leader);
        (are_equal && has_leader && revisions[0] >= newest).then_some(nodes)
    }
}

/// Lets a member catch up that was cut off; what a kill at some moment of that leaves of its disk.
fn catching_up(sim: &mut Sim, number: usize, rng: &mut SeededRng) -> SimDisk {
    let disk = sim.machines[number].disk.clone();
    let (first, newest) = (disk.operations(), sim.oracles.ledger.newest());
    sim.wire.mend();
    let has_all = sim.run_until(sim.kernel.now() + PATIENCE, |sim| {
        let running = sim.machines[number].running();
        running.is_some_and(|running| running.node().view().read.revision() >= newest)
    });
    assert!(has_all, "m{} does not catch up", number + 1);
    disk.killed(first + rng.below((disk.operations() - first + 1) as u64) as usize)
}

/// How often a place for an injury is looked for.
const ATTEMPTS: u64 = 50;

impl Injury {
    /// Chooses a file of a member, and a place in it where something stands. What stood there earlier
    /// is known to another disk.
    fn of(
        (now, history): (&SimDisk, &SimDisk),
        paths: &Paths,
        rng: &mut SeededRng,
    ) -> Option<Self> {
        let mut files: BTreeMap<Organ, Vec<PathBuf>> = BTreeMap::new();
        for file in now.files() {
            let organ = match file.extension().and_then(|extension| extension.to_str()) {
                Some("wal") if file.parent() == Some(&paths.wal) => Organ::Log,
                Some("snap" | "db") => Organ::Snapshot,
                _ if file == paths.database() => Organ::Database,
                _ if file == paths.checksums() => Organ::Checksums,
                _ => continue,
            };
            files.entry(organ).or_default().push(file);
        }
        (0..ATTEMPTS).find_map(|_| {
            let organ = match rng.below(8) {
                0..3 => Organ::Log,
                3..6 => Organ::Database,
                6 => Organ::Snapshot,
                _ => Organ::Checksums,
            };
            let files = files.get(&organ)?;
            let file = files[rng.below(files.len() as u64) as usize].clone();
            let wound = [Wound::Flip, Wound::Stale, Wound::Empty][rng.below(3) as usize];
            let (sector, before, bytes) = wounded((now, history), &file, wound, rng)?;
            Some(Self { organ, wound, file, sector, bytes, before })
        })
    }

    fn inflict(&self, disk: &SimDisk) {
        disk.damage(&self.file, self.sector * SECTOR, &self.bytes);
    }

    /// The same to a file that was written on.
    fn of_now(&self, disk: &SimDisk) -> Self {
        let mut before = self.there(disk);
        before.truncate(self.bytes.len());
        Self { before, ..self.clone() }
    }

    /// Whether it is on a disk, and was not written over.
    fn is_on(&self, disk: &SimDisk) -> bool {
        self.there(disk).starts_with(&self.bytes)
    }

    /// What a disk has from its place on.
    fn there(&self, disk: &SimDisk) -> Vec<u8> {
        let mut content = disk.content(&self.file).unwrap_or_default();
        content.split_off(content.len().min((self.sector * SECTOR) as usize))
    }

    /// Whether the file has another name now, by which nobody reads it.
    fn is_aside(&self, disk: &SimDisk) -> bool {
        let name = format!("{}.broken", self.file.display());
        disk.exists(Path::new(&name)).unwrap_or(false)
    }

    /// Whether files would say something else with it than without.
    fn is_in_use(&self, crash: &Crash, paths: &Paths) -> bool {
        let [whole, injured] = [(); 2].map(|()| crash.everything());
        whole.damage(&self.file, self.sector * SECTOR, &self.before);
        self.inflict(&injured);
        match self.organ {
            // Of the newest transaction, the log has everything, too.
            Organ::Database if self.sector < META_SECTORS => false,
            // One whose place a received one takes at the start need not be read any more.
            Organ::Database => {
                rows(&whole, paths) != rows(&injured, paths)
                    && !Promises::of(&whole, paths).is_some_and(|promises| promises.is_installing)
            }
            // What no sync had promised may be taken for a write that was cut short.
            Organ::Log => {
                let promises = Promises::of(&crash.nothing(), paths);
                promises.is_none_or(|promises| !promises.are_kept_by(&injured, paths))
            }
            // Snapshots are needed at a start, and other members have them. Checksums are in memory
            // while a member runs, and have a copy of what counts.
            Organ::Snapshot | Organ::Checksums => false,
        }
    }
}

/// Injures a member's files as they are now; says how.
///
/// Of the database and its checksums only the one is injured that was injured first, but for a copy of
/// the checksums' head: what guards nothing any more cannot be asked to.
pub(crate) fn injure(
    disk: &SimDisk,
    paths: &Paths,
    first: &mut Option<Organ>,
    rng: &mut SeededRng,
) -> Option<String> {
    let injury = Injury::of((disk, disk), paths, rng)?;
    let Injury { organ, wound, file, sector, .. } = &injury;
    let is_one_of_two = match organ {
        Organ::Database => true,
        Organ::Checksums => *sector > 0,
        Organ::Log | Organ::Snapshot => false,
    };
    if is_one_of_two && first.get_or_insert(*organ) != organ {
        return None;
    }
    injury.inflict(disk);
    Some(format!("{wound:?} of sector {sector} of {}", file.display()))
}

/// A sector of a file in which something stands, as it is and as it becomes; `None` if it would stay
/// what it is.
fn wounded(
    (now, history): (&SimDisk, &SimDisk),
    file: &Path,
    wound: Wound,
    rng: &mut SeededRng,
) -> Option<(u64, Vec<u8>, Vec<u8>)> {
    let content = now.written(file)?;
    let used = content.len() - content.iter().rev().take_while(|byte| **byte == 0).count();
    let sector = rng.below((used as u64).div_ceil(SECTOR).max(1));
    let start = (sector * SECTOR) as usize;
    let before = content.get(start..content.len().min(start + SECTOR as usize))?.to_vec();
    let mut after = before.clone();
    match wound {
        Wound::Flip => {
            let at = rng.below(before.len() as u64) as usize;
            *after.get_mut(at)? ^= 1 << rng.below(8);
        }
        Wound::Empty => after.fill(0),
        Wound::Stale => {
            let earlier = history.earlier(file, sector);
            let stale = earlier.get(rng.below(earlier.len().max(1) as u64) as usize)?;
            after.copy_from_slice(&stale[..before.len()]);
        }
    }
    (after != before).then_some((sector, before, after))
}

/// How a member was helped, if it was.
fn course(sim: &Sim) -> Option<Course> {
    let fates = sim.wire.fates();
    match (fates.copies, fates.entries) {
        (0, 0) => None,
        (0, _) => Some(Course::Mended),
        _ => Some(Course::Healed),
    }
}

/// Two pages of 4096 bytes.
const META_SECTORS: u64 = 16;

/// All rows of a database; `None` if it cannot be read.
fn rows(disk: &SimDisk, paths: &Paths) -> Option<Vec<(Vec<u8>, Vec<u8>)>> {
    let state = backend::open_read_only(disk, &paths.database()).ok()?;
    let mut all = Vec::new();
    for bucket in Bucket::ALL.into_iter().filter(|bucket| *bucket != Bucket::Key) {
        let rows = state.rows(bucket).ok()?;
        all.extend(rows.into_iter().map(|(key, value)| (key.to_vec(), value.to_vec())));
    }
    let visit = |key: RecordKey, value: &[u8]| {
        all.push((key.to_bytes().to_vec(), value.to_vec()));
        Ok(())
    };
    state.scan_records(visit).ok()?;
    Some(all)
}

/// Starts all members, one of them later, and again whoever has ended.
fn begin(sim: &mut Sim, late: Option<usize>) {
    let Some(late) = late else { return tend(sim) };
    let others = (0..sim.machines.len()).filter(|number| *number != late);
    others.for_each(|number| sim.start(number, 0, 0));
    sim.kernel.after(LATE, tend);
}

fn tend(sim: &mut Sim) {
    (0..sim.machines.len()).for_each(|number| sim.start(number, 0, 0));
    sim.kernel.after(REST, tend);
}
