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
use data_dir::Paths;
use env::{Disk as _, Monotonic, Rng as _, SeededRng};
use node::{MaxClusterVersion, Node, Options};
use simenv::{Crash, SimDisk};
use types::RecordKey;

use crate::images::{plan, put, wait_for_index_file};
use crate::oracle::Oracles;
use crate::persisted::Persisted;
use crate::record::Record;
use crate::sim::{Exit, Sim};
use crate::tasks::SimTasks;
use crate::trace::Lines;
use crate::{Faults, Workload};

const SECTOR: u64 = 512;
/// The time limit for the cluster to recover.
const TIMEOUT: Duration = Duration::from_secs(200);
/// The interval at which exited members are restarted.
const RESTART_INTERVAL: Duration = Duration::from_millis(500);
/// The delay of a member that starts after the others.
const LATE_START: Duration = Duration::from_secs(6);
/// The scrub interval, and the time limit for a scrub, which pauses between WAL segments.
const SCRUB_INTERVAL: Duration = Duration::from_secs(1);
const SCRUB_TIMEOUT: Duration = Duration::from_secs(40);
/// How long a member runs with a corruption that it need not detect.
const UNDETECTED_RUN: Duration = Duration::from_secs(3);

/// The way in which a sector is corrupted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Corruption {
    /// One bit is flipped.
    BitFlip,
    /// The sector reverts to one of its earlier contents.
    StaleSector,
    /// The sector is zeroed.
    ZeroedSector,
}

/// The kind of file that is corrupted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs)]
pub enum FileKind {
    Wal,
    Snapshot,
    Database,
    Checksums,
    Index,
}

/// How the cluster handled a corruption.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CorruptionOutcome {
    /// The sector held no live data.
    Undetected,
    /// The corruption was detected in a file that is no longer needed: an old snapshot or a
    /// released WAL segment.
    SetAside,
    /// The member fetched individual log entries from a peer.
    EntriesFetched,
    /// The member fetched a copy of a peer's database.
    DatabaseCopied,
    /// The only member refused to start and reported the location of the corruption.
    Refused,
}

/// One corrupted sector of a file.
#[derive(Clone)]
struct CorruptSector {
    file_kind: FileKind,
    corruption: Corruption,
    file: PathBuf,
    sector: u64,
    bytes: Vec<u8>,
    /// The sector's original contents.
    before: Vec<u8>,
}

/// A cluster's disks and its acknowledged writes.
pub struct DiskFixture {
    options: Vec<Options>,
    disks: Vec<SimDisk>,
    /// The member that was killed while catching up. If set, only this member is corrupted.
    laggard: Option<usize>,
    end: Monotonic,
    oracles: Oracles,
}

