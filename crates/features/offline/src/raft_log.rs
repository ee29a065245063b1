//! Reads a member's newest raft snapshot and the entries after it, without changing any file.

use std::path::Path;
use std::sync::Arc;

use apply::{Replayed, snapshot_data};
use backend::Committed;
use data_dir::{MemberDir, Paths};
use env::{Clock as _, Disk, RealClock, RealDisk};
use membership::LegacyRequest;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{Entry, EntryType, Snapshot, SnapshotMetadata};
use proto::walpb;
use snap::{SnapName, Snapshots};
use startup::WalFit;
use types::{Index, Term};
use v2store::Store;
use wal::EntryId;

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

    /// Checks by the server's rules that the WAL, which was read from `wal_dir`, continues the
    /// database of `member`. The database may still be older than `base`.
    pub fn check_continues(
        &self,
        member: &MemberDir,
        wal_dir: &Path,
        state: &Committed,
    ) -> Result<()> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let data = member.0.parent().unwrap_or(&member.0).to_owned();
        let paths = Paths { data, wal: wal_dir.to_owned(), snap: member.snap() };
        let snapshots = Snapshots::new(Arc::clone(&disk), Arc::new(RealClock::new()), &paths.snap);
        let base = EntryId { index: Index(self.base.index), term: Term(self.base.term) };

        match startup::wal_fit(&disk, &paths, &snapshots, state, base)? {
            WalFit::Continues | WalFit::NeedsReplay => Ok(()),
            WalFit::Installing => Err(failure(
                "the member was installing a snapshot; start and stop it once to finish",
            )),
            WalFit::BeforeRestore => Err(failure(
                "the database is a restored one, and the WAL is from before the restore",
            )),
            WalFit::Gap => Err(failure(format!(
                "the database is at index {}, the snapshot at {}, and the WAL does not connect them",
                state.position().index,
                base.index
            ))),
        }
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

/// The newest snapshot among the WAL's `records` that has a file. A corrupt file is an error,
/// whereas a server renames it and tries an older one.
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

        // Go proposes a v2 request without an `InternalRaftRequest` around it.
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
