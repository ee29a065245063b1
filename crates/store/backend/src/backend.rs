//! The apply thread's side of the backend: the active write buffer, the frozen buffer being
//! committed, and the committed state.
//!
//! This module is independent of raft and does not interpret rows. After [`open`](crate::open) it
//! does I/O only in [`get`](Backend::get) and [`rows`](Backend::rows), which are meant for startup.
//!
//! Invariants: at most one buffer is frozen; the records of the file, the frozen buffer and the
//! active buffer are disjoint and ascend in that order; `committed.index <= frozen.index <= index
//! of the active buffer`; a view never changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use types::RecordKey;

use crate::committed::Committed;
use crate::committer::{CommitJob, Done, Frozen};
use crate::records::{Length, Prefix, Records};
use crate::rows::Rows;
use crate::schema::{self, Bucket};
use crate::{Options, Position, Result, Sizes, View};

/// The write handle to the store's buckets. Owned by the apply thread.
pub struct Backend {
    active: Active,
    frozen: Option<Arc<Frozen>>,
    committed: Committed,
    /// The highest record key written or loaded; the next one must be greater.
    last_record: Option<RecordKey>,
    pending_requests: Vec<SnapshotRequestId>,
    next_request_id: u64,
    bounds: Bounds,
    sizes: Sizes,
}

/// The thresholds at which a commit is due and at which the active buffer is full.
#[derive(Clone, Copy)]
struct Bounds {
    operations_due: usize,
    operations_max: usize,
    bytes_due: usize,
    bytes_max: usize,
}

/// The buffer that receives writes.
#[derive(Default)]
struct Active {
    /// The number of buffers frozen before this one, which ties a savepoint to its buffer.
    number: u64,
    records: Records,
    rows: Rows,
    operations: usize,
}

impl Active {
    const fn bytes(&self) -> usize {
        self.records.bytes() + self.rows.bytes()
    }
}

/// A point to which the active buffer's records can be rolled back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Savepoint {
    number: u64,
    length: Length,
    operations: usize,
    last_record: Option<RecordKey>,
}

/// Identifies a request for a [`CommittedSnapshot`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SnapshotRequestId(u64);

/// The committed state that fulfils a [`Backend::request_snapshot`]. It contains every write made
/// before the request, and exactly the entries applied up to its position. Its membership is in the
/// rows of [`Bucket::Members`].
#[derive(Clone)]
pub struct CommittedSnapshot {
    /// The request that this snapshot fulfils.
    pub id: SnapshotRequestId,
    /// The committed state, which pins its pages while it is held.
    pub state: Committed,
}

impl Backend {
    pub(crate) fn new(options: &Options, committed: Committed) -> Result<Self> {
        let last_record = committed.last_record()?;
        let sizes = options.sizes.clone();
        sizes.set_buffered(0);
        sizes.set_committed(committed.size(), committed.size_in_use(), committed.size_held());

        let bounds = Bounds {
            operations_due: options.batch_operations,
            operations_max: options.batch_operations.saturating_mul(2).max(1),
            bytes_due: options.batch_bytes,
            bytes_max: options.buffer_bytes_max,
        };
        Ok(Self {
            active: Active::default(),
            frozen: None,
            committed,
            last_record,
            pending_requests: Vec::new(),
            next_request_id: 0,
            bounds,
            sizes,
        })
    }

    /// Appends a record to the `key` bucket. `value` is an encoded `mvccpb.KeyValue` and is not
    /// copied, so pass a separate allocation rather than a slice of a larger one.
    ///
    /// # Panics
    /// If the key is not greater than all earlier record keys.
    pub fn put_record(&mut self, key: RecordKey, value: Bytes) {
        assert!(self.last_record < Some(key), "record {key:?} after {:?}", self.last_record);
        self.active.records.push(key, value);
        self.last_record = Some(key);
        self.count_write();
    }

    /// Writes a row of any bucket but `key`; a second write of a row replaces the first.
    ///
    /// # Panics
    /// For [`Bucket::Key`], and for an empty row key, which the file cannot hold.
    pub fn put(&mut self, bucket: Bucket, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.set_row(bucket, key.into(), Some(value.into()));
    }

    /// Deletes a row of any bucket but `key`. The row need not exist.
    ///
    /// # Panics
    /// As [`put`](Self::put).
    pub fn delete(&mut self, bucket: Bucket, key: impl Into<Bytes>) {
        self.set_row(bucket, key.into(), None);
    }