impl DiskFixture {
    /// Runs a cluster of one or three members for a while. Towards the end, one of the three is
    /// partitioned off, so that only the other two have the last writes. In a third of these
    /// clusters it is then killed while catching up from a snapshot.
    ///
    /// # Panics
    /// If the run itself fails, before any file is corrupted.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let (is_alone, catches_up) = (seed % 4 == 3, seed % 4 == 2);
        let mut plan = plan(if is_alone { Workload::Segments } else { Workload::Snapshot }, seed);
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
        let tasks = SimTasks::external(&sim.kernel);
        let record = Record::new(&sim.kernel, tasks, Arc::clone(&sim.servers));
        (0..options.len()).for_each(|number| sim.start(number, 0, 0));
        let mut rng = SeededRng::new(seed);
        put(&mut sim, &record, 10);
        wait_for_index_file(&mut sim);
        put(&mut sim, &record, 10 + rng.below(80));
        let mut disks: Vec<_> = sim.machines.iter().map(|machine| machine.disk.clone()).collect();
        let mut laggard = None;
        if !is_alone {
            let third = rng.below(3) as usize;
            for other in (0..3).filter(|other| *other != third) {
                sim.net.cut(other, third);
                sim.net.cut(third, other);
            }
            put(&mut sim, &record, 1 + rng.below(20));
            if catches_up {
                put(&mut sim, &record, 2 * plan.flags.snapshot_count);
                disks[third] = catching_up(&mut sim, third, &mut rng);
                laggard = Some(third);
            }
        }
        assert!(!sim.oracles.has_violations(), "{:?}", sim.oracles.violations());
        Self { options, disks, laggard, end: sim.kernel.now(), oracles: sim.oracles }
    }

    /// Corrupts one member, restarts the cluster and reports the outcome.
    ///
    /// # Errors
    /// If data is lost or wrong.
    pub fn corrupt_and_recover(
        &self,
        seed: u64,
    ) -> Result<(FileKind, Corruption, CorruptionOutcome), String> {
        let mut rng = SeededRng::new(seed);
        let rng = &mut SeededRng::new(rng.next_u64());
        let number = self.laggard.unwrap_or(rng.below(self.disks.len() as u64) as usize);
        let (disk, paths) = (&self.disks[number], &self.options[number].paths);
        let fault = CorruptSector::of((&disk.killed_at(self.end), disk), paths, rng);
        let fault = fault.ok_or("found no sector to corrupt")?;
        let mut sim = Sim::new(seed, self.options.clone(), Lines::Last(60));
        sim.oracles = self.oracles.as_of(self.oracles.receipts.newest());
        sim.oracles.corrupted = Some(number);
        for (number, disk) in self.disks.iter().enumerate() {
            sim.machines[number].set_disk(disk.killed_at(self.end), Monotonic(0));
        }
        let outcome = self.run_recovery(&mut sim, number, &fault, rng);
        let CorruptSector { file_kind, corruption, file, sector, .. } = &fault;
        let outcome = outcome.map_err(|violation| {
            let lines = sim.kernel.last_lines().join("\n");
            format!("{lines}\n{corruption:?} of sector {sector} of {}: {violation}", file.display())
        })?;
        Ok((*file_kind, *corruption, outcome))
    }

    fn run_recovery(
        &self,
        sim: &mut Sim,
        number: usize,
        fault: &CorruptSector,
        rng: &mut SeededRng,
    ) -> Result<CorruptionOutcome, String> {
        let corrupt_disk = |sim: &Sim| fault.apply(&sim.machines[number].disk);
        if self.disks.len() == 1 {
            corrupt_disk(sim);
            return self.check_single_member(sim, fault);
        }
        match rng.below(3) {
            0 => {
                start_all(sim, None);
                self.wait_for_convergence(sim)?;
                return self.corrupt_running(sim, number, fault);
            }
            // One peer starts late, so its data is unavailable for a while.
            1 => {
                corrupt_disk(sim);
                start_all(sim, Some((number + 1 + rng.below(2) as usize) % 3));
            }
            _ => {
                corrupt_disk(sim);
                start_all(sim, None);
            }
        }
        self.wait_for_convergence(sim)?;
        match repair_outcome(sim) {
            Some(outcome) => Ok(outcome),
            None => self.check_undetected(&sim.machines[number].disk, number, fault),
        }
    }

    /// Corrupts a running member, which must detect the corruption without a restart.
    fn corrupt_running(
        &self,
        sim: &mut Sim,
        number: usize,
        fault: &CorruptSector,
    ) -> Result<CorruptionOutcome, String> {
        let (now, failures) = (sim.kernel.now(), sim.exits.failures);
        let (disk, paths) = (&sim.machines[number].disk, &self.options[number].paths);
        let fault = &fault.rebased(disk);
        let is_in_use = fault.is_in_use(&disk.crash_at(now), paths);
        fault.apply(disk);
        let end = now + if is_in_use { SCRUB_TIMEOUT } else { UNDETECTED_RUN };
        let is_detected = sim.run_until(end, |sim| sim.exits.failures > failures);
        // A sector that was since overwritten or superseded no longer counts as corrupt.
        let disk = &sim.machines[number].disk;
        let is_left =
            || fault.is_on(disk) && fault.is_in_use(&disk.crash_at(sim.kernel.now()), paths);
        if is_in_use && !is_detected && is_left() {
            return Err("the running member missed the corruption".to_owned());
        }
        sim.terminate(number, Exit::Killed);
        self.wait_for_convergence(sim)?;
        let is_set_aside = fault.is_set_aside(&sim.machines[number].disk);
        let left =
            if is_set_aside { CorruptionOutcome::SetAside } else { CorruptionOutcome::Undetected };
        Ok(repair_outcome(sim).unwrap_or(left))
    }

    /// Checks that an undetected corruption did not change the files' logical contents.
    fn check_undetected(
        &self,
        now: &SimDisk,
        number: usize,
        fault: &CorruptSector,
    ) -> Result<CorruptionOutcome, String> {
        if fault.is_set_aside(now) {
            return Ok(CorruptionOutcome::SetAside);
        }
        let crash = self.disks[number].crash_at(self.end);
        if fault.is_in_use(&crash, &self.options[number].paths) {
            return Err("the corruption was not detected".to_owned());
        }
        Ok(CorruptionOutcome::Undetected)
    }

    /// Checks that a single member either has all data, or reports the corruption and has all data
    /// once the sector is restored.
    fn check_single_member(
        &self,
        sim: &mut Sim,
        fault: &CorruptSector,
    ) -> Result<CorruptionOutcome, String> {
        sim.start(0, 0, 0);
        let end = sim.kernel.now() + TIMEOUT;
        sim.run_until(end, |sim| sim.exits.failures > 0 || self.converged_nodes(sim).is_some());
        if sim.exits.failures == 0 {
            self.wait_for_convergence(sim)?;
            return self.check_undetected(&sim.machines[0].disk, 0, fault);
        }
        let log = sim.kernel.last_lines().join("\n");
        let directory = fault.file.parent().and_then(|directory| directory.to_str());
        let has_location = ["offset ", "up to index "].iter().any(|place| log.contains(place));
        if !has_location || !directory.is_some_and(|directory| log.contains(directory)) {
            return Err(format!("the error does not locate the corruption: {log}"));
        }
        sim.machines[0].disk.damage(&fault.file, fault.sector * SECTOR, &fault.before);
        start_all(sim, None);
        self.wait_for_convergence(sim).map(|()| CorruptionOutcome::Refused)
    }

    /// Waits until all members run and have the same state, with every acknowledged write.
    fn wait_for_convergence(&self, sim: &mut Sim) -> Result<(), String> {
        let end = sim.kernel.now() + TIMEOUT;
        let met = sim.run_until(end, |sim| self.converged_nodes(sim).is_some());
        if let Some(nodes) = self.converged_nodes(sim).filter(|_| met) {
            sim.oracles.check_quiescent(&nodes);
        }
        match sim.oracles.violations().first() {
            Some(violation) => Err(violation.clone()),
            None if met => Ok(()),
            None => Err("the members did not recover their state".to_owned()),
        }
    }

    fn converged_nodes(&self, sim: &Sim) -> Option<Vec<(usize, Node)>> {
        let nodes =
            sim.machines.iter().map(|machine| Some((machine.number, machine.running()?.node())));
        let nodes: Vec<(usize, Node)> = nodes.collect::<Option<_>>()?;
        let revisions: Vec<i64> =
            nodes.iter().map(|(_, node)| node.view().read.revision()).collect();
        let newest = self.oracles.receipts.newest();
        let are_equal = revisions.iter().all(|revision| *revision == revisions[0]);
        let has_leader = nodes.iter().any(|(_, node)| node.raft().is_leader);
        (are_equal && has_leader && revisions[0] >= newest).then_some(nodes)
    }
}

