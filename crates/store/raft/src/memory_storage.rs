//! An in-memory view of the persisted log, bounded in bytes.
//!
//! It mirrors the WAL: the driver records here what it has written there. The terms of all entries
//! are kept, run-length encoded. Payloads are kept while they fit, and the oldest are evicted
//! first. Reading an evicted entry returns `Unavailable` until the driver inserts it again,
//! temporarily.
//!
//! Invariants: `start + 1 == first_index`; `cached` ends at `last_index`, and is within the size
//! limit or holds a single entry; the snapshot's index is at most `last_index`.

use std::collections::VecDeque;

use bytes::Bytes;
use proto::raftpb::{ConfState, Entry, HardState, Snapshot};
use types::{Index, Term};

use crate::log::{entries_size, entry_size, limit_size};
use crate::storage::{Storage, StorageError};
use crate::term_runs::TermRuns;

/// The number of fetched batches of evicted entries to keep: one per lagging follower of a large
/// cluster, and one for applying. The oldest batch is dropped first.
const FETCHED_MAX: usize = 8;

/// A [`Storage`] that mirrors the persisted log in memory.
#[derive(Clone, Debug, Default)]
pub struct MemoryStorage {
    hard_state: HardState,
    snapshot: Snapshot,
    /// The terms of `first_index - 1..=last_index`.
    terms: TermRuns,
    cached: VecDeque<Entry>,
    cached_size: u64,
    /// The size limit of `cached`, in bytes; `None` for no limit.
    size_max: Option<u64>,
    fetched: VecDeque<Vec<Entry>>,
}

impl MemoryStorage {
    /// An empty log that never evicts entries.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty log that keeps at most `size_max` bytes of entries ([`entry_size`]) in memory.
    #[must_use]
    pub fn bounded(size_max: u64) -> Self {
        Self { size_max: Some(size_max), ..Self::default() }
    }

