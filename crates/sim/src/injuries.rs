//! File corruption: takes a cluster's disks at one point in time and repeatedly corrupts one
//! member's files, each time in a different place.
//!
//! Invariant: whatever is corrupted on one member, no acknowledged write is lost, no member
//! diverges from the others, and a single-member cluster either has all data or refuses to start.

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
/// The time limit for the cluster to recover.
const PATIENCE: Duration = Duration::from_secs(200);
/// The interval at which exited members are restarted.
const REST: Duration = Duration::from_millis(500);
/// The delay of a member that starts after the others.
const LATE: Duration = Duration::from_secs(6);
/// The scrub interval, and the time limit for a scrub, which pauses between WAL segments.
const SCRUB_INTERVAL: Duration = Duration::from_secs(1);
const SCRUB_MAX: Duration = Duration::from_secs(40);
/// How long a member runs with a corruption that it need not detect.
const RUNS_ON: Duration = Duration::from_secs(3);

/// The way in which a sector is corrupted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Wound {
    /// One bit is flipped.
    Flip,
    /// The sector reverts to one of its earlier contents.
    Stale,
    /// The sector is zeroed.
    Empty,
}

/// The kind of file that is corrupted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs)]
pub enum Organ {
    Log,
    Snapshot,
    Database,
    Checksums,
}

/// How the cluster handled a corruption.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Course {
    /// The sector held no live data.
    Unnoticed,
    /// The corruption was detected in a file that is no longer needed: an old snapshot or a
    /// released WAL segment.
    SetAside,
    /// The member fetched individual log entries from a peer.
    Mended,
    /// The member fetched a copy of a peer's database.
    Healed,
    /// The only member refused to start and reported the location of the corruption.
    Refused,
}

/// One corrupted sector of a file.
#[derive(Clone)]
struct Injury {
    organ: Organ,
    wound: Wound,
    file: PathBuf,
    sector: u64,
    bytes: Vec<u8>,
    /// The sector's original contents.
    before: Vec<u8>,
}

/// A cluster's disks and its acknowledged writes.
pub struct Ward {
    options: Vec<Options>,
    disks: Vec<SimDisk>,
    /// The member that was killed while catching up. If set, only this member is corrupted.
    laggard: Option<usize>,
    end: Monotonic,
    oracles: Oracles,
}

impl Ward {
    /// Runs a cluster of one or three members for a while. Towards the end, one of the three is
    /// partitioned off, so that only the other two have the last writes. In a third of these
    /// clusters it is then killed while catching up from a snapshot.
    ///
    /// # Panics
    /// If the run itself fails, before any file is corrupted.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let (is_alone, catches_up) = (seed % 4 == 3, seed % 4 == 2);
        let mut plan = plan(if is_alone { Story::Segments } else { Story::Snapshot }, seed);
        plan.faults = Faults::NONE;
        let mut options = plan.options();
        options.iter_mut().for_each(|options| options.scrub_interval = SCRUB_INTERVAL);
        if seed % 8 == 2 {
            // At this version a member cannot start without its snapshot file.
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

    /// Corrupts one member, restarts the cluster and reports the outcome.
    ///
    /// # Errors
    /// If data is lost or wrong.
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
            // One peer starts late, so its data is unavailable for a while.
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

    /// Corrupts a running member, which must detect the corruption without a restart.
    fn running(&self, sim: &mut Sim, number: usize, injury: &Injury) -> Result<Course, String> {
        let (now, failures) = (sim.kernel.now(), sim.ends.failures);
        let (disk, paths) = (&sim.machines[number].disk, &self.options[number].paths);
        let injury = &injury.of_now(disk);
        let is_in_use = injury.is_in_use(&disk.crash_at(now), paths);
        injury.inflict(disk);
        let end = now + if is_in_use { SCRUB_MAX } else { RUNS_ON };
        let is_noticed = sim.run_until(end, |sim| sim.ends.failures > failures);
        // A sector that was since overwritten or superseded no longer counts as corrupt.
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

    /// Checks that an undetected corruption did not change the files' logical contents.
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

    /// Checks that a single member either has all data, or reports the corruption and has all data
    /// once the sector is restored.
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

    /// Waits until all members run and have the same state, with every acknowledged write.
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

/// Lets a partitioned member catch up. Returns its disk after a kill at a random point of that.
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

/// The number of attempts to find a sector to corrupt.
const ATTEMPTS: u64 = 50;

impl Injury {
    /// Chooses one of a member's files and a written sector in it. `history` supplies the sector's
    /// earlier contents.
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

    /// The same corruption, with `before` reread from a file that has since been written to.
    fn of_now(&self, disk: &SimDisk) -> Self {
        let mut before = self.there(disk);
        before.truncate(self.bytes.len());
        Self { before, ..self.clone() }
    }

    /// Whether the corrupt bytes are still on `disk`.
    fn is_on(&self, disk: &SimDisk) -> bool {
        self.there(disk).starts_with(&self.bytes)
    }

    /// The file's contents from the corrupted sector onwards.
    fn there(&self, disk: &SimDisk) -> Vec<u8> {
        let mut content = disk.content(&self.file).unwrap_or_default();
        content.split_off(content.len().min((self.sector * SECTOR) as usize))
    }

    /// Whether the file was renamed to `.broken` and so is no longer read.
    fn is_aside(&self, disk: &SimDisk) -> bool {
        let name = format!("{}.broken", self.file.display());
        disk.exists(Path::new(&name)).unwrap_or(false)
    }

    /// Whether the corruption changes the files' logical contents.
    fn is_in_use(&self, crash: &Crash, paths: &Paths) -> bool {
        let [whole, injured] = [(); 2].map(|()| crash.everything());
        whole.damage(&self.file, self.sector * SECTOR, &self.before);
        self.inflict(&injured);
        match self.organ {
            // A meta page. The WAL also has everything in the newest transaction.
            Organ::Database if self.sector < META_SECTORS => false,
            // A database that a received snapshot replaces at start-up need not be readable.
            Organ::Database => {
                rows(&whole, paths) != rows(&injured, paths)
                    && !Promises::of(&whole, paths).is_some_and(|promises| promises.is_installing)
            }
            // Unsynced data may be treated as a torn write.
            Organ::Log => {
                let promises = Promises::of(&crash.nothing(), paths);
                promises.is_none_or(|promises| !promises.are_kept_by(&injured, paths))
            }
            // Snapshots are needed only at start-up, and peers have them. Checksums are in memory
            // while a member runs, and their file has a copy of its essential part.
            Organ::Snapshot | Organ::Checksums => false,
        }
    }
}

/// Corrupts one of a member's current files and returns a description.
///
/// Of the database and its checksum file, only the one that was hit first is ever corrupted,
/// because corrupt checksums cannot protect the database. One copy of the checksum file's header is
/// exempt from this rule.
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

/// Chooses a written sector. Returns its number and its contents before and after the corruption,
/// or `None` if they would be equal.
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

/// How peers repaired the member, if they did.
fn course(sim: &Sim) -> Option<Course> {
    let fates = sim.wire.fates();
    match (fates.copies, fates.entries) {
        (0, 0) => None,
        (0, _) => Some(Course::Mended),
        _ => Some(Course::Healed),
    }
}

/// The two meta pages, of 4096 bytes each.
const META_SECTORS: u64 = 16;

/// All rows of a database, or `None` if it is unreadable.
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

/// Starts all members, `late` after a delay, and keeps restarting those that exit.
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
