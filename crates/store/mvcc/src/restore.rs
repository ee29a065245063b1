//! Rebuilds the store from the backend's records, at startup or after a snapshot is installed
//! (`docs/dev/formats/schema.md`).

use std::collections::BTreeMap;

use backend::schema::compact_revision::{FINISHED, SCHEDULED, decode};
use backend::{Bucket, Committed};
use bytes::Bytes;
use types::{LeaseId, RecordKey, Revision};

use crate::compaction::Origin;
use crate::error::corrupted;
use crate::index::{Entry, IndexBatch, IndexBuilder, RecordBuffer};
use crate::record::Record;
use crate::store::{NEVER_COMPACTED, NEVER_WRITTEN};
use crate::{ScheduledCompaction, Store};

/// The most bytes of records in one batch, so that a scan of large values shows progress too.
const BATCH_BYTES_MAX: u64 = 256 << 20;

/// The result of [`Store::restore`].
pub struct Restored {
    /// The store, with its index rebuilt.
    pub store: Store,
    /// The live keys that have a lease, in key order, for the caller to attach.
    pub leases: Vec<(Bytes, LeaseId)>,
    /// A compaction that was scheduled but did not finish. The store and its views already use its
    /// compact revision; the caller still has to run it.
    pub compaction: Option<ScheduledCompaction>,
}

impl Store {
    /// Reads all committed records, bypassing the page cache. Nothing may have been written since
    /// the backend was opened, because uncommitted writes are not seen.
    ///
    /// # Errors
    /// If the backend cannot be read, or holds a malformed record.
    pub fn restore(state: &Committed) -> backend::Result<Restored> {
        let mut builder = IndexBuilder::default();
        Ok(Self::scan(state, |batch, _| builder.add(&batch))?.into_store(builder))
    }

    /// The revision that [`restore`](Self::restore) would find, without a scan.
    ///
    /// # Errors
    /// If the backend cannot be read, or holds a malformed row.
    pub fn revision_of(state: &Committed) -> backend::Result<i64> {
        let newest = state.last_record()?.map(|key| key.revision.main);
        let known = [newest, read_marker(state, FINISHED)?, read_marker(state, SCHEDULED)?];
        Ok(known.into_iter().flatten().fold(NEVER_WRITTEN, i64::max))
    }

    /// The reading half of [`restore`](Self::restore), for a caller that builds the index on
    /// another thread. Each batch must go to one [`IndexBuilder`], in order. It comes with the
    /// bytes of its records, as a measure of progress.
    ///
    /// # Errors
    /// As [`restore`](Self::restore).
    pub fn scan(
        state: &Committed,
        mut emit: impl FnMut(IndexBatch, u64),
    ) -> backend::Result<Scanned> {
        let mut scan = Scan::default();
        let mut bytes = 0;
        state.scan_records(|key, value| {
            scan.record(key, value).map_err(|expected| corrupted(state, key, expected, value))?;
            bytes += value.len() as u64;
            if scan.records.is_full() || bytes >= BATCH_BYTES_MAX {
                emit(scan.records.take_batch(), std::mem::take(&mut bytes));
            }
            Ok(())
        })?;
        emit(scan.records.take_batch(), bytes);
        scan.finish(state)
    }
}

/// The revisions and leases that [`Store::scan`] has read besides the index.
pub struct Scanned {
    /// The compact revisions of the last finished and the last scheduled compaction.
    finished: Option<i64>,
    scheduled: Option<i64>,
    /// The newest record's main revision.
    newest: i64,
    leases: BTreeMap<Bytes, LeaseId>,
}

impl Scanned {
    /// Completes the store with the builder that has taken all batches.
    #[must_use]
    pub fn into_store(self, builder: IndexBuilder) -> Restored {
        let Self { finished, scheduled, newest, leases } = self;
        let compact_revision = finished.unwrap_or(NEVER_COMPACTED);
        // A compaction may have removed every record up to its revision, including the newest.
        let compacted = compact_revision.max(scheduled.unwrap_or(NEVER_COMPACTED));
        let revision = newest.max(compacted);
        env::planted!("restored-revision-too-low", revision = newest);

        // A compaction that the stop interrupted is scheduled again.
        let mut store = Store::new(revision, compact_revision, builder.index);
        let compaction = match scheduled {
            Some(scheduled) if scheduled > compact_revision => {
                Some(store.schedule_compaction(scheduled, Origin::Restart))
            }
            _ => None,
        };
        Restored { store, leases: leases.into_iter().collect(), compaction }
    }
}

/// Reads the scheduled or the finished compact revision from the `meta` bucket.
pub(crate) fn read_marker(state: &Committed, key: &'static [u8]) -> backend::Result<Option<i64>> {
    let Some(value) = state.get(Bucket::Meta, key)? else { return Ok(None) };
    decode(key, &value).map(Some).map_err(|row| state.corrupted(row))
}

/// The parts of a record that the store keeps in memory.
pub(crate) struct Row<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) entry: Entry,
    pub(crate) lease: LeaseId,
}

impl<'a> Row<'a> {
    /// Parses a record. The error is what was expected instead.
    pub(crate) fn of(key: RecordKey, value: &'a [u8]) -> Result<Self, &'static str> {
        let record = Record::parse(value).ok_or("an encoded KeyValue")?;
        let RecordKey { revision, tombstone } = key;
        if revision.main < 0 || revision.sub < 0 {
            return Err("a non-negative revision");
        }

        let Record { key, create_revision: create, version, lease, .. } = record;
        if tombstone {
            return Ok(Self { key, entry: Entry::tombstone(revision), lease: LeaseId::NONE });
        }
        if !(0..=revision.main).contains(&create) || version < 0 {
            return Err("a valid create revision and version");
        }
        let may_have_lease = lease.is_some();
        let entry = Entry { create, version, may_have_lease, ..Entry::created(revision) };
        Ok(Self { key, entry, lease })
    }
}

/// The state accumulated from the rows of the records.
#[derive(Default)]
pub(crate) struct Scan {
    /// The highest revision so far.
    pub(crate) last: Option<Revision>,
    pub(crate) records: RecordBuffer,
    leases: BTreeMap<Bytes, LeaseId>,
}

impl Scan {
    fn record(&mut self, key: RecordKey, value: &[u8]) -> Result<(), &'static str> {
        let row = Row::of(key, value)?;
        if self.last >= Some(key.revision) {
            return Err("a revision above the previous record's");
        }
        self.set_lease(&row);
        self.push(&row);
        Ok(())
    }

    /// Attaches the row's key to its lease, or detaches it.
    pub(crate) fn set_lease(&mut self, row: &Row<'_>) {
        if row.lease.is_some() {
            self.leases.insert(Bytes::copy_from_slice(row.key), row.lease);
        } else {
            self.leases.remove(row.key);
        }
    }

    pub(crate) fn push(&mut self, row: &Row<'_>) {
        self.last = self.last.max(Some(row.entry.revision));
        self.records.push(row.key, row.entry);
    }

    pub(crate) fn finish(self, state: &Committed) -> backend::Result<Scanned> {
        let finished = read_marker(state, FINISHED)?;
        let scheduled = read_marker(state, SCHEDULED)?;
        let newest = self.last.map_or(NEVER_WRITTEN, |last| last.main.max(NEVER_WRITTEN));
        Ok(Scanned { finished, scheduled, newest, leases: self.leases })
    }
}
