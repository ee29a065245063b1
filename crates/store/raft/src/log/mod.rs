//! The raft log of one member: stable and unstable entries, and the commit and applied indexes.
//!
//! It knows nothing of messaging or other members.
//!
//! Invariants: `applied <= applying <= committed <= last_index`; `first_index - 1 <= applied`
//! unless a snapshot is pending.

mod append;
mod applying;
mod size;
mod unstable;

use std::fmt;
use std::ops::Range;

use proto::raftpb::{Entry, Snapshot};
use types::{Index, Term};

use crate::logger::{SharedLogger, info};
use crate::storage::{Storage, StorageError};

pub(crate) use append::AppendSlice;
pub(crate) use applying::{Apply, Applying};
pub(crate) use size::payload_size;
pub use size::{entries_size, entry_size, limit_size};
pub(crate) use unstable::Unstable;

/// Identifies an entry uniquely: no two different entries have the same term and index.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct EntryId {
    pub(crate) term: Term,
    pub(crate) index: Index,
}

/// The raft log: the persisted entries in `storage`, followed by those in `unstable`.
pub(crate) struct RaftLog<S> {
    pub(crate) storage: S,
    pub(crate) unstable: Unstable,
    pub(crate) committed: Index,
    pub(crate) applying: Applying,
    logger: SharedLogger,
}

impl<S: Storage> RaftLog<S> {
    pub(crate) fn new(storage: S, applying_size_max: u64, logger: SharedLogger) -> Self {
        let start = Index(storage.first_index().0 - 1);
        let unstable = Unstable::new(storage.last_index().next(), logger.clone());
        let applying = Applying::new(start, applying_size_max);
        Self { storage, unstable, committed: start, applying, logger }
    }

    pub(crate) fn first_index(&self) -> Index {
        self.unstable.first_index().unwrap_or_else(|| self.storage.first_index())
    }

    pub(crate) fn last_index(&self) -> Index {
        self.unstable.last_index().unwrap_or_else(|| self.storage.last_index())
    }

    /// The last index that is known to be persisted, or that of a pending snapshot.
    pub(crate) fn stable_index(&self) -> Index {
        Index(self.unstable.offset().0 - 1)
    }

    /// The id of the last entry, or of the snapshot if there are no entries.
    pub(crate) fn last_id(&self) -> EntryId {
        let index = self.last_index();
        let term = self.term(index).expect("the storage knows the term of its last entry");
        EntryId { term, index }
    }

    /// The term at `index`, which may be `first_index - 1`.
    pub(crate) fn term(&self, index: Index) -> Result<Term, StorageError> {
        // The unstable entries come first, because the storage may still hold the ones that they
        // replace.
        if let Some(term) = self.unstable.term(index) {
            return Ok(term);
        }
        if index < Index(self.first_index().0 - 1) {
            return Err(StorageError::Compacted);
        }
        if index > self.last_index() {
            return Err(StorageError::Unavailable);
        }
        self.storage.term(index)
    }

    /// Like [`term`](Self::term), but returns 0 if the term is unknown.
    pub(crate) fn term_or_zero(&self, index: Index) -> Term {
        self.term(index).unwrap_or_default()
    }

    pub(crate) fn matches(&self, id: EntryId) -> bool {
        self.term(id.index) == Ok(id.term)
    }

    /// Whether a log that ends with `other` is at least as up to date as this one.
    pub(crate) fn is_up_to_date(&self, other: EntryId) -> bool {
        let local = self.last_id();
        (other.term, other.index) >= (local.term, local.index)
    }

    /// The entries from `low` to the end, limited to `size_max` bytes.
    pub(crate) fn entries(&self, low: Index, size_max: u64) -> Result<Vec<Entry>, StorageError> {
        let last = self.last_index();
        if low > last {
            return Ok(Vec::new());
        }
        self.slice(low, last.next(), size_max)
    }

