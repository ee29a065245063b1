//! Physical compaction: deletes records in batches on the commit thread.
//!
//! This module is independent of the key index: the caller lists the records to delete, and only
//! their leaves are read. Its steps write no position, so the file keeps the last applied one.
//!
//! Invariants: only records at or below the compact revision are deleted; each step is one
//! transaction; `finishedCompactRev` is written in the same transaction as the last deletions.

use types::{RecordKey, Revision};

use crate::Result;
use crate::committer::{Committer, Done, stored_key};
use crate::schema::{self, Bucket};

/// A step finishes early once it has this much to write, because the WAL's syncs wait for its sync
/// if both share a disk.
const STEP_WRITE_BYTES: usize = 4 << 20;
/// A step also finishes once it has read this much, because commits wait for the step.
const STEP_READ_BYTES: usize = 64 << 20;
/// The leaves of this many records are read in parallel. A step of scattered records takes fewer,
/// so the next step's reads overlap with its commit.
const READ_AHEAD_RECORDS: usize = 1024;

/// One batch of a compaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CompactionStep<'a> {
    /// The revisions of all records that the compaction has yet to delete, ascending.
    pub revisions: &'a [Revision],
    /// The main revision to compact at.
    pub compact_revision: i64,
    /// The maximum number of revisions to take (`--compaction-batch-limit`); at least 1.
    pub batch_records: usize,
}

/// The result of a [`CompactionStep`].
pub struct Compacted {
    /// The job result, to be passed to [`Backend::committed`](crate::Backend::committed).
    pub done: Done,
    /// How many revisions the step took. If it took all, the compaction has finished.
    pub visited: usize,
    /// How many of them had a record.
    pub deleted: usize,
}

impl Committer {
    /// Runs one step: deletes the records at the first revisions of the list. `visit` sees each of
    /// them, in order, before any state lacks it.
    ///
    /// Before the first step, `scheduledCompactRev` must be committed, and with it every record at
    /// or below the compact revision. So the first step must wait for a
    /// [`Backend::request_snapshot`](crate::Backend::request_snapshot) made after that row was
    /// written.
    ///
    /// # Errors
    /// If the file cannot be read or written. The error is fatal.
    ///
    /// # Panics
    /// If a commit is prepared but not finished, or a revision is above the compact revision.
    pub fn compact(
        &mut self,
        step: &CompactionStep<'_>,
        mut visit: impl FnMut(RecordKey, &[u8]),
    ) -> Result<Compacted> {
        env::fail_point!("compactAfterAcquiredBatchTxLock");
        let upcoming = step.revisions.iter().take(READ_AHEAD_RECORDS);
        let keys: Vec<_> = upcoming.copied().map(RecordKey::revision_bytes).collect();
        self.state().pages().read_ahead(Bucket::Key.as_bytes(), &keys)?;

        let mut cursor = self.state().record_cursor()?;
        let mut visited = 0;
        let mut to_delete = Vec::new();
        let mut leaves = Vec::new();
        let mut read_bytes = 0;
        let mut deleted_bytes = 0;
        for &revision in step.revisions.iter().take(step.batch_records.max(1)) {
            assert!(revision.main <= step.compact_revision, "{revision:?} is not compacted");
            // The commit rewrites what remains of each leaf that loses a record.
            let rewritten_bytes = read_bytes - deleted_bytes;
            if rewritten_bytes >= STEP_WRITE_BYTES || read_bytes >= STEP_READ_BYTES {
                break;
            }

            visited += 1;
            let Some(row) = cursor.seek(&RecordKey::revision_bytes(revision))? else { continue };
            let key = self.state().record_key(row.key())?;
            if key.revision != revision {
                continue;
            }

            let (leaf, leaf_bytes) = row.leaf();
            if leaves.last() != Some(&leaf) {
                leaves.push(leaf);
                read_bytes += leaf_bytes;
            }
            deleted_bytes += row.key().len() + row.value().len();
            visit(key, row.value());
            to_delete.push(key);
        }
        // The cursor's view would keep the commit's old pages from being reused.
        drop(cursor);

        let finished = (visited == step.revisions.len()).then_some(step.compact_revision);
        let done = self.delete_records(&to_delete, finished)?;

        // The commit has replaced these leaves. In the cache, they would displace live pages.
        for leaf in leaves {
            self.state().pages().uncache(leaf);
        }
        Ok(Compacted { done, visited, deleted: to_delete.len() })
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
            let marker = schema::compact_revision::encode(main);
            self.put_meta(schema::compact_revision::FINISHED, &marker)?;
            env::fail_point!("compactAfterSetFinishedCompact");
        }

        env::fail_point!("compactBeforeCommitBatch");
        let done = self.commit_deletions()?;
        env::fail_point!("compactAfterCommitBatch");
        Ok(done)
    }
}