    fn set_row(&mut self, bucket: Bucket, key: Bytes, value: Option<Bytes>) {
        assert!(bucket != Bucket::Key, "records go through put_record");
        assert!(!key.is_empty(), "a row of bucket {bucket} without a key");
        self.active.rows.set(bucket, key, value);
        self.count_write();
    }

    fn count_write(&mut self) {
        self.active.operations += 1;
        self.sizes.set_buffered(self.buffered_bytes());
    }

    /// Takes a savepoint before a transaction that may fail.
    #[must_use]
    pub fn savepoint(&self) -> Savepoint {
        Savepoint {
            number: self.active.number,
            length: self.active.records.length(),
            operations: self.active.operations,
            last_record: self.last_record,
        }
    }

    /// Discards the records written after the savepoint. Rows are not rolled back: a transaction
    /// writes its rows only once it can no longer fail.
    ///
    /// # Panics
    /// If the savepoint's buffer has been frozen since.
    pub fn rollback(&mut self, savepoint: Savepoint) {
        assert!(savepoint.number == self.active.number, "the buffer of {savepoint:?} was frozen");
        let removed = self.active.records.prefix().len() - savepoint.length.records();
        self.active.records.truncate(savepoint.length);
        self.active.operations -= removed;
        self.last_record = savepoint.last_record;
        self.sizes.set_buffered(self.buffered_bytes());
    }

    /// Returns a view of the current state for readers, in O(1). Publish one per batch of entries,
    /// and one after each call of [`committed`](Self::committed), so that an idle member pins no
    /// old pages.
    #[must_use]
    pub fn view(&self) -> View {
        // etcd reaches these fail points only if there are writes to write back.
        let is_written = self.active.operations > 0;
        if is_written {
            env::fail_point!("beforeWritebackBuf");
        }

        let frozen = match &self.frozen {
            Some(frozen) => frozen.records.clone(),
            None => Prefix::default(),
        };
        let view = View::new(self.committed.clone(), frozen, self.active.records.prefix().clone());

        if is_written {
            env::fail_point!("afterWritebackBuf");
        }
        view
    }

