//! Runs random batches of tasks, and compares what a restart then finds with a plain log in memory.

use std::collections::BTreeMap;
use std::ops::Range;

use env::{RealClock, Rng as _, SeededRng};
use simenv::SimDisk;

use super::tests::{simulated_log_of, snapshot_at};
use super::*;

const BATCHES: usize = 16;
const SEGMENT_BYTES: u64 = 4 << 10;

/// Raft's view of its storage.
struct Model {
    rng: SeededRng,
    hard_state: HardState,
    last_index: u64,
    /// The term of each entry, by index.
    terms: BTreeMap<u64, u64>,
    /// The index of the newest snapshot that the writer was given.
    snapshot: u64,
    /// The highest commit index and snapshot index that the writer has reported as durable.
    durable_commit: u64,
    durable_snapshot: u64,
}

impl Model {
    fn new(seed: u64) -> Self {
        Self {
            rng: SeededRng::new(seed),
            hard_state: HardState { term: 2, vote: 1, commit: 0 },
            last_index: 0,
            terms: BTreeMap::new(),
            snapshot: 0,
            durable_commit: 0,
            durable_snapshot: 0,
        }
    }

    /// An append of entries from `first` on, which replace any that the log has there.
    fn append_from(&mut self, first: u64) -> WalTask {
        let term = self.hard_state.term;
        self.last_index = first + self.rng.below(3);
        self.terms.retain(|index, _| *index < first);
        self.terms.extend((first..=self.last_index).map(|index| (index, term)));

        let entry = |index| Entry { index, term, ..Entry::default() };
        let entries = (first..=self.last_index).map(entry).collect();
        WalTask::Append(Append { hard_state: Some(self.hard_state), entries, ..Append::default() })
    }

    fn received_snapshot(&mut self) -> WalTask {
        self.snapshot = self.last_index + 2;
        self.last_index = self.snapshot;
        self.hard_state.commit = self.snapshot;
        self.terms.clear();

        let snapshot = Some(snapshot_of(self.snapshot, self.hard_state.term));
        WalTask::Append(Append { hard_state: Some(self.hard_state), snapshot, ..Append::default() })
    }

    /// A task that raft, the commit thread or the disk guard could send next.
    fn next_task(&mut self, snapshots: &Snapshots) -> WalTask {
        let commit = self.hard_state.commit;
        match self.rng.below(13) {
            0 => {
                self.hard_state.term += 1;
                self.append_from(commit + 1)
            }
            1 => {
                self.hard_state.vote += 1;
                WalTask::Append(Append { hard_state: Some(self.hard_state), ..Append::default() })
            }
            2 | 3 => {
                self.hard_state.commit = self.last_index;
                WalTask::Commit(self.hard_state)
            }
            4 => WalTask::Sync(Index(commit)),
            5 | 6 if commit > self.snapshot => {
                self.snapshot = commit;
                let snapshot = snapshot_of(commit, self.terms[&commit]);
                snapshots.save(&snapshot).unwrap();
                WalTask::Snapshot(snapshot)
            }
            7 => self.received_snapshot(),
            8 => WalTask::Release(Index(self.durable_snapshot + 1)),
            9 => WalTask::Purge { applied: Index(commit), keep_from: None },
            10 => WalTask::Shrink(Shrink::CutAndPurge, None, oneshot::channel().0),
            _ => self.append_from(self.last_index + 1),
        }
    }

    fn on_done(&mut self, done: &WalDone) {
        let snapshot = match done {
            WalDone::Appended(append) => append.snapshot.as_ref(),
            WalDone::SnapshotSaved(snapshot) => Some(snapshot),
            WalDone::Synced(index) => {
                self.durable_commit = self.durable_commit.max(index.get());
                None
            }
            _ => None,
        };
        if let Some(snapshot) = snapshot {
            self.durable_snapshot = self.durable_snapshot.max(snapshot.metadata.index);
        }
    }
}

fn snapshot_of(index: u64, term: u64) -> Box<Snapshot> {
    let mut snapshot = snapshot_at(index);
    snapshot.metadata.term = term;
    snapshot
}