/// Lets a partitioned member catch up. Returns its disk after a kill at a random point of that.
fn catching_up(sim: &mut Sim, number: usize, rng: &mut SeededRng) -> SimDisk {
    let disk = sim.machines[number].disk.clone();
    let (first, newest) = (disk.operations(), sim.oracles.receipts.newest());
    sim.net.restore_links();
    let has_all = sim.run_until(sim.kernel.now() + TIMEOUT, |sim| {
        let running = sim.machines[number].running();
        running.is_some_and(|running| running.node().view().read.revision() >= newest)
    });
    assert!(has_all, "m{} does not catch up", number + 1);
    disk.killed(first + rng.below((disk.operations() - first + 1) as u64) as usize)
}

/// The number of attempts to find a sector to corrupt.
const ATTEMPTS: u64 = 50;

impl CorruptSector {
    /// Chooses one of a member's files and a written sector in it. `history` supplies the sector's
    /// earlier contents.
    fn of(
        (now, history): (&SimDisk, &SimDisk),
        paths: &Paths,
        rng: &mut SeededRng,
    ) -> Option<Self> {
        let mut files: BTreeMap<FileKind, Vec<PathBuf>> = BTreeMap::new();
        for file in now.files() {
            let file_kind = match file.extension().and_then(|extension| extension.to_str()) {
                Some("wal") if file.parent() == Some(&paths.wal) => FileKind::Wal,
                Some("snap" | "db") => FileKind::Snapshot,
                _ if file == paths.database() => FileKind::Database,
                _ if file == paths.checksums() => FileKind::Checksums,
                _ if file == paths.index() => FileKind::Index,
                _ => continue,
            };
            files.entry(file_kind).or_default().push(file);
        }
        (0..ATTEMPTS).find_map(|_| {
            let file_kind = match rng.below(8) {
                0..3 => FileKind::Wal,
                3..6 => FileKind::Database,
                _ if rng.below(3) == 0 => FileKind::Index,
                6 => FileKind::Snapshot,
                _ => FileKind::Checksums,
            };
            let files = files.get(&file_kind)?;
            let file = files[rng.below(files.len() as u64) as usize].clone();
            let corruption =
                [Corruption::BitFlip, Corruption::StaleSector, Corruption::ZeroedSector]
                    [rng.below(3) as usize];
            let (sector, before, bytes) = corrupt_sector((now, history), &file, corruption, rng)?;
            Some(Self { file_kind, corruption, file, sector, bytes, before })
        })
    }