    /// Reads a row from the buffers or the file; may do I/O.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        for rows in self.buffered_rows() {
            if let Some(row) = rows.get(bucket, key) {
                return Ok(row.cloned());
            }
        }
        self.committed.get(bucket, key)
    }

    /// All rows of a bucket in key order, merged from the buffers and the file; may do I/O. Not for
    /// [`Bucket::Key`]: see [`Committed::scan_records`] and [`View::records`].
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn rows(&self, bucket: Bucket) -> Result<Vec<(Bytes, Bytes)>> {
        let mut rows: BTreeMap<Bytes, Bytes> = self.committed.rows(bucket)?.into_iter().collect();
        let older_first = self.frozen.iter().map(|job| &job.rows).chain([&self.active.rows]);
        for (key, value) in older_first.flat_map(|buffer| buffer.of(bucket)) {
            match value {
                Some(value) => rows.insert(key.clone(), value.clone()),
                None => rows.remove(key),
            };
        }
        Ok(rows.into_iter().collect())
    }

    /// The row buffers, newer first.
    fn buffered_rows(&self) -> impl Iterator<Item = &Rows> {
        [&self.active.rows].into_iter().chain(self.frozen.iter().map(|job| &job.rows))
    }

    /// The number of writes in the active buffer.
    #[must_use]
    pub const fn pending_operations(&self) -> usize {
        self.active.operations
    }

    /// Whether to commit without waiting for the batch interval: the batch has reached its
    /// operation or byte limit, or a snapshot request is pending.
    #[must_use]
    pub fn is_commit_due(&self) -> bool {
        self.active.operations >= self.bounds.operations_due
            || self.active.bytes() >= self.bounds.bytes_due
            || !self.pending_requests.is_empty()
    }

    /// Whether the active buffer is full, so that apply must pause until [`freeze`](Self::freeze).
    #[must_use]
    pub const fn is_full(&self) -> bool {
        self.active.operations >= self.bounds.operations_max
            || self.active.bytes() >= self.bounds.bytes_max
    }

    /// Whether no buffer is frozen, so that [`freeze`](Self::freeze) may be called.
    #[must_use]
    pub const fn can_freeze(&self) -> bool {
        self.frozen.is_none()
    }

    /// Requests a committed state that contains all writes so far. The next
    /// [`freeze`](Self::freeze) carries the request, and the matching call of
    /// [`committed`](Self::committed) fulfils it. If a buffer is already frozen, the request waits
    /// for the following commit, whose state may include later writes.
    pub fn request_snapshot(&mut self) -> SnapshotRequestId {
        let id = SnapshotRequestId(self.next_request_id);
        self.next_request_id += 1;
        self.pending_requests.push(id);
        id
    }

    /// Freezes the active buffer as of `position`, the last applied entry. Call it only between
    /// entries. Send the job to the commit thread and pass its result to
    /// [`committed`](Self::committed).
    ///
    /// A job without writes whose position is already in the file writes nothing.
    ///
    /// # Panics
    /// If a buffer is already frozen, or the position precedes the one in the file.
    #[must_use]
    pub fn freeze(&mut self, position: Position) -> CommitJob {
        assert!(self.can_freeze(), "a buffer is already frozen");
        let before = self.committed.position();
        assert!(position.index >= before.index, "{position:?} is before {before:?} in the file");

        let next = Active { number: self.active.number + 1, ..Active::default() };
        let active = std::mem::replace(&mut self.active, next);
        let frozen = Arc::new(Frozen {
            number: active.number,
            records: active.records.prefix().clone(),
            rows: active.rows,
            bytes: active.records.bytes(),
        });
        self.frozen = Some(Arc::clone(&frozen));
        CommitJob::new(frozen, position, std::mem::take(&mut self.pending_requests))
    }

    /// Accepts the result of a commit thread job and returns the snapshots that it fulfils. Results
    /// must be passed in the order in which the jobs finished. Later views see the new state.
    ///
    /// # Panics
    /// If the result belongs to a buffer that this backend did not freeze.
    pub fn committed(&mut self, done: Done) -> Vec<CommittedSnapshot> {
        let Done { state, frozen, requests } = done;
        if let Some(number) = frozen {
            let expected = self.frozen.take().map(|job| job.number);
            assert!(
                expected == Some(number),
                "buffer {number} was committed, but the frozen buffer is {expected:?}"
            );
        }

        // Neither the file's generation nor the applied index may go back.
        let before = (self.committed.generation(), self.committed.position().index);
        let after = (state.generation(), state.position().index);
        assert!(before.0 <= after.0 && before.1 <= after.1, "{after:?} follows {before:?}");

        // In this order, no reader counts the committed bytes twice and concludes that the database
        // is full.
        self.sizes.set_buffered(self.buffered_bytes());
        self.sizes.set_committed(state.size(), state.size_in_use(), state.size_held());
        self.committed = state;

        requests
            .into_iter()
            .map(|id| CommittedSnapshot { id, state: self.committed.clone() })
            .collect()
    }

    /// The newest committed state known to the apply thread.
    #[must_use]
    pub const fn last_committed(&self) -> &Committed {
        &self.committed
    }

    /// A handle to the sizes, for any thread.
    #[must_use]
    pub fn sizes(&self) -> Sizes {
        self.sizes.clone()
    }

    /// The size that is compared with the quota: [`Sizes::size`].
    #[must_use]
    pub fn size(&self) -> u64 {
        self.sizes.size()
    }

    /// The storage schema version (docs/dev/formats/schema.md); reads one row.
    ///
    /// # Errors
    /// The outer error if the file cannot be read; the inner error if the version cannot be
    /// detected.
    pub fn schema_version(
        &self,
    ) -> Result<Result<proto::version::Version, schema::migration::Error>> {
        let stored = self.get(Bucket::Meta, schema::storage_version::KEY)?;
        Ok(schema::migration::detect(stored.as_deref(), self.committed.position().term))
    }

    /// Applies migration steps, each of which writes or deletes the storage version.
    pub fn migrate(&mut self, steps: &[schema::migration::Step]) {
        for step in steps {
            match step.storage_version() {
                Some(value) => self.put(Bucket::Meta, schema::storage_version::KEY, value),
                None => self.delete(Bucket::Meta, schema::storage_version::KEY),
            }
        }
    }

    fn buffered_bytes(&self) -> usize {
        let frozen = self.frozen.as_ref().map_or(0, |job| job.bytes + job.rows.bytes());
        frozen + self.active.bytes()
    }
}
