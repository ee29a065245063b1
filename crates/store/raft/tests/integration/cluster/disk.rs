//! A simulated disk: the state that a member recovers after a crash.

use std::collections::{BTreeMap, VecDeque};

use env::{Rng, SeededRng};
use proto::raftpb::{Entry, HardState, Snapshot};
use raft::{LogRead, MemoryStorage, StorageAppend, limit_size};

use super::app::App;

/// A log, a hard state and a snapshot. Entries and snapshots are durable once written; the hard
/// state only after a sync.
#[derive(Default)]
pub struct Disk {
    pub hard_state: HardState,
    synced_hard_state: HardState,
    pub snapshot: Snapshot,
    entries: BTreeMap<u64, Entry>,
}

impl Disk {
    pub fn new(start: Option<&App>) -> Self {
        let mut disk = Self::default();
        if let Some(start) = start {
            disk.snapshot = start.snapshot();
            disk.hard_state = HardState { term: start.term, vote: 0, commit: start.index };
            disk.synced_hard_state = disk.hard_state;
        }
        disk
    }

    pub fn write(
        &mut self,
        state: Option<HardState>,
        entries: &[Entry],
        snapshot: Option<&Snapshot>,
    ) {
        if let Some(snapshot) = snapshot {
            self.entries.clear();
            self.snapshot = snapshot.clone();
        }
        if let Some(first) = entries.first() {
            self.entries.split_off(&first.index);
            self.entries.extend(entries.iter().map(|entry| (entry.index, entry.clone())));
        }
        if let Some(state) = state {
            self.hard_state = state;
        }
    }

    pub fn sync(&mut self) {
        self.synced_hard_state = self.hard_state;
    }

    /// The term and vote that survive any crash.
    pub fn durable_vote(&self) -> (u64, u64) {
        (self.synced_hard_state.term, self.synced_hard_state.vote)
    }

    /// Persists a snapshot of the member's state, with a commit index that covers it.
    pub fn save_snapshot(&mut self, snapshot: Snapshot) {
        self.hard_state.commit = self.hard_state.commit.max(snapshot.metadata.index);
        self.snapshot = snapshot;
        self.sync();
    }

    /// Whether the entry is persisted, or covered by the snapshot.
    pub fn holds(&self, index: u64, term: Option<u64>) -> bool {
        let covered = index <= self.snapshot.metadata.index;
        covered || self.entries.get(&index).is_some_and(|e| term.is_none_or(|t| t == e.term))
    }

    pub fn read(&self, read: LogRead) -> Vec<Entry> {
        let range = self.entries.range(read.low.0..read.high.0).map(|(_, entry)| entry);
        limit_size(range, read.size_max)
    }

    /// Simulates a power failure: unsynced state may or may not survive, and a prefix of the writes
    /// in flight does. Returns whether a write was torn.
    pub fn crash(&mut self, jobs: &VecDeque<StorageAppend>, rng: &mut SeededRng) -> bool {
        if rng.below(2) == 0 {
            self.hard_state = self.synced_hard_state;
        }
        for job in jobs {
            match rng.below(3) {
                0 => return false,
                1 if job.snapshot.is_none() && !job.entries.is_empty() => {
                    // A job's entries are written before its hard state.
                    let kept = rng.below(job.entries.len() as u64 + 1) as usize;
                    self.write(None, &job.entries[..kept], None);
                    self.sync();
                    return true;
                }
                _ => self.write(job.hard_state, &job.entries, job.snapshot.as_ref()),
            }
        }
        self.sync();
        false
    }

    /// Loads the log for a starting member.
    pub fn load(&mut self, size_max: Option<u64>) -> MemoryStorage {
        let mut log = size_max.map_or_else(MemoryStorage::new, MemoryStorage::bounded);
        let start = self.snapshot.metadata.index;
        if start > 0 {
            log.apply_snapshot(self.snapshot.clone()).unwrap();
        }
        self.hard_state.commit = self.hard_state.commit.max(start);
        self.sync();
        let entries: Vec<_> = self.entries.range(start + 1..).map(|(_, e)| e.clone()).collect();
        log.append(&entries);
        log.set_hard_state(self.hard_state);
        log
    }
}
