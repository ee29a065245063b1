//! The v2 store as part of the replicated state (`docs/dev/formats/v2store.md`).
//!
//! Up to cluster version 3.5, every member applies v2 requests and records membership changes in
//! the store as Go 3.5 does, so that all agree on its indexes. Above 3.5, v2 requests are rejected.
//! A store without data is then irrelevant: snapshots hold a generated one, and so does every
//! member after a downgrade to 3.5.
//!
//! The store is not in the database. A restart loads it from a snapshot and replays the entries
//! after that through the same methods.

use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use membership::{Change, Cluster, Member};
use proto::version::{V3_5, Version};
use types::{MemberId, locked};
use v2store::{Code, Error, Event, Membership, Request, Store};

/// A handle to the v2 store, shared by the applier and readers.
#[derive(Clone, Default)]
pub struct V2(Arc<Mutex<Store>>);

impl V2 {
    /// Wraps a store that was loaded from a snapshot, whose membership is `cluster`.
    #[must_use]
    pub fn new(mut store: Store, cluster: &Cluster) -> Self {
        store.align(&membership(cluster));
        Self(Arc::new(Mutex::new(store)))
    }

    /// Whether v2 requests are applied at a cluster version.
    #[must_use]
    pub fn is_supported(cluster: Option<Version>) -> bool {
        cluster.is_none_or(|cluster| cluster.without_patch() <= V3_5)
    }

    /// Whether this change of the cluster version is an upgrade from a version whose members write
    /// v2 requests. Go 3.7 panics if it finds such a request after the last snapshot. A new cluster
    /// passes through the minimum version without writing any, so that version does not count.
    #[must_use]
    pub fn is_left(from: Option<Version>, to: Version) -> bool {
        from > Some(proto::version::MIN_CLUSTER)
            && Self::is_supported(from)
            && !Self::is_supported(Some(to))
    }

    /// Locks the store. Applying a v2 request or taking a snapshot waits meanwhile.
    pub fn lock(&self) -> MutexGuard<'_, Store> {
        locked(&self.0)
    }

    /// Applies a request at the wall-clock time `now`, which affects only the TTLs in events.
    ///
    /// # Errors
    /// If the request is rejected.
    pub fn request(
        &self,
        request: &Request,
        cluster: &Cluster,
        now: i64,
    ) -> Result<Option<Event>, Error> {
        if !Self::is_supported(cluster.version()) {
            let cause = "the v2 API needs cluster version 3.5";
            return Err(Error::new(Code::RaftInternal, cause, 0));
        }
        self.lock().apply(request, now)
    }

    /// Records a membership change that `cluster` already includes.
    pub fn members_changed(&self, change: &Change, cluster: &Cluster) {
        match (change, cluster.member(change.id()).map(stored)) {
            (Change::Add(_), Some(member)) => self.lock().add_member(&member),
            (_, Some(member)) => self.lock().update_member(&member),
            (_, None) => self.lock().remove_member(change.id()),
        }
    }

    /// Records the attributes that a member has in `cluster`, if it exists.
    pub fn attributes_changed(&self, id: MemberId, cluster: &Cluster) {
        if let Some(member) = cluster.member(id) {
            self.lock().set_attributes(&stored(member));
        }
    }

    /// Records the version of `cluster`, which was `from` before.
    pub fn version_changed(&self, from: Option<Version>, cluster: &Cluster) {
        let mut store = self.lock();
        // Above 3.5, members may hold different stores without data. All of them generate the same
        // one here, so that they agree on its indexes after a downgrade.
        if !Self::is_supported(from) && !store.has_data() {
            store.replace(Store::of_membership(&membership(cluster)));
        } else if let Some(version) = cluster.version() {
            store.set_version(&version.to_string());
        }
    }

    /// The data of a raft snapshot. Its membership is exactly that of `cluster`.
    #[must_use]
    pub fn snapshot_data(&self, cluster: &Cluster) -> Bytes {
        let mut store = self.lock();
        let membership = membership(cluster);
        if !Self::is_supported(cluster.version()) && !store.has_data() {
            return Store::of_membership(&membership).save().into();
        }

        store.align(&membership);
        store.save().into()
    }

    /// Takes over the contents of a received snapshot's store.
    pub(crate) fn install(&self, received: &Self) {
        let received = std::mem::take(&mut *received.lock());
        let mut store = self.lock();
        if store.has_data() && !received.has_data() {
            tracing::warn!(
                "the leader's snapshot has no v2 data, and replaces this member's v2 data; \
                 unless clients deleted that data, the leader runs a release without the v2 store"
            );
        }
        store.replace(received);
    }
}

fn membership(cluster: &Cluster) -> Membership {
    Membership {
        members: cluster.members().map(stored).collect(),
        removed: cluster.contents().removed.iter().copied().collect(),
        version: cluster.version().map(|version| version.to_string()),
    }
}

fn stored(member: &Member) -> v2store::Member {
    v2store::Member {
        id: member.id,
        peer_urls: member.peer_urls.clone(),
        is_learner: member.is_learner,
        name: member.attributes.name.clone(),
        client_urls: member.attributes.client_urls.clone(),
    }
}
