//! Physical compaction: deletes records in batches on the commit thread.
//!
//! This module is independent of the key index: the caller decides which records to keep. Its steps
//! write no position, so the file keeps the last applied one.
//!
//! Invariants: only records at or below the compact revision are deleted; each step is one
//! transaction; `finishedCompactRev` is written in the same transaction as the last deletions.

use types::{RecordKey, Revision};

use crate::Result;
use crate::committer::{Committer, Done, stored_key};
use crate::schema::{self, Bucket};

/// One batch of a compaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CompactionStep {
    /// The revision to start from: the default for the first step, and [`Compacted::next`]
    /// afterwards.
    pub from: Revision,
    /// The main revision to compact at. Later records are not touched.
    pub compact_revision: i64,
    /// The maximum number of records to visit (`--compaction-batch-limit`); at least 1.
    pub batch_records: usize,
}

/// Whether compaction keeps a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retention {
    /// Keep the record.
    Keep,
    /// Delete the record.
    Delete,
}

/// The result of a [`CompactionStep`].
pub struct Compacted {
    /// The job result, to be passed to [`Backend::committed`](crate::Backend::committed).
    pub done: Done,
    /// The start of the next step; `None` after the last step.
    pub next: Option<Revision>,
    /// How many records were visited.
    pub visited: usize,
    /// How many of them were deleted.
    pub deleted: usize,
}

impl Committer {
    /// Runs one step: calls `visit` for the records from `step.from` onward and deletes those that
    /// it rejects. Over all steps, `visit` sees each record at or below the compact revision once
    /// and in order, so it can also hash them.
    ///
    /// Before the first step, `scheduledCompactRev` must be committed, and with it every record at
    /// or below the compact revision. So the first step must wait for a
    /// [`Backend::request_snapshot`](crate::Backend::request_snapshot) made after that row was
    /// written.
    ///
    /// # Errors
    /// If the file cannot be read or written, or `visit` fails. The error is fatal.
    ///
    /// # Panics
    /// If a commit is prepared but not finished.
    pub fn compact(
        &mut self,
        step: &CompactionStep,
        mut visit: impl FnMut(RecordKey, &[u8]) -> Result<Retention>,
    ) -> Result<Compacted> {
        env::fail_point!("compactAfterAcquiredBatchTxLock");
        let end = Revision::new(step.compact_revision.saturating_add(1), 0);
        let (mut visited, mut next) = (0, None);
        let mut to_delete = Vec::new();
        for record in self.state().records_from(step.from)? {
            let (key, value) = record?;
            if key.revision >= end {
                break;
            }
            if visited == step.batch_records.max(1) {
                next = Some(key.revision);
                break;
            }
            visited += 1;
            if visit(key, &value)? == Retention::Delete {
                to_delete.push(key);
            }
        }
        let deleted = to_delete.len();
        let done =
            self.delete_records(&to_delete, next.is_none().then_some(step.compact_revision))?;
        Ok(Compacted { done, next, visited, deleted })
    }

    /// Deletes records. In the last step of a compaction, also writes `finishedCompactRev`.
    fn delete_records(&mut self, to_delete: &[RecordKey], finished: Option<i64>) -> Result<Done> {
        if to_delete.is_empty() && finished.is_none() {
            return Ok(self.maintenance_done());
        }
        self.make_room_for_compaction();
        for key in to_delete {
            self.writer().delete(Bucket::Key.as_bytes(), stored_key(*key))?;
        }
        if let Some(main) = finished {
            env::fail_point!("compactBeforeSetFinishedCompact");
            let mark = schema::compact_revision::encode(main);
            self.put_meta(schema::compact_revision::FINISHED, &mark)?;
            env::fail_point!("compactAfterSetFinishedCompact");
        }
        env::fail_point!("compactBeforeCommitBatch");
        let done = self.commit_deletions()?;
        env::fail_point!("compactAfterCommitBatch");
        Ok(done)
    }
}
