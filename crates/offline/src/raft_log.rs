//! Reads a member's newest raft snapshot and the entries after it, without changing any file.

use apply::{Replayed, snapshot_data};
use env::{Clock as _, RealClock, RealDisk};
use membership::LegacyRequest;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{Entry, EntryType, Snapshot, SnapshotMetadata};
use proto::walpb;
use snap::{SnapName, Snapshots};
use std::path::Path;
use std::sync::Arc;
use types::{Index, Term};
use v2store::Store;

use crate::error::{IoContext as _, Result, failure};

/// What a member would replay at a restart.
pub struct RaftLog {
    /// The position of the newest snapshot that has a file; index 0 if there is none.
    pub base: SnapshotMetadata,
    /// The v2 store at `base`.
    pub store: Store,
    /// The WAL after `base`.
    pub wal: wal::Contents,
}

impl RaftLog {
    /// Reads the two directories.
    pub fn read(snap_dir: &Path, wal_dir: &Path) -> Result<Self> {
        let unreadable = |error| failure(format!("failed to read wal: {error}"));
        let records = wal::valid_snapshot_entries(&RealDisk, wal_dir).map_err(unreadable)?;
        let (base, store) = newest_snapshot(snap_dir, records)?;
        let at = walpb::Snapshot { index: base.index, term: base.term, conf_state: None };
        let mut wal = wal::read_only(&RealDisk, wal_dir, &at).map_err(unreadable)?;
        // A crash right after receiving a snapshot leaves superseded entries of earlier terms.
        let valid = wal.entries.iter().take_while(|entry| entry.term >= base.term).count();
        wal.entries.truncate(valid);
        Ok(Self { base, store, wal })
    }

    /// Applies the entries up to `index` to the store, and moves `base` past them. Its conf state
    /// is not updated.
    pub fn compact(&mut self, index: Index) -> Result<()> {
        let count = self.wal.entries.partition_point(|entry| entry.index <= index.get());
        let entries: Vec<Entry> = self.wal.entries.drain(..count).collect();
        let Some(last) = entries.last() else { return Ok(()) };
        let data = self.store.save().into_bytes();
        let now = RealClock::new().wall();
        let cluster = snapshot_data::decode(&data)?;
        let mut state = Replayed::at(&data, cluster, self.base.conf_state.clone(), now);
        entries.iter().try_for_each(|entry| state.entry(entry, membership::LEARNERS_MAX))?;
        self.store = std::mem::take(&mut *state.v2.lock());
        self.base.index = last.index;
        self.base.term = last.term;
        Ok(())
    }

    /// The index and term of the last entry, or of the snapshot if no entry follows it.
    pub fn last(&self) -> (Index, Term) {
        let last = self.wal.entries.last().map(|entry| (entry.index, entry.term));
        let (index, term) = last.unwrap_or((self.base.index, self.base.term));
        (Index(index), Term(term))
    }
}

/// Unlike a server, this fails on a corrupt file, where the server would rename it.
fn newest_snapshot(
    dir: &Path,
    mut records: Vec<walpb::Snapshot>,
) -> Result<(SnapshotMetadata, Store)> {
    // A wrong path must not pass for a member without snapshots.
    std::fs::read_dir(dir).context("open", dir)?;
    let snapshots = Snapshots::new(Arc::new(RealDisk), Arc::new(RealClock::new()), dir);
    records.sort_by_key(|record| record.index);
    for record in records.into_iter().rev() {
        let name = SnapName { term: Term(record.term), index: Index(record.index) };
        let path = dir.join(name.to_string());
        if path.try_exists().context("stat", &path)? {
            let Snapshot { data, metadata } = snapshots.read(&path)?;
            let store = Store::load(&data).map_err(|error| {
                failure(format!("failed to recover v2store from {}: {error}", path.display()))
            })?;
            return Ok((metadata, store));
        }
    }
    Ok((SnapshotMetadata::default(), Store::new()))
}

/// What an entry acts on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subject {
    /// The members, their attributes, or a downgrade.
    Members,
    /// v2 keys, users or roles, which it changes.
    V2Write,
    /// The v2 store, to which it adds nothing: a quorum read, or the expiry of keys.
    V2Other,
    /// The v3 data, the cluster version, or nothing.
    Other,
}

impl Subject {
    /// Classifies an entry. Fails if it is not one that etcd writes.
    pub fn of(entry: &Entry) -> Result<Self> {
        if entry.entry_type != EntryType::Normal {
            return Ok(Self::Members);
        }
        if entry.data.is_empty() {
            return Ok(Self::Other);
        }
        let legacy = match proto::decode::<InternalRaftRequest>(entry.data.clone()) {
            Ok(InternalRaftRequest { v2: Some(request), .. }) => LegacyRequest::of(&request),
            Ok(request) => return Ok(Self::of_v3(&request)),
            Err(_) => LegacyRequest::parse(&entry.data).map(|(_, request)| request),
        };
        let legacy = legacy.map_err(|error| {
            failure(format!("failed to unmarshal WAL entry at index {}: {error}", entry.index))
        })?;
        Ok(match legacy {
            LegacyRequest::SetAttributes { .. } => Self::Members,
            LegacyRequest::SetVersion(_) => Self::Other,
            LegacyRequest::Other { method, .. } if method == "SYNC" || method == "QGET" => {
                Self::V2Other
            }
            LegacyRequest::Other { .. } => Self::V2Write,
        })
    }

    fn of_v3(request: &InternalRaftRequest) -> Self {
        if request.cluster_member_attr_set.is_some() || request.downgrade_info_set.is_some() {
            Self::Members
        } else {
            Self::Other
        }
    }
}
