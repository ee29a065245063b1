//! Physical compaction. Each record is looked up in a snapshot of the compacted index to decide
//! whether it is deleted.
//!
//! The index is compacted first, in slices between raft entries ([`ScheduledCompaction`]). Then the
//! records are deleted on the commit thread, between commits ([`Compaction`]). The caller controls
//! the timing.
//!
//! Invariants: records above the compact revision are kept; a record at or below it is kept if and
//! only if it is its key's newest such record and is not a tombstone below the compact revision.

use backend::{Committer, CompactionStep, Done, Retention};
use types::Revision;

use crate::error::corrupted;
use crate::hash::{Hasher, survives};
use crate::index::Index;
use crate::record::Record;
use crate::{KvHash, ReadView};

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
    previous: i64,
    index: Index,
    hasher: Hasher,
    /// Whether the hash covers all of (previous, revision]. Unknown before the first step.
    hash_is_complete: Option<bool>,
    next: Revision,
}

/// The result of one compaction step.
pub struct Step {
    /// To be passed to [`backend::Backend::committed`].
    pub done: Done,
    /// The number of records examined.
    pub visited: usize,
    /// The number of records deleted.
    pub deleted: usize,
    /// More steps remain.
    pub more: bool,
    /// After the last step, the hash to store in [`Hashes`](crate::Hashes). `None` if the
    /// compaction resumed after a restart, since some of the records to hash may already be gone.
    pub hash: Option<KvHash>,
}

impl Compaction {
    pub(crate) fn new(scheduled: ScheduledCompaction, index: Index) -> Self {
        let ScheduledCompaction { revision, previous, origin } = scheduled;
        let hasher = Hasher::new(previous, revision, index.has_any(revision));
        let hash_is_complete = (origin == Origin::Restart).then_some(false);
        Self { revision, previous, index, hasher, hash_is_complete, next: Revision::default() }
    }

    /// The main revision to compact at.
    #[must_use]
    pub const fn revision(&self) -> i64 {
        self.revision
    }

    /// Runs the next step: examines up to `batch_records` records (`--compaction-batch-limit`) and
    /// deletes the compacted ones in one transaction. Between steps the caller waits for
    /// `--compaction-sleep-interval` and lets commits run.
    ///
    /// The first step must wait for a committed snapshot that was requested with
    /// [`backend::Backend::request_snapshot`] after
    /// [`Store::begin_compaction`](crate::Store::begin_compaction).
    ///
    /// # Errors
    /// If the backend cannot be read or written, or holds a malformed record. The error is fatal.
    pub fn step(
        &mut self,
        committer: &mut Committer,
        batch_records: usize,
    ) -> backend::Result<Step> {
        let is_complete = match self.hash_is_complete {
            Some(is_complete) => is_complete,
            None => *self.hash_is_complete.insert(self.previous_finished(committer)?),
        };
        let step =
            CompactionStep { from: self.next, compact_revision: self.revision, batch_records };
        let state = committer.state().clone();
        let Self { index, hasher, revision, .. } = self;
        let compacted = committer.compact(&step, |key, value| {
            let record = Record::parse(value)
                .ok_or_else(|| corrupted(&state, key, "an encoded KeyValue", value))?;
            let survives = survives(index, *revision, key, &record);
            hasher.write(key, value, || Ok::<_, backend::Error>(survives))?;
            Ok(if survives { Retention::Keep } else { Retention::Delete })
        })?;
        let more = compacted.next.is_some();
        if let Some(next) = compacted.next {
            self.next = next;
        }
        let hash = (!more && is_complete).then(|| self.hasher.finish());
        let backend::Compacted { done, visited, deleted, .. } = compacted;
        Ok(Step { done, visited, deleted, more, hash })
    }

    /// Whether the previous compaction finished, so that no record that this one hashes is missing.
    fn previous_finished(&self, committer: &Committer) -> backend::Result<bool> {
        use backend::schema::compact_revision::{FINISHED, decode};
        let state = committer.state();
        let finished = match state.get(backend::Bucket::Meta, FINISHED)? {
            Some(value) => decode(FINISHED, &value).map_err(|row| state.corrupted(row))?,
            None => crate::store::NEVER_COMPACTED,
        };
        Ok(finished == self.previous)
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
            if !survives(&self.index, self.compact_revision, key, &self.parse(key, &bytes)?) {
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
