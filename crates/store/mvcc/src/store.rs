//! The write side of the store: the current revision and the key index.
//!
//! Invariants: `compact_revision <= revision`; the index has exactly the records of the backend's
//! `key` bucket, except those that a running compaction has yet to delete from one or the other.

use std::sync::Arc;

use backend::schema::compact_revision::{SCHEDULED, encode};
use backend::{Backend, Bucket};

use crate::compaction::{Origin, Slice};
use crate::compaction_hash::{CompactionLog, CompactionLogs};
use crate::index::{Index, Removed};
use crate::range::QueueHeads;
use crate::{Compaction, Error, ReadView, Result, ScheduledCompaction};

/// The compact revision of a store that was never compacted, as in Go etcd.
pub(crate) const NEVER_COMPACTED: i64 = -1;
/// The revision of a store that was never written.
pub(crate) const NEVER_WRITTEN: i64 = 1;

/// The write side of the store, owned by the apply thread. Every write must be given the backend
/// that the store was restored from.
pub struct Store {
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    pub(crate) index: Index,
    pub(crate) response_bytes_max: Option<usize>,
    /// The entries that the slices of the oldest scheduled compaction have dropped from the index.
    removed: Removed,
    compaction_logs: CompactionLogs,
    queue_heads: Arc<QueueHeads>,
}

impl Store {
    pub(crate) fn new(revision: i64, compact_revision: i64, index: Index) -> Self {
        Self {
            revision,
            compact_revision,
            index,
            response_bytes_max: None,
            removed: Removed::default(),
            compaction_logs: CompactionLogs::default(),
            queue_heads: Arc::default(),
        }
    }

    /// From now on, a write returns at most `bytes` of key-values. Further ones, and ranges over
    /// many keys, are [deferred](crate::Applied::deferred).
    pub const fn defer_above(&mut self, bytes: usize) {
        self.response_bytes_max = Some(bytes);
    }

    /// The main revision of the last transaction; 1 if there was none.
    #[must_use]
    pub const fn revision(&self) -> i64 {
        self.revision
    }

    /// The main revision of the last compaction; -1 if there was none.
    #[must_use]
    pub const fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// The number of live keys, and their [digest](ReadView::key_digest).
    #[must_use]
    pub const fn live_keys(&self) -> (i64, u64) {
        (self.index.live(), self.index.digest())
    }

    /// A snapshot of the current state for readers, in O(1).
    #[must_use]
    pub fn view(&self, backend: &Backend) -> ReadView {
        self.view_of(backend.view())
    }

    /// Like [`view`](Self::view), for a store that was restored from a read-only file. `records`
    /// must be the state that it was restored from.
    #[must_use]
    pub fn view_of(&self, records: backend::View) -> ReadView {
        ReadView {
            revision: self.revision,
            compact_revision: self.compact_revision,
            index: self.index.clone(),
            records,
            read_limit: None,
            compaction_logs: self.compaction_logs.clone(),
            queue_heads: Some(Arc::clone(&self.queue_heads)),
        }
    }

    /// Schedules a compaction: from now on, new views reject reads below `revision`. The data is
    /// removed later. The caller compacts the index in slices with
    /// [`compact_index`](Self::compact_index), creates the job with
    /// [`begin_compaction`](Self::begin_compaction), requests a committed snapshot with
    /// [`Backend::request_snapshot`], and once it has that lets the commit thread run the
    /// [`Compaction`].
    ///
    /// # Errors
    /// [`Error::Compacted`] if `revision` is not above the compact revision,
    /// [`Error::FutureRevision`] if it is above the current revision.
    pub fn compact(&mut self, backend: &mut Backend, revision: i64) -> Result<ScheduledCompaction> {
        if revision <= self.compact_revision {
            return Err(Error::Compacted);
        }
        if revision > self.revision {
            return Err(Error::FutureRevision);
        }

        // With this row, a restart resumes the compaction and refuses the same reads.
        let marker = encode(revision).to_vec();
        backend.put(Bucket::Meta, SCHEDULED, marker);
        env::fail_point!("compactBeforeCommitScheduledCompact");
        Ok(self.schedule_compaction(revision, Origin::Request))
    }

    pub(crate) fn schedule_compaction(
        &mut self,
        revision: i64,
        origin: Origin,
    ) -> ScheduledCompaction {
        let previous = std::mem::replace(&mut self.compact_revision, revision);
        ScheduledCompaction { revision, previous, origin }
    }

    /// Compacts one slice of the index: up to `leaves_max` leaves of up to 64 keys each. Call it
    /// for the oldest scheduled compaction until it returns [`Slice::Last`]. Readers see no change.
    pub fn compact_index(&mut self, scheduled: &ScheduledCompaction, leaves_max: usize) -> Slice {
        self.removed.append(self.index.compact(scheduled.revision, leaves_max));
        if self.index.is_compacted(scheduled.revision) { Slice::Last } else { Slice::More }
    }

    /// Creates the job that deletes the records, once the index is compacted. Jobs must run in the
    /// order of their creation.
    ///
    /// # Panics
    /// If the index is not compacted up to the scheduled revision.
    #[must_use]
    pub fn begin_compaction(&mut self, scheduled: ScheduledCompaction) -> Compaction {
        assert!(
            self.index.is_compacted(scheduled.revision),
            "{scheduled:?} started before its index was compacted"
        );

        let ScheduledCompaction { revision, previous, origin } = scheduled;
        // A compaction at 0 has no hash, because a request for revision 0 means the newest.
        let log = if origin == Origin::Request && revision > 0 {
            let keeps_any = self.index.has_any(revision);
            let log = Arc::new(CompactionLog::new(previous, revision, keeps_any));
            self.compaction_logs.push(Arc::clone(&log));
            Some(log)
        } else {
            None
        };
        Compaction::new(revision, std::mem::take(&mut self.removed), log)
    }
}