    /// The size of the entries in memory, in bytes, excluding fetched batches.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.cached_size
    }

    /// Whether the persisted entry at `index` is evicted or soon will be: the cache is more than
    /// half full and the entry is in its older half.
    #[must_use]
    pub fn is_leaving(&self, index: Index) -> bool {
        let Some(first) = self.cached.front() else { return index <= self.last_index() };
        let is_half_full = self.size_max.is_some_and(|max| self.cached_size > max / 2);
        let older_half = if is_half_full { self.cached.len() as u64 / 2 } else { 0 };
        index.0 < first.index + older_half
    }

    /// Records the persisted term, vote and commit index.
    pub fn set_hard_state(&mut self, state: HardState) {
        self.hard_state = state;
    }

    /// Replaces the whole log with `snapshot`.
    ///
    /// # Errors
    /// `SnapshotOutOfDate` if the current snapshot is at least as new.
    pub fn apply_snapshot(&mut self, snapshot: Snapshot) -> Result<(), StorageError> {
        let present = self.snapshot.metadata.index;
        if present != 0 && present >= snapshot.metadata.index {
            return Err(StorageError::SnapshotOutOfDate);
        }

        let at = &snapshot.metadata;
        self.terms = TermRuns::new(Index(at.index), Term(at.term));
        self.cached.clear();
        self.cached_size = 0;
        self.fetched.clear();
        self.snapshot = snapshot;
        Ok(())
    }

    /// Creates a snapshot of the state at `index`, for sending to followers.
    ///
    /// # Errors
    /// `SnapshotOutOfDate` if the current snapshot is at least as new; `Unavailable` if `index` is
    /// past the end of the log.
    pub fn create_snapshot(
        &mut self,
        index: Index,
        conf_state: ConfState,
        data: Bytes,
    ) -> Result<Snapshot, StorageError> {
        if index.0 <= self.snapshot.metadata.index {
            return Err(StorageError::SnapshotOutOfDate);
        }
        let term = self.term(index)?;
        self.snapshot.data = data;
        self.snapshot.metadata.index = index.0;
        self.snapshot.metadata.term = term.0;
        self.snapshot.metadata.conf_state = conf_state;
        Ok(self.snapshot.clone())
    }

    /// Discards the entries up to and including `index`, but keeps the term at `index`.
    ///
    /// # Errors
    /// `Compacted` if they are already discarded; `Unavailable` if `index` is past the end of the
    /// log.
    pub fn compact(&mut self, index: Index) -> Result<(), StorageError> {
        if index < self.first_index() {
            return Err(StorageError::Compacted);
        }
        // Fails if `index` is past the end of the log.
        self.term(index)?;

        self.terms.compact(index);
        while self.cached.front().is_some_and(|entry| entry.index <= index.0) {
            self.drop_oldest();
        }
        self.fetched.retain(|batch| batch.first().is_some_and(|entry| entry.index > index.0));
        Ok(())
    }

    /// Records persisted entries, truncating the log at the first one's index. Entries that are
    /// already compacted are skipped.
    ///
    /// # Panics
    /// If they leave a gap after the last entry, which cannot happen with writes made in order.
    pub fn append(&mut self, entries: &[Entry]) {
        let first = self.first_index();
        let skipped = entries.iter().take_while(|entry| entry.index < first.0).count();
        let entries = &entries[skipped..];
        let Some(start) = entries.first().map(|entry| Index(entry.index)) else {
            return;
        };
        let last = self.last_index();
        assert!(start <= last.next(), "missing log entry [last: {last}, append at: {start}]");

        self.truncate(start);
        for entry in entries {
            self.terms.push(Term(entry.term));
            self.cached_size += entry_size(entry);
            self.cached.push_back(entry.clone());
        }
        self.evict();
    }

    /// Extends the log up to `last` with persisted entries of one term, without loading them. Their
    /// payloads are fetched on demand.
    ///
    /// # Panics
    /// If any entries are already cached, because the cache must end at the last index.
    pub fn leave_out(&mut self, last: Index, term: Term) {
        assert!(self.cached.is_empty(), "cannot leave out entries up to {last} after cached ones");
        self.terms.extend(last, term);
    }

    /// Temporarily caches evicted entries that were read for a [`LogRead`](crate::LogRead). Entries
    /// that were overwritten after they were read are skipped.
    pub fn insert_fetched(&mut self, mut entries: Vec<Entry>) {
        let holds = |entry: &Entry| self.term(Index(entry.index)) == Ok(Term(entry.term));
        let valid = entries.iter().take_while(|entry| holds(entry)).count();
        entries.truncate(valid);
        if entries.is_empty() {
            return;
        }
        if self.fetched.len() == FETCHED_MAX {
            self.fetched.pop_front();
        }
        self.fetched.push_back(entries);
    }

    fn truncate(&mut self, from: Index) {
        if from > self.last_index() {
            return;
        }
        self.terms.truncate(from);
        while let Some(entry) = self.cached.pop_back_if(|entry| entry.index >= from.0) {
            self.cached_size -= entry_size(&entry);
        }
        self.fetched.retain(|batch| batch.last().is_some_and(|entry| entry.index < from.0));
    }

    fn evict(&mut self) {
        let Some(size_max) = self.size_max else {
            return;
        };
        while self.cached_size > size_max && self.cached.len() > 1 {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        if let Some(entry) = self.cached.pop_front() {
            self.cached_size -= entry_size(&entry);
        }
    }

    /// The entries in `[low, high)` of the newest fetched batch that contains `low`.
    fn fetched_from(&self, low: Index, high: Index) -> impl Iterator<Item = &Entry> {
        let holds = |batch: &&Vec<Entry>| batch.iter().any(|entry| entry.index == low.0);
        let batch = self.fetched.iter().rev().find(holds);
        let within = move |entry: &&Entry| entry.index >= low.0 && entry.index < high.0;
        batch.into_iter().flatten().filter(within)
    }
}

impl Storage for MemoryStorage {
    fn initial_state(&self) -> (HardState, ConfState) {
        (self.hard_state, self.snapshot.metadata.conf_state.clone())
    }

    fn entries(&self, low: Index, high: Index, size_max: u64) -> Result<Vec<Entry>, StorageError> {
        if low < self.first_index() {
            return Err(StorageError::Compacted);
        }
        let last = self.last_index();
        assert!(high <= last.next(), "entries' hi({high}) is out of bound lastindex({last})");

        let cached_first = Index(last.0 + 1 - self.cached.len() as u64);
        if low >= cached_first {
            let start = (low.0 - cached_first.0) as usize;
            let wanted = (high.0 - low.0) as usize;
            return Ok(limit_size(self.cached.iter().skip(start).take(wanted), size_max));
        }

        // `low` is evicted, so only a batch that the driver has read back can supply it.
        let older = limit_size(self.fetched_from(low, high), size_max);
        if older.is_empty() {
            return Err(StorageError::Unavailable);
        }
        debug_assert!(older.len() == 1 || entries_size(&older) <= size_max);
        Ok(older)
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        if index.next() < self.first_index() {
            return Err(StorageError::Compacted);
        }
        self.terms.get(index).ok_or(StorageError::Unavailable)
    }

    fn first_index(&self) -> Index {
        self.terms.start().next()
    }

    fn last_index(&self) -> Index {
        self.terms.last()
    }

    fn snapshot(&self) -> Result<Snapshot, StorageError> {
        if self.snapshot.is_empty() {
            return Err(StorageError::SnapshotTemporarilyUnavailable);
        }
        Ok(self.snapshot.clone())
    }
}

#[cfg(test)]
#[path = "memory_storage_test.rs"]
mod tests;
