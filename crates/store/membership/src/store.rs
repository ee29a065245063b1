//! The applier's copy of the cluster, and its backend rows.
//!
//! The rules are in `cluster`. This module also writes each change to the rows that etcd 3.6 and
//! 3.7 use (`docs/dev/formats/schema.md`).
//!
//! Invariant: rows and memory are equal after every call, but for a [restored
//! version](Store::restored_version).

use backend::schema::{Malformed as Row, cluster as cluster_rows, member as rows};
use backend::{Backend, Bucket};
use proto::version::Version;
use types::MemberId;

use crate::{Attributes, Change, Cluster, Contents, Downgrade, Member};

/// The cluster, kept in sync with its backend rows.
pub struct Store {
    cluster: Cluster,
    restored_version: Option<Version>,
}

impl Store {
    /// Loads the cluster.
    ///
    /// In a data directory of etcd 3.5 the rows are not authoritative: see [`reset`](Self::reset).
    ///
    /// # Errors
    /// If the backend cannot be read or a row is malformed.
    pub fn open(backend: &Backend) -> backend::Result<Self> {
        Ok(Self { cluster: load(backend)?.into(), restored_version: None })
    }

    /// The current state. A clone is an immutable snapshot.
    #[must_use]
    pub const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The version in the rows, while the cluster has not decided one. A restore of 3.5 data leaves
    /// such a row, since its raft snapshot has no version.
    #[must_use]
    pub const fn restored_version(&self) -> Option<Version> {
        self.restored_version
    }

    /// Replaces the cluster and its rows. Used for an etcd 3.5 data directory, whose members come
    /// from its raft snapshot and the log after it, and for recovery procedures that redefine the
    /// members.
    pub fn reset(&mut self, backend: &mut Backend, cluster: Cluster) {
        let old = self.cluster.contents();
        let new = cluster.contents();

        for id in old.members.keys().filter(|id| !new.members.contains_key(id)) {
            backend.delete(Bucket::Members, rows::key(*id));
        }
        for id in old.removed.difference(&new.removed) {
            backend.delete(Bucket::MembersRemoved, rows::key(*id));
        }

        for member in new.members.values() {
            if old.members.get(&member.id) != Some(member) {
                put_member(backend, member);
            }
        }
        for id in new.removed.difference(&old.removed) {
            backend.put(Bucket::MembersRemoved, rows::key(*id), rows::REMOVED);
        }

        // As in Go, the row of a restored version stays, so that a restart still finds it.
        let stored = old.version.or(self.restored_version);
        self.restored_version = stored.filter(|_| new.version.is_none());
        if let Some(version) = new.version.filter(|version| Some(*version) != stored) {
            put_version(backend, version);
        }
        match &new.downgrade {
            downgrade if *downgrade == old.downgrade => {}
            Some(downgrade) => put_downgrade(backend, downgrade),
            None => backend.delete(Bucket::Cluster, cluster_rows::DOWNGRADE),
        }

        self.cluster = cluster;
    }

    /// Applies a [validated](Cluster::validate) change.
    ///
    /// # Panics
    /// If the change is invalid.
    pub fn apply(&mut self, backend: &mut Backend, change: &Change) {
        self.cluster.apply(change);
        let id = change.id();
        env::planted!("promotion-not-stored", {
            if matches!(change, Change::Promote(_)) {
                return;
            }
        });

        match self.cluster.member(id) {
            Some(member) => put_member(backend, member),
            None => {
                backend.delete(Bucket::Members, rows::key(id));
                backend.put(Bucket::MembersRemoved, rows::key(id), rows::REMOVED);
            }
        }
    }

    /// Records a member's published attributes; see [`Cluster::set_attributes`].
    pub fn set_attributes(
        &mut self,
        backend: &mut Backend,
        id: MemberId,
        attributes: Attributes,
    ) -> bool {
        let is_member = self.cluster.set_attributes(id, attributes);
        if let Some(member) = self.cluster.member(id) {
            put_member(backend, member);
        }
        is_member
    }

    /// Sets the cluster version.
    pub fn set_version(&mut self, backend: &mut Backend, version: Version) {
        self.cluster.set_version(version);
        self.restored_version = None;
        put_version(backend, version);
    }

    /// Enables or cancels a downgrade.
    pub fn set_downgrade(&mut self, backend: &mut Backend, downgrade: Downgrade) {
        put_downgrade(backend, &downgrade);
        self.cluster.set_downgrade(downgrade);
    }

    /// Checks the invariants of this module and of the cluster.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check_invariants(&self, backend: &Backend) {
        self.cluster.check_invariants();
        let mut stored = load(backend).expect("the rows can be read");
        if stored.version == self.restored_version {
            stored.version = None;
        }
        assert!(
            stored == *self.cluster.contents(),
            "{stored:?} is stored, but {:?} is in memory",
            self.cluster
        );
    }
}

fn put_member(backend: &mut Backend, member: &Member) {
    backend.put(Bucket::Members, rows::key(member.id), member.to_json());
}

fn put_version(backend: &mut Backend, version: Version) {
    backend.put(Bucket::Cluster, cluster_rows::VERSION, version.to_string());
}

fn put_downgrade(backend: &mut Backend, downgrade: &Downgrade) {
    backend.put(Bucket::Cluster, cluster_rows::DOWNGRADE, downgrade.to_json());
}

fn load(backend: &Backend) -> backend::Result<Contents> {
    let corrupted = |row: Row| backend.last_committed().corrupted(row);
    let mut contents = Contents::default();

    for (key, value) in backend.rows(Bucket::Members)? {
        let id = rows::decode_key(Bucket::Members, &key).map_err(corrupted)?;
        let wrong = |expected| corrupted(Row::new(Bucket::Members, &key, expected, &value));
        let member = Member::from_json(&value).map_err(|_| wrong("a member's JSON"))?;
        if member.id != id {
            return Err(wrong("a member whose id matches the key"));
        }
        contents.members.insert(id, member);
    }

    for (key, _) in backend.rows(Bucket::MembersRemoved)? {
        let id = rows::decode_key(Bucket::MembersRemoved, &key).map_err(corrupted)?;
        env::planted!("removed-members-forgotten", { continue });
        contents.removed.insert(id);
    }

    if let Some(value) = backend.get(Bucket::Cluster, cluster_rows::VERSION)? {
        let version = std::str::from_utf8(&value).ok().and_then(|text| text.parse().ok());
        let row = Row::new(Bucket::Cluster, cluster_rows::VERSION, "a version", &value);
        contents.version = Some(version.ok_or_else(|| corrupted(row))?);
    }
    if let Some(value) = backend.get(Bucket::Cluster, cluster_rows::DOWNGRADE)? {
        let row = Row::new(Bucket::Cluster, cluster_rows::DOWNGRADE, "a downgrade's JSON", &value);
        contents.downgrade = Some(Downgrade::from_json(&value).map_err(|_| corrupted(row))?);
    }
    Ok(contents)
}

#[cfg(test)]
#[path = "store_test.rs"]
mod tests;
