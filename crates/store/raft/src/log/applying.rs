//! Tracks which committed entries have been dispatched and applied.
//!
//! Invariants: `applied <= index`; `outstanding` is the size of the entries that are dispatched but
//! not applied.

use proto::raftpb::{Entry, EntryType};
use types::Index;

use super::{RaftLog, entries_size};
use crate::storage::{Storage, StorageError};

/// Which committed entries may be applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Apply {
    /// All of them: the driver persists a `Ready`'s entries before it applies any.
    Committed,
    /// Only those known to be persisted locally.
    Stored,
    /// All before the first configuration change that is not known to be persisted.
    Ahead,
}

/// The apply progress, with a limit on outstanding bytes.
#[derive(Debug)]
pub(crate) struct Applying {
    index: Index,
    applied: Index,
    outstanding: u64,
    size_max: u64,
    /// True while the size limit is reached.
    paused: bool,
    /// True while the next entries are being read back into memory.
    reading: bool,
}

impl Applying {
    pub(super) fn new(start: Index, size_max: u64) -> Self {
        Self {
            index: start,
            applied: start,
            outstanding: 0,
            size_max,
            paused: false,
            reading: false,
        }
    }

    /// The index of the last entry dispatched for applying.
    pub(crate) fn index(&self) -> Index {
        self.index
    }

    /// The index of the last applied entry.
    pub(crate) fn applied(&self) -> Index {
        self.applied
    }

    pub(crate) fn size_max(&self) -> u64 {
        self.size_max
    }

    pub(crate) fn set_reading(&mut self, reading: bool) {
        self.reading = reading;
    }
}

impl<S: Storage> RaftLog<S> {
    /// The last index that may be applied.
    fn appliable(&self, which: Apply) -> Index {
        match which {
            Apply::Committed => self.committed,
            Apply::Stored => self.committed.min(self.stable_index()),
            Apply::Ahead => {
                let low = self.stable_index().max(self.applying.index).next();
                let mut unstable = self.unstable.range(low, low.max(self.committed.next()));
                match unstable.find(|entry| entry.entry_type != EntryType::Normal) {
                    Some(change) => Index(change.index - 1),
                    None => self.committed,
                }
            }
        }
    }

    /// Whether there are entries to apply. False while a snapshot is pending, because the snapshot
    /// must be applied first.
    pub(crate) fn has_next_committed(&self, which: Apply) -> bool {
        let applying = &self.applying;
        !applying.paused
            && !applying.reading
            && !self.has_pending_snapshot()
            && applying.index < self.appliable(which)
    }

    /// The next committed entries to apply, within the remaining size limit.
    pub(crate) fn next_committed(&self, which: Apply) -> Result<Vec<Entry>, StorageError> {
        if !self.has_next_committed(which) {
            return Ok(Vec::new());
        }

        let room = self.applying.size_max - self.applying.outstanding;
        self.slice(self.applying.index.next(), self.appliable(which).next(), room)
    }

    /// Records that `entries` were dispatched. Pauses if the size limit is reached or cut the batch
    /// short.
    pub(crate) fn accept_applying(&mut self, entries: &[Entry], which: Apply) {
        let Some(last) = entries.last() else {
            return;
        };

        let appliable = self.appliable(which);
        let applying = &mut self.applying;
        applying.index = Index(last.index);
        applying.outstanding += entries_size(entries);
        applying.paused = applying.outstanding >= applying.size_max || applying.index < appliable;
    }

    /// Records that all entries up to `index` are applied, releasing `size` outstanding bytes.
    pub(crate) fn applied_to(&mut self, index: Index, size: u64) {
        let applying = &mut self.applying;
        assert!(
            applying.applied <= index && index <= self.committed,
            "applied({index}) is out of range [prevApplied({}), committed({})]",
            applying.applied,
            self.committed
        );

        applying.applied = index;
        applying.index = applying.index.max(index);
        applying.outstanding = applying.outstanding.saturating_sub(size);
        applying.paused = applying.outstanding >= applying.size_max;
    }
}