    /// The entries in `[low, high)`, limited to `size_max` bytes but always at least one.
    pub(crate) fn slice(
        &self,
        low: Index,
        high: Index,
        size_max: u64,
    ) -> Result<Vec<Entry>, StorageError> {
        assert!(low <= high, "invalid slice {low} > {high}");
        if low < self.first_index() {
            return Err(StorageError::Compacted);
        }
        let last = self.last_index();
        assert!(high <= last.next(), "slice[{low},{high}) out of bound [..,{last}]");
        if low == high {
            return Ok(Vec::new());
        }

        let offset = self.unstable.offset();
        if low >= offset {
            return Ok(limit_size(self.unstable.range(low, high), size_max));
        }

        // Read the stable part. Unstable entries may follow only if it is complete, or there would
        // be a gap.
        let cut = high.min(offset);
        let mut entries = self.storage.entries(low, cut, size_max)?;
        let size = entries_size(&entries);
        let all_stored = entries.len() as u64 == cut.0 - low.0;
        if high > offset && all_stored && size < size_max {
            let room = size_max - size;
            let more = limit_size(self.unstable.range(offset, high), room);
            // If the first unstable entry alone does not fit, leave it for the next read.
            if entries_size(&more) <= room {
                entries.extend(more);
            }
        }
        Ok(entries)
    }

    /// The range of stable entries from `low` on.
    pub(crate) fn stored_range(&self, low: Index) -> Range<Index> {
        low..self.last_index().next().min(self.unstable.offset())
    }

    /// The newest snapshot: the one that is being installed, or the storage's.
    pub(crate) fn snapshot(&self) -> Result<Snapshot, StorageError> {
        match self.unstable.snapshot() {
            Some(snapshot) => Ok(snapshot.clone()),
            None => self.storage.snapshot(),
        }
    }

    /// Whether a snapshot is waiting to be installed.
    pub(crate) fn has_pending_snapshot(&self) -> bool {
        self.unstable.snapshot().is_some()
    }

    /// Advances the commit index to `index`; never decreases it.
    pub(crate) fn commit_to(&mut self, index: Index) {
        if self.committed < index {
            let last = self.last_index();
            assert!(index <= last, "tocommit({index}) is out of range [lastIndex({last})]");
            self.committed = index;
        }
    }

    /// Commits on the leader, which may count replicas only for entries of its own term (Raft
    /// 5.4.2).
    pub(crate) fn maybe_commit(&mut self, at: EntryId) -> bool {
        let advances = at.term != Term(0) && at.index > self.committed && self.matches(at);
        if advances {
            self.commit_to(at.index);
        }
        advances
    }

    pub(crate) fn check_invariants(&self) {
        let applied = self.applying.applied();
        let applying = self.applying.index();
        let last = self.last_index();
        assert!(applied <= applying && applying <= self.committed, "{self}");
        assert!(self.committed <= last, "{self}, last={last}");
        assert!(self.has_pending_snapshot() || self.first_index() <= applied.next(), "{self}");
        assert!(self.first_index() <= last.next(), "{self}, last={last}");
    }

    /// Replaces the whole log with `snapshot`.
    pub(crate) fn restore(&mut self, snapshot: Snapshot) {
        let index = snapshot.metadata.index;
        let term = snapshot.metadata.term;
        info!(
            self.logger,
            "log [{self}] starts to restore snapshot [index: {index}, term: {term}]"
        );
        self.committed = Index(index);
        self.unstable.restore(snapshot);
    }
}

impl<S> fmt::Display for RaftLog<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "committed={}, applied={}, applying={}, unstable.offset={}, unstable.offsetInProgress={}, len(unstable.Entries)={}",
            self.committed,
            self.applying.applied(),
            self.applying.index(),
            self.unstable.offset(),
            self.unstable.in_progress(),
            self.unstable.len()
        )
    }
}

#[cfg(test)]
#[path = "log_test.rs"]
mod tests;
