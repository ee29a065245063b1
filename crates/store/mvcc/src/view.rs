//! Read-only snapshots of the store.
//!
//! Invariants: a view is immutable; every revision from the compact revision to the view's own is
//! fully readable; a view taken before a compaction keeps everything that the compaction removes.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use backend::View;
use bytes::Bytes;
use types::{KeyRange, RecordKey, Revision};

use crate::compaction_hash::CompactionLogs;
use crate::error::corrupted;
use crate::index::{Entry, Index, Key};
use crate::range::QueueHeads;
use crate::record::Record;
use crate::{Error, Result};

/// A snapshot of the store. Cheap to clone and usable on any thread; reads may do I/O.
///
/// A view pins database pages and write buffers, so a holder that waits for a client must
/// [follow](crate::Draft::follow) the newest view.
#[derive(Clone)]
pub struct ReadView {
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    pub(crate) index: Index,
    pub(crate) records: View,
    /// The bytes of records that may still be read, or `None` for no limit.
    pub(crate) read_limit: Option<Arc<AtomicUsize>>,
    pub(crate) compaction_logs: CompactionLogs,
    /// Shared by the views of a store. `None` inside a write, whose revision is incomplete.
    pub(crate) queue_heads: Option<Arc<QueueHeads>>,
}

/// A key found by a range, with its entry at the requested revision.
#[derive(Clone, Copy)]
pub(crate) struct Found<'a> {
    pub(crate) key: Key<'a>,
    pub(crate) entry: Entry,
}

impl ReadView {
    /// The same snapshot with a limit on the total bytes of records read. Reads beyond it fail with
    /// [`Error::OverBudget`]. The size of a range is not known until it is read.
    #[must_use]
    pub fn with_read_limit(&self, bytes: usize) -> Self {
        Self { read_limit: Some(Arc::new(AtomicUsize::new(bytes))), ..self.clone() }
    }

    /// The same snapshot for a thread that other requests wait for: a range fails with
    /// [`Error::OverBudget`] if it would wait for the device.
    #[must_use]
    pub fn non_blocking(self) -> Self {
        Self { records: self.records.non_blocking(), ..self }
    }

    /// Like [`non_blocking`](Self::non_blocking), but a range also fails if it would read the file.
    #[must_use]
    pub fn memory_only(self) -> Self {
        Self { records: self.records.memory_only(), ..self }
    }

    /// The main revision of the last transaction; 1 in a store that was never written.
    #[must_use]
    pub const fn revision(&self) -> i64 {
        self.revision
    }

    /// The committed backend state that the view is based on.
    #[must_use]
    pub const fn committed(&self) -> &backend::Committed {
        self.records.committed()
    }

    /// The main revision of the last compaction; -1 before the first.
    #[must_use]
    pub const fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// The compact revision, if a restore or a forced start has bumped the revision to it.
    #[must_use]
    pub fn bumped_compact_revision(&self) -> Option<i64> {
        let marker = self.index.get(b"", self.revision)?;
        (marker.revision.main == self.compact_revision).then_some(self.compact_revision)
    }

    /// The number of live keys.
    #[must_use]
    pub fn live_keys(&self) -> i64 {
        self.index.live()
    }

    /// The number of live keys in a range, in O(log n).
    #[must_use]
    pub fn live_keys_in(&self, range: &KeyRange) -> i64 {
        self.index.count(range, self.revision)
    }

    /// Whether a key is live. Reads only the index.
    #[must_use]
    pub fn has_key(&self, key: &[u8]) -> bool {
        self.index.get(key, self.revision).is_some()
    }

    /// The size of a live key's record; `None` also if reading it would wait for the device.
    #[must_use]
    pub fn cached_record_bytes(&self, key: &[u8]) -> Option<usize> {
        let entry = self.index.get(key, self.revision)?;
        let records = self.records.clone().non_blocking();
        let mut reader = records.reader();
        let record = reader.get(entry.revision).ok()?;
        record.map(<[u8]>::len)
    }