/// Opens the files as a restart does. Returns the index of its snapshot, and the rest of the WAL.
fn restart(disk: SimDisk) -> (u64, HardState, Vec<Entry>) {
    let disk = Arc::new(disk);
    let clock = Arc::new(RealClock::new());
    let directory = Path::new("/member/wal");

    let records = wal::valid_snapshot_entries(&*disk, directory).unwrap();
    let snapshots = Snapshots::new(disk.clone(), clock.clone(), Path::new("/member"));
    let snapshot = snapshots.load_newest_of(&records).unwrap().snapshot;
    let start = snapshot.map(|snapshot| record_of(&snapshot.metadata)).unwrap_or_default();

    let mut options = wal::Options::new(clock);
    options.segment_bytes = SEGMENT_BYTES;
    let (_, contents, _) = Wal::recover(disk, directory, &start, options).unwrap();
    // A restart ends the log before an entry that a later leader has superseded.
    let entries = contents.entries.into_iter().take_while(|entry| entry.term >= start.term);
    (start.index, contents.hard_state, entries.collect())
}

/// Runs the batches of this many seeds. After each batch, `check` gets the disk, the range of the
/// batch's file operations, the model and the results.
fn run_batches(seeds: u64, mut check: impl FnMut(&SimDisk, Range<usize>, &Model, &WalRound)) {
    for seed in 0..seeds {
        let (mut writer, disk) = simulated_log_of(Path::new("/member"), SEGMENT_BYTES);
        writer.keep.wals = Some(1);
        let mut model = Model::new(seed);
        writer.run(&mut vec![model.append_from(1)]).unwrap();

        for _ in 0..BATCHES {
            let count = 1 + model.rng.below(4);
            let mut tasks = Vec::from_iter((0..count).map(|_| model.next_task(&writer.snapshots)));
            let appends = tasks.iter().filter(|task| matches!(task, WalTask::Append(_))).count();

            let first_operation = disk.operations();
            let round = writer.run(&mut tasks).unwrap();
            let completed = round.done.iter().filter(|done| matches!(done, WalDone::Appended(_)));
            assert_eq!(completed.count(), appends, "seed {seed}");

            round.done.iter().for_each(|done| model.on_done(done));
            check(&disk, first_operation..disk.operations(), &model, &round);
        }
    }
}

#[test]
fn restart_after_a_power_cut_finds_everything_that_was_reported_as_durable() {
    run_batches(12, |disk, operations, model, _| {
        let (snapshot, hard_state, entries) = restart(disk.crash(operations.end).nothing());
        assert!(snapshot >= model.durable_snapshot);
        assert!(hard_state.commit >= model.durable_commit);
        assert_eq!(hard_state, HardState { commit: hard_state.commit, ..model.hard_state });

        let found = Vec::from_iter(entries.iter().map(|entry| (&entry.index, &entry.term)));
        assert_eq!(found, Vec::from_iter(model.terms.range(snapshot + 1..)));
    });
}

#[test]
fn restart_at_any_point_of_a_purge_or_trim_finds_all_committed_entries() {
    let mut removed_segments = 0;
    let mut committed_before = 0;
    run_batches(4, |disk, operations, model, round| {
        // A new seed starts with a lower index.
        let committed = committed_before.min(model.durable_commit);
        committed_before = model.durable_commit;

        let mut removed = Vec::new();
        for done in &round.done {
            if let WalDone::Purged(files) = done {
                removed.extend(files);
            }
        }
        if removed.is_empty() {
            return;
        }
        removed_segments += removed.iter().filter(|file| file.starts_with("/member/wal")).count();

        for moment in operations.start..=operations.end {
            let (snapshot, hard_state, entries) = restart(disk.killed(moment));
            assert!(hard_state.commit >= committed);
            assert!(snapshot + entries.len() as u64 >= hard_state.commit);
        }
    });
    assert!(removed_segments >= 4, "only {removed_segments} segments were removed");
}
