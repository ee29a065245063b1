//! Rebuilds the store from the backend's records, at startup or after a snapshot is installed
//! (`docs/formats/schema.md`).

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
        Ok(Self::scan(state, |batch| builder.add(&batch))?.into_store(builder))
    }

    /// The reading half of [`restore`](Self::restore), for a caller that builds the index on another
    /// thread. Each batch must go to one [`IndexBuilder`], in order.
    ///
    /// # Errors
    /// As [`restore`](Self::restore).
    pub fn scan(state: &Committed, mut emit: impl FnMut(IndexBatch)) -> backend::Result<Scanned> {
        let finished = read_marker(state, FINISHED)?;
        let scheduled = read_marker(state, SCHEDULED)?;
        let mut scan = Scan::default();
        state.scan_records(|key, value| {
            scan.record(state, key, value)?;
            if scan.records.is_full() {
                emit(scan.records.take_batch());
            }
            Ok(())
        })?;
        emit(scan.records.take_batch());
        let newest = scan.last.map_or(NEVER_WRITTEN, |last| last.main.max(NEVER_WRITTEN));
        Ok(Scanned { finished, scheduled, newest, leases: scan.leases })
    }
}

/// What [`Store::scan`] has read besides the index.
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
        let mut store =
            Store { revision, compact_revision, index: builder.index, response_bytes_max: None };
        let unfinished = scheduled.filter(|scheduled| *scheduled > compact_revision);
        let compaction =
            unfinished.map(|revision| store.schedule_compaction(revision, Origin::Restart));
        Restored { store, leases: leases.into_iter().collect(), compaction }
    }
}

/// Reads the scheduled or the finished compact revision from the `meta` bucket.
fn read_marker(state: &Committed, key: &'static [u8]) -> backend::Result<Option<i64>> {
    let Some(value) = state.get(Bucket::Meta, key)? else { return Ok(None) };
    decode(key, &value).map(Some).map_err(|row| state.corrupted(row))
}

/// The state accumulated by a scan of the records.
#[derive(Default)]
struct Scan {
    last: Option<Revision>,
    records: RecordBuffer,
    leases: BTreeMap<Bytes, LeaseId>,
}

impl Scan {
    fn record(&mut self, state: &Committed, key: RecordKey, value: &[u8]) -> backend::Result<()> {
        let bad = |expected| corrupted(state, key, expected, value);
        let record = Record::parse(value).ok_or_else(|| bad("an encoded KeyValue"))?;
        let RecordKey { revision, tombstone } = key;
        if revision.main < 0 || revision.sub < 0 {
            return Err(bad("a non-negative revision"));
        }
        if self.last.replace(revision).is_some_and(|last| last >= revision) {
            return Err(bad("a revision above the previous record's"));
        }
        if tombstone {
            self.leases.remove(record.key);
            self.records.push(record.key, Entry::tombstone(revision));
            return Ok(());
        }
        if !(0..=revision.main).contains(&record.create_revision) || record.version < 0 {
            return Err(bad("a valid create revision and version"));
        }
        if record.lease.is_some() {
            self.leases.insert(Bytes::copy_from_slice(record.key), record.lease);
        } else {
            self.leases.remove(record.key);
        }
        let entry = Entry {
            create: record.create_revision,
            version: record.version,
            ..Entry::created(revision)
        };
        self.records.push(record.key, entry);
        Ok(())
    }
}