    /// The number of keys that clients can read: without the empty key that marks a bumped restore.
    #[must_use]
    pub fn visible_keys(&self) -> i64 {
        self.index.live() - self.index.count(&KeyRange::Key(Bytes::new()), self.revision)
    }

    /// An estimate of the total length of the live keys in bytes, from a sample of them.
    #[must_use]
    pub fn live_key_bytes(&self) -> u64 {
        self.index.live_key_bytes()
    }

    /// The memory used by the key index, in bytes. For tests and diagnostics: visits the whole
    /// index.
    #[must_use]
    pub fn index_bytes(&self) -> usize {
        self.index.heap_bytes()
    }

    /// The backend view that holds the records, for callers that need to identify its file.
    #[must_use]
    pub const fn records(&self) -> &View {
        &self.records
    }

    /// Resolves a requested revision. 0 and negative values mean the newest.
    ///
    /// # Errors
    /// [`Error::FutureRevision`] and [`Error::Compacted`].
    pub(crate) const fn read_at(&self, revision: i64) -> Result<i64> {
        if revision > self.revision {
            return Err(Error::FutureRevision);
        }
        let at = if revision <= 0 { self.revision } else { revision };
        if at < self.compact_revision {
            return Err(Error::Compacted);
        }
        Ok(at)
    }

    /// The encoded `mvccpb.KeyValue` of a key at a revision (0 for the newest), or `None` if the
    /// key did not exist.
    ///
    /// # Errors
    /// [`Error::FutureRevision`], [`Error::Compacted`], or if the backend cannot be read.
    pub fn get(&self, key: &[u8], revision: i64) -> Result<Option<Bytes>> {
        let at = self.read_at(revision)?;
        let Some(entry) = self.index.get(key, at) else { return Ok(None) };
        self.record(key, entry.revision).map(Some)
    }