    fn apply(&self, disk: &SimDisk) {
        disk.damage(&self.file, self.sector * SECTOR, &self.bytes);
    }

    /// The same corruption, with `before` reread from a file that has since been written to.
    fn rebased(&self, disk: &SimDisk) -> Self {
        let mut before = self.current_bytes(disk);
        before.truncate(self.bytes.len());
        Self { before, ..self.clone() }
    }

    /// Whether the corrupt bytes are still on `disk`.
    fn is_on(&self, disk: &SimDisk) -> bool {
        self.current_bytes(disk).starts_with(&self.bytes)
    }

    /// The file's contents from the corrupted sector onwards.
    fn current_bytes(&self, disk: &SimDisk) -> Vec<u8> {
        let mut content = disk.content(&self.file).unwrap_or_default();
        content.split_off(content.len().min((self.sector * SECTOR) as usize))
    }

    /// Whether the file was renamed to `.broken` and so is no longer read.
    fn is_set_aside(&self, disk: &SimDisk) -> bool {
        let name = format!("{}.broken", self.file.display());
        disk.exists(Path::new(&name)).unwrap_or(false)
    }

    /// Whether the corruption changes the files' logical contents.
    fn is_in_use(&self, crash: &Crash, paths: &Paths) -> bool {
        let [whole, corrupted] = [(); 2].map(|()| crash.everything());
        whole.damage(&self.file, self.sector * SECTOR, &self.before);
        self.apply(&corrupted);
        match self.file_kind {
            // A meta page. The WAL also has everything in the newest transaction.
            FileKind::Database if self.sector < META_SECTORS => false,
            // A database that a received snapshot replaces at start-up need not be readable.
            FileKind::Database => {
                rows(&whole, paths) != rows(&corrupted, paths)
                    && !Persisted::of(&whole, paths)
                        .is_some_and(|persisted| persisted.is_installing)
            }
            // Unsynced data may be treated as a torn write.
            FileKind::Wal => {
                let persisted = Persisted::of(&crash.nothing(), paths);
                persisted.is_none_or(|persisted| !persisted.is_kept_by(&corrupted, paths))
            }
            // Snapshots are needed only at start-up, and peers have them. Checksums are in memory
            // while a member runs, and their file has a copy of its essential part. The index file
            // is a cache, and the oracles compare what is loaded from it with a scan.
            FileKind::Snapshot | FileKind::Checksums | FileKind::Index => false,
        }
    }
}

