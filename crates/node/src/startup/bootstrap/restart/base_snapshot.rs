//! Chooses the snapshot that a restart begins from (`docs/formats/snapshot.md`).
//!
//! A snapshot has a record in the WAL and a `.snap` file. The record shows whether the snapshot
//! belongs to the raft log, and only the file has the v2 store.

use std::collections::BTreeSet;

use apply::snapshot_data;
use backend::Backend;
use bytes::Bytes;
use proto::raftpb::{ConfState, SnapshotMetadata};
use proto::walpb;
use types::Index;
use wal::Standing;

use crate::error::Error;
use crate::startup::bootstrap::BootContext;

impl BootContext<'_> {
    /// Like [`base_snapshot`](Self::base_snapshot). With a large database, the released segments are
    /// read only if the newest snapshot file is unusable. The scrub verifies them later.
    pub(super) fn base_snapshot_of(&self, backend: &Backend) -> Result<BaseSnapshot, Error> {
        let needs_file = snapshot_data::is_authority(backend)?;
        let state = backend.last_committed();
        let applied = state.position().index;
        if state.size() >= self.options.limits.index_file_bytes_min
            && let Some(newest) = self.snapshots.newest_index(applied)?
        {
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

    /// Finds the snapshot to restart from: the newest with a valid WAL record and, before etcd 3.6,
    /// a snapshot file. A snapshot that entries have overtaken has no database, so it counts only
    /// up to `applied`.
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

    fn choose_snapshot(
        &self,
        records: Vec<(walpb::Snapshot, Standing)>,
        needs_file: bool,
        applied: Index,
    ) -> Result<BaseSnapshot, Error> {
        let usable = |(record, standing): (walpb::Snapshot, Standing)| match standing {
            Standing::TakenUp => Some(record),
            Standing::Overtaken => (record.index <= applied.get()).then_some(record),
            Standing::Unused => None,
        };
        let records: Vec<_> = records.into_iter().filter_map(usable).collect();
        let loaded = self.snapshots.load_newest_of(&records)?;
        for broken in &loaded.broken {
            tracing::warn!(path = %broken.path.display(), reason = %broken.reason,
                "renamed a broken snapshot file");
        }
        let file = loaded
            .snapshot
            .map(|snapshot| BaseSnapshot { metadata: snapshot.metadata, data: snapshot.data });
        let of_log = records.iter().find(|record| {
            file.as_ref().is_some_and(|found| {
                (found.metadata.index, found.metadata.term) == (record.index, record.term)
            })
        });
        let recorded = of_log.and_then(|record| record.conf_state.as_ref());
        if let (Some(found), Some(recorded)) = (&file, recorded)
            && !is_same(&found.metadata.conf_state, recorded)
        {
            return Err(Error::ForeignSnapshot { folder: self.options.paths.snap.clone() });
        }
        let newest = records.into_iter().max_by_key(|record| record.index);
        let record = newest.filter(|record| record.index > 0 && !needs_file);
        let record = record.and_then(|record| {
            let conf_state = record.conf_state?;
            let metadata = SnapshotMetadata { conf_state, index: record.index, term: record.term };
            Some(BaseSnapshot { metadata, data: Bytes::new() })
        });
        let newer = |record: &BaseSnapshot| {
            file.as_ref().is_none_or(|found| {
                // A record alone would lose the v2 data.
                found.metadata.index < record.metadata.index
                    && !snapshot_data::has_v2_data(&found.data)
            })
        };
        Ok(record.filter(newer).or(file).unwrap_or_default())
    }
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