    /// The `prev_kv` of a watch event: the key at `mod_revision - 1`. `None` if the key did not
    /// exist or that revision is compacted.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn prev_kv(&self, key: &[u8], mod_revision: i64) -> Result<Option<Bytes>> {
        if !self.has_state_before(mod_revision) {
            return Ok(None);
        }
        self.new_prev_kv(key, mod_revision)
    }

    /// Like [`prev_kv`](Self::prev_kv), for an event that is new in this view, without checking the
    /// compact revision. In the first view with a given compact revision the index is not compacted
    /// yet, and its records still exist. Later views may return `None`, but never the value of
    /// another revision, because a compaction removes all of a key's older entries at once.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn new_prev_kv(&self, key: &[u8], mod_revision: i64) -> Result<Option<Bytes>> {
        let Some(entry) = self.index.get(key, mod_revision - 1) else { return Ok(None) };
        let bytes = self.records.record_once(entry.revision)?;
        self.checked(entry.revision, bytes, |found| found == key).map(Some)
    }

    /// The [`prev_kv`](Self::prev_kv) of several events, each given by its key and `mod_revision`.
    /// They are read in the order of the file until they exceed `bytes_max`. The others are `None`.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn prev_kvs(
        &self,
        events: &[(&[u8], i64)],
        bytes_max: usize,
    ) -> Result<Vec<Option<Bytes>>> {
        let mut order = Vec::with_capacity(events.len());
        for (position, &(key, mod_revision)) in events.iter().enumerate() {
            if self.has_state_before(mod_revision)
                && let Some(entry) = self.index.get(key, mod_revision - 1)
            {
                order.push((entry.revision, position));
            }
        }
        order.sort_unstable();

        let mut values = vec![None; events.len()];
        let mut bytes = 0;
        let mut reader = self.records.scattered_reader();
        for (done, &(revision, position)) in order.iter().enumerate() {
            reader.expect(order[done..].iter().map(|(revision, _)| *revision))?;
            let (key, _) = events[position];
            let value =
                self.checked(revision, reader.get_owned(revision)?, |found| found == key)?;
            bytes += value.len();
            values[position] = Some(value);
            if bytes > bytes_max {
                break;
            }
        }
        Ok(values)
    }

    /// Whether the revision before `mod_revision` can be read.
    fn has_state_before(&self, mod_revision: i64) -> bool {
        // Here revision 0 is the state before the first write, not the newest revision.
        mod_revision > 1 && self.read_at(mod_revision - 1).is_ok()
    }

    /// Reads the record of `key` at exactly `revision`.
    pub(crate) fn record(&self, key: &[u8], revision: Revision) -> Result<Bytes> {
        let bytes = self.records.record(revision)?;
        self.checked(revision, bytes, |found| found == key)
    }

    /// Reads the records of `found` and returns them in the same order.
    pub(crate) fn fetch(&self, found: &[Found<'_>]) -> Result<Vec<Bytes>> {
        let mut kvs = vec![Bytes::new(); found.len()];
        self.scan(found, |at, bytes| kvs[at] = bytes)?;
        Ok(kvs)
    }

    /// Calls `visit` with each position in `found` and its validated record. They are read in
    /// revision order, with a single forward cursor.
    pub(crate) fn scan(
        &self,
        found: &[Found<'_>],
        mut visit: impl FnMut(usize, Bytes),
    ) -> Result<()> {
        self.scan_some(found, (0..found.len()).collect(), |at, bytes| {
            visit(at, bytes);
            ControlFlow::Continue(())
        })
    }

    /// Like [`scan`](Self::scan), for the positions in `order`, and until `visit` breaks.
    pub(crate) fn scan_some(
        &self,
        found: &[Found<'_>],
        mut order: Vec<usize>,
        mut visit: impl FnMut(usize, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        let revision = |&at: &usize| found[at].entry.revision;
        if !order.is_sorted_by_key(revision) {
            order.sort_unstable_by_key(revision);
        }

        let revisions: Vec<Revision> = order.iter().map(revision).collect();
        for (at, bytes) in order.into_iter().zip(self.records.fetch(&revisions)) {
            let Found { key, entry } = found[at];
            let bytes = bytes.map_err(read_error)?;
            let record = self.checked(entry.revision, bytes, |found| key.is(found))?;
            if visit(at, record).is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Checks that a record exists and has the expected key, and counts it against the read limit.
    pub(crate) fn checked(
        &self,
        revision: Revision,
        bytes: Option<Bytes>,
        is_key: impl Fn(&[u8]) -> bool,
    ) -> Result<Bytes> {
        let key = RecordKey { revision, tombstone: false };
        let Some(bytes) = bytes else {
            return Err(self.corrupted(key, "a record for the indexed revision", b""));
        };
        if !is_key(self.parse(key, &bytes)?.key) {
            return Err(self.corrupted(key, "the key stored in the index", &bytes));
        }
        self.spend(bytes.len())?;
        Ok(bytes)
    }

    /// Counts bytes against the read limit.
    pub(crate) fn spend(&self, bytes: usize) -> Result<()> {
        let Some(left) = &self.read_limit else { return Ok(()) };
        let rest = |left: usize| left.checked_sub(bytes);
        let spent = left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, rest);
        spent.map(drop).map_err(|_| Error::OverBudget)
    }

    /// Parses a record, reporting a malformed one as corruption.
    pub(crate) fn parse<'a>(&self, key: RecordKey, bytes: &'a [u8]) -> Result<Record<'a>> {
        Record::parse(bytes).ok_or_else(|| self.corrupted(key, "an encoded KeyValue", bytes))
    }

    pub(crate) fn corrupted(&self, key: RecordKey, expected: &'static str, found: &[u8]) -> Error {
        corrupted(self.records.committed(), key, expected, found).into()
    }
}

/// The error for a failed read through a view that may be non-blocking.
pub(crate) fn read_error(error: backend::Error) -> Error {
    if error.would_block() { Error::OverBudget } else { error.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn views_and_compactions_are_send() {
        fn is_shared<T: Send + Sync + Clone>() {}
        fn is_sent<T: Send>() {}
        is_shared::<ReadView>();
        is_sent::<crate::Compaction>();
        is_sent::<crate::Store>();
    }
}
