//! Physical compaction. Compacting the index yields the revisions to delete, so the cost follows
//! their number and not the size of the store.
//!
//! The index is compacted first, in slices between raft entries ([`ScheduledCompaction`]). Then the
//! records are deleted on the commit thread, between commits ([`Compaction`]). The caller controls
//! the timing.
//!
//! Invariants: records above the compact revision are kept; a record at or below it is kept if and
//! only if it is its key's newest such record and is not a tombstone below the compact revision.

use std::sync::Arc;

use backend::{Committer, CompactionStep, Done};
use types::Revision;

use crate::ReadView;
use crate::compaction_hash::CompactionLog;
use crate::index::Removed;

/// A scheduled compaction: reads below its revision already fail, but nothing has been removed yet.
/// Scheduled compactions run one at a time, in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScheduledCompaction {
    pub(crate) revision: i64,
    /// The revision of the previous compaction.
    pub(crate) previous: i64,
    pub(crate) origin: Origin,
}

impl ScheduledCompaction {
    /// The main revision to compact at.
    #[must_use]
    pub const fn revision(&self) -> i64 {
        self.revision
    }
}

/// The result of compacting one slice of the index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Slice {
    /// More slices remain.
    More,
    /// The index is fully compacted.
    Last,
}

/// The job that deletes a compaction's records from the backend.
pub struct Compaction {
    revision: i64,
    /// What the index has dropped, until the first step turns it into `revisions`.
    removed: Option<Removed>,
    /// The records to delete. They ascend, so that a restart never finds a key's older record
    /// without the tombstone that followed it.
    revisions: Vec<Revision>,
    /// The position in `revisions` of the next step.
    next: usize,
    log: Option<Arc<CompactionLog>>,
}

/// The result of one compaction step.
pub struct Step {
    /// To be passed to [`backend::Backend::committed`].
    pub done: Done,
    /// The number of records deleted.
    pub deleted: usize,
    /// More steps remain.
    pub more: bool,
}

impl Compaction {
    pub(crate) const fn new(
        revision: i64,
        removed: Removed,
        log: Option<Arc<CompactionLog>>,
    ) -> Self {
        Self { revision, removed: Some(removed), revisions: Vec::new(), next: 0, log }
    }

    /// The main revision to compact at.
    #[must_use]
    pub const fn revision(&self) -> i64 {
        self.revision
    }

    /// Runs the next step: deletes up to `batch_records` records (`--compaction-batch-limit`) in
    /// one transaction. Between steps the caller waits for `--compaction-sleep-interval` and lets
    /// commits run.
    ///
    /// The first step must wait for a committed snapshot that was requested with
    /// [`backend::Backend::request_snapshot`] after
    /// [`Store::begin_compaction`](crate::Store::begin_compaction).
    ///
    /// # Errors
    /// If the backend cannot be read or written. The error is fatal.
    pub fn step(
        &mut self,
        committer: &mut Committer,
        batch_records: usize,
    ) -> backend::Result<Step> {
        // Listing the revisions can take long, so it happens here and not on the apply thread.
        if let Some(removed) = self.removed.take() {
            self.revisions = removed.into_revisions(self.revision);
        }

        let revisions = &self.revisions[self.next..];
        let step = CompactionStep { revisions, compact_revision: self.revision, batch_records };
        let backend::Compacted { done, visited, deleted } =
            committer.compact(&step, |key, value| {
                if let Some(log) = &self.log {
                    log.push(key, value);
                }
            })?;

        self.next += visited;
        let more = self.next < self.revisions.len();
        if !more && let Some(log) = &self.log {
            log.finish();
        }
        Ok(Step { done, deleted, more })
    }
}

impl ReadView {
    /// The first remaining record that a compaction at the compact revision should remove, or the
    /// end of the compacted range if the index is not compacted yet. `None` once the compaction has
    /// finished. For tests: reads all records up to that point.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn leftover(&self) -> crate::Result<Option<Revision>> {
        let end = Revision::new(self.compact_revision.saturating_add(1), 0);
        if !self.index.is_compacted(self.compact_revision) {
            // Until the index is compacted, it is not known which records survive.
            return Ok(Some(end));
        }

        for record in self.records.records(Revision::default(), end) {
            let (key, bytes) = record?;
            let kept = self.index.newest(self.parse(key, &bytes)?.key, self.compact_revision);
            if kept.is_none_or(|entry| entry.revision != key.revision) {
                return Ok(Some(key.revision));
            }
        }
        Ok(None)
    }
}

/// How a compaction was scheduled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// By a request applied since the process started.
    Request,
    /// Before a restart. It may have partly run.
    Restart,
}
