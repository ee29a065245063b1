//! Rebuilds the store from the backend's records, at startup or after a snapshot is installed
//! (`docs/formats/schema.md`).

use std::collections::BTreeMap;

use backend::schema::compact_revision::{FINISHED, SCHEDULED, decode};
use backend::{Bucket, Committed};
use bytes::Bytes;
use types::{LeaseId, RecordKey};

use crate::compaction::Origin;
use crate::error::corrupted;
use crate::index::{Entry, Loader};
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
        let finished = read_marker(state, FINISHED)?;
        let scheduled = read_marker(state, SCHEDULED)?;
        let mut scan = Scan::default();
        state.scan_records(|key, value| scan.record(state, key, value))?;

        let compact_revision = finished.unwrap_or(NEVER_COMPACTED);
        // A compaction may have removed every record up to its revision, including the newest.
        let compacted = compact_revision.max(scheduled.unwrap_or(NEVER_COMPACTED));
        let revision = scan.revision.max(compacted);
        env::planted!("restored-revision-too-low", revision = scan.revision);
        let mut store = Self { revision, compact_revision, index: scan.loader.finish() };
        let unfinished = scheduled.filter(|scheduled| *scheduled > compact_revision);
        let compaction =
            unfinished.map(|revision| store.schedule_compaction(revision, Origin::Restart));
        let leases = scan.leases.into_iter().collect();
        Ok(Restored { store, leases, compaction })
    }
}

/// Reads the scheduled or the finished compact revision from the `meta` bucket.
fn read_marker(state: &Committed, key: &'static [u8]) -> backend::Result<Option<i64>> {
    let Some(value) = state.get(Bucket::Meta, key)? else { return Ok(None) };
    decode(key, &value).map(Some).map_err(|row| state.corrupted(row))
}

/// The state accumulated by a scan of the records.
struct Scan {
    revision: i64,
    loader: Loader,
    leases: BTreeMap<Bytes, LeaseId>,
}

impl Default for Scan {
    fn default() -> Self {
        Self { revision: NEVER_WRITTEN, loader: Loader::default(), leases: BTreeMap::new() }
    }
}

impl Scan {
    fn record(&mut self, state: &Committed, key: RecordKey, value: &[u8]) -> backend::Result<()> {
        let bad = |expected| corrupted(state, key, expected, value);
        let record = Record::parse(value).ok_or_else(|| bad("an encoded KeyValue"))?;
        let RecordKey { revision, tombstone } = key;
        if revision.main < 0 || revision.sub < 0 {
            return Err(bad("a non-negative revision"));
        }
        if self.loader.last().is_some_and(|last| last >= revision) {
            return Err(bad("a revision above the previous record's"));
        }
        self.revision = self.revision.max(revision.main);
        if tombstone {
            self.leases.remove(record.key);
            self.loader.tombstone(record.key, revision);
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
        self.loader.put(record.key, entry);
        Ok(())
    }
}