/// Corrupts one of a member's current files and returns a description.
///
/// Of the database and its checksum file, only the one that was hit first is ever corrupted,
/// because corrupt checksums cannot protect the database. One copy of the checksum file's header is
/// exempt from this rule.
pub(crate) fn corrupt(
    disk: &SimDisk,
    paths: &Paths,
    first: &mut Option<FileKind>,
    rng: &mut SeededRng,
) -> Option<String> {
    let fault = CorruptSector::of((disk, disk), paths, rng)?;
    let CorruptSector { file_kind, corruption, file, sector, .. } = &fault;
    let is_one_of_two = match file_kind {
        FileKind::Database => true,
        FileKind::Checksums => *sector > 0,
        FileKind::Wal | FileKind::Snapshot | FileKind::Index => false,
    };
    if is_one_of_two && first.get_or_insert(*file_kind) != file_kind {
        return None;
    }
    fault.apply(disk);
    Some(format!("{corruption:?} of sector {sector} of {}", file.display()))
}

/// Chooses a written sector. Returns its number and its contents before and after the corruption,
/// or `None` if they would be equal.
fn corrupt_sector(
    (now, history): (&SimDisk, &SimDisk),
    file: &Path,
    corruption: Corruption,
    rng: &mut SeededRng,
) -> Option<(u64, Vec<u8>, Vec<u8>)> {
    let content = now.written(file)?;
    let used = content.len() - content.iter().rev().take_while(|byte| **byte == 0).count();
    let sector = rng.below((used as u64).div_ceil(SECTOR).max(1));
    let start = (sector * SECTOR) as usize;
    let before = content.get(start..content.len().min(start + SECTOR as usize))?.to_vec();
    let mut after = before.clone();
    match corruption {
        Corruption::BitFlip => {
            let at = rng.below(before.len() as u64) as usize;
            *after.get_mut(at)? ^= 1 << rng.below(8);
        }
        Corruption::ZeroedSector => after.fill(0),
        Corruption::StaleSector => {
            let earlier = history.sector_history(file, sector);
            let stale = earlier.get(rng.below(earlier.len().max(1) as u64) as usize)?;
            after.copy_from_slice(&stale[..before.len()]);
        }
    }
    (after != before).then_some((sector, before, after))
}

/// How peers repaired the member, if they did.
fn repair_outcome(sim: &Sim) -> Option<CorruptionOutcome> {
    let traffic = sim.net.traffic();
    match (traffic.copies, traffic.entries) {
        (0, 0) => None,
        (0, _) => Some(CorruptionOutcome::EntriesFetched),
        _ => Some(CorruptionOutcome::DatabaseCopied),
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
fn start_all(sim: &mut Sim, late: Option<usize>) {
    let Some(late) = late else { return keep_restarting(sim) };
    let others = (0..sim.machines.len()).filter(|number| *number != late);
    others.for_each(|number| sim.start(number, 0, 0));
    sim.kernel.after(LATE_START, keep_restarting);
}

fn keep_restarting(sim: &mut Sim) {
    (0..sim.machines.len()).for_each(|number| sim.start(number, 0, 0));
    sim.kernel.after(RESTART_INTERVAL, keep_restarting);
}
