//! Chooses the snapshot that a restart begins from (`docs/dev/formats/snapshot.md`).
//!
//! A snapshot has a record in the WAL and a `.snap` file. The record shows whether the snapshot
//! belongs to the raft log, and only the file has the v2 store.

use std::collections::BTreeSet;

use apply::snapshot_data;
use backend::Backend;
use bytes::Bytes;
use member_base::Error;
use proto::raftpb::{ConfState, Snapshot, SnapshotMetadata};
use proto::walpb;
use types::Index;
use wal::Standing;

use crate::bootstrap::BootContext;

impl BootContext<'_> {
    /// Like [`base_snapshot`](Self::base_snapshot). The released segments, of which a backup may
    /// keep gigabytes, are read only if the newest snapshot file is unusable. The scrub verifies them.
    pub(super) fn base_snapshot_of(&self, backend: &Backend) -> Result<BaseSnapshot, Error> {
        let needs_file = snapshot_data::is_authority(backend)?;
        let applied = backend.last_committed().position().index;

        if let Some(newest) = self.snapshots.newest_index(applied)? {
            self.sync_wal()?;
            // The full search reports any error.
            let records = wal::snapshot_entries_from(&*self.env.disk, &self.wal_dir(), newest);
            let base = self.choose_snapshot(records.unwrap_or_default(), needs_file, applied)?;
            if base.metadata.index >= newest.get() && !base.data.is_empty() {
                return Ok(base);
            }
        }
        self.base_snapshot(needs_file, applied)
    }

    /// Finds the snapshot to restart from: the newest with a valid WAL record and, if `needs_file`
    /// as before etcd 3.6, a snapshot file. A snapshot that entries have overtaken has no database,
    /// so it counts only up to `applied`.
    pub(crate) fn base_snapshot(
        &self,
        needs_file: bool,
        applied: Index,
    ) -> Result<BaseSnapshot, Error> {
        self.sync_wal()?;
        let records = wal::snapshot_entries(&*self.env.disk, &self.wal_dir())?;
        self.choose_snapshot(records, needs_file, applied)
    }

    /// Makes later reads of the WAL see only what is on disk.
    fn sync_wal(&self) -> Result<(), Error> {
        if !self.options.unsafe_no_fsync {
            wal::sync_and_evict_tail(&*self.env.disk, &self.wal_dir())?;
        }
        Ok(())
    }

    /// Chooses between the newest usable file and the newest usable record. Without either, the
    /// restart begins at index 0.
    fn choose_snapshot(
        &self,
        records: Vec<(walpb::Snapshot, Standing)>,
        needs_file: bool,
        applied: Index,
    ) -> Result<BaseSnapshot, Error> {
        let usable_records = usable_records(records, applied);
        let from_file = self.load_newest_file(&usable_records)?;
        let from_record = if needs_file { None } else { from_newest_record(usable_records) };

        match (from_file, from_record) {
            (Some(from_file), Some(from_record)) => {
                let is_record_newer = from_file.metadata.index < from_record.metadata.index;
                // A record alone would lose the v2 data.
                if is_record_newer && !snapshot_data::has_v2_data(&from_file.data) {
                    Ok(from_record)
                } else {
                    Ok(from_file)
                }
            }
            (Some(only), None) | (None, Some(only)) => Ok(only),
            (None, None) => Ok(BaseSnapshot::default()),
        }
    }

    /// Loads the newest intact `.snap` file that one of `records` describes.
    fn load_newest_file(&self, records: &[walpb::Snapshot]) -> Result<Option<BaseSnapshot>, Error> {
        let loaded = self.snapshots.load_newest_of(records)?;
        for broken in &loaded.broken {
            tracing::warn!(path = %broken.path.display(), reason = %broken.reason,
                "renamed a broken snapshot file");
        }
        let Some(Snapshot { metadata, data }) = loaded.snapshot else { return Ok(None) };

        // Another cluster's snapshot can have the same index and term.
        let position = (metadata.index, metadata.term);
        if let Some(own_record) = records.iter().find(|it| (it.index, it.term) == position)
            && let Some(recorded_members) = &own_record.conf_state
            && !is_same(&metadata.conf_state, recorded_members)
        {
            return Err(Error::ForeignSnapshot { folder: self.options.paths.snap.clone() });
        }
        Ok(Some(BaseSnapshot { metadata, data }))
    }
}

/// The records of the committed snapshots whose state the database has, or is about to receive.
fn usable_records(
    records: Vec<(walpb::Snapshot, Standing)>,
    applied: Index,
) -> Vec<walpb::Snapshot> {
    let is_usable = |(record, standing): &(walpb::Snapshot, Standing)| match standing {
        Standing::TakenUp => true,
        Standing::Overtaken => record.index <= applied.get(),
        Standing::Unused => false,
    };
    records.into_iter().filter(is_usable).map(|(record, _)| record).collect()
}

/// A snapshot without data, from the newest of `records`.
fn from_newest_record(records: Vec<walpb::Snapshot>) -> Option<BaseSnapshot> {
    let newest = records.into_iter().max_by_key(|record| record.index)?;
    // The record at index 0 only marks the start of the WAL.
    if newest.index == 0 {
        return None;
    }

    // The records of etcd 3.4 have no configuration.
    let conf_state = newest.conf_state?;
    let metadata = SnapshotMetadata { conf_state, index: newest.index, term: newest.term };
    Some(BaseSnapshot { metadata, data: Bytes::new() })
}

/// The snapshot that a restart begins from.
#[derive(Clone, Debug, Default)]
pub(crate) struct BaseSnapshot {
    pub(crate) metadata: SnapshotMetadata,
    /// The snapshot data (the v2 store). Empty if only the WAL record exists.
    pub(crate) data: Bytes,
}

/// Whether two configurations have the same voters and learners, in any order.
fn is_same(one: &ConfState, other: &ConfState) -> bool {
    let sorted = |members: &[u64]| members.iter().copied().collect::<BTreeSet<u64>>();
    sorted(&one.voters) == sorted(&other.voters) && sorted(&one.learners) == sorted(&other.learners)
}

#[cfg(test)]
#[path = "base_snapshot_test.rs"]
mod tests;
