//! An applier on a simulated disk, and its whole state as a comparable value.

use std::sync::Arc;

use auth::Identity;
use backend::{Bucket, Committer, Position};
use bytes::Bytes;
use membership::{Change, Cluster};
use proto::authpb::permission::Type;
use proto::etcdserverpb::RequestHeader;
use proto::raftpb::{ConfState, Entry};
use simenv::SimDisk;
use types::MemberId;

use super::requests::*;
use crate::{Alarms, Applied, Applier, Digests, Parts, Quota, Settings, Waiter};

pub const SETTINGS: Settings = Settings {
    member: MemberId(1),
    quota: Quota::Unlimited,
    persist_checkpoints: false,
    learners_max: 1,
};
pub const OVER_QUOTA: Settings = Settings { quota: Quota::Bytes(1), ..SETTINGS };
pub const BATCH_OPERATIONS: usize = 100;

pub struct Replica {
    pub applier: Applier,
    pub committer: Committer,
    pub disk: SimDisk,
    pub waiter: Waiter,
    /// The entries that were applied since the start.
    pub log: Vec<Entry>,
}

/// The replicated state in the database and in memory, without the applied position.
#[derive(PartialEq, Debug)]
pub struct State {
    rows: Vec<(Bytes, Bytes)>,
    history_hash: u32,
    compact_revision: i64,
    leases: String,
    cluster: Cluster,
    conf_state: ConfState,
    alarms: Alarms,
    digests: Digests,
}

impl Replica {
    pub fn empty(settings: Settings) -> Self {
        let disk = SimDisk::new();
        disk.put_dir("/data".as_ref());
        Self::open(disk, settings)
    }

    /// Loads the state as a starting member does.
    pub fn open(disk: SimDisk, settings: Settings) -> Self {
        let mut options = backend::Options::new("/data/db");
        options.batch_operations = BATCH_OPERATIONS;
        let (mut backend, committer) = backend::open(Arc::new(disk.clone()), options).unwrap();

        let Position { term, conf_state, .. } = backend.last_committed().position().clone();
        let restored = mvcc::Store::restore(backend.last_committed()).unwrap();
        let mut leases = lease::Leases::open(&backend, 2).unwrap();
        for (key, id) in &restored.leases {
            leases.attach(*id, key).unwrap();
        }
        let auth = auth::Store::open(&mut backend).unwrap();
        let members = membership::Store::open(&backend).unwrap();

        let parts =
            Parts { backend, store: restored.store, leases, auth, members, term, conf_state };
        let applier = Applier::new(parts, settings).unwrap();
        Self { applier, committer, disk, waiter: Waiter::Present, log: Vec::new() }
    }

    /// A cluster with auth. `alice` may read `r/`, write `w/`, and do both in `rw/`. `guest` has no
    /// role. Lease 1 holds `rw/key`, and lease 2 holds `r/key` and `w/key`.
    pub fn populated() -> Self {
        let mut replica = Self::empty(SETTINGS);
        replica.apply(conf_change(&Change::Add(voter(1))));
        replica.run(&[
            set_version("3.6.0"),
            request!(lease_grant { id: 1, ttl: 60 }),
            request!(lease_grant { id: 2, ttl: 60 }),
            request!(put { key: "rw/key", lease: 1 }),
            request!(put { key: "r/key", lease: 2 }),
            request!(put { key: "w/key", lease: 2 }),
            request!(auth_role_add { name: "app" }),
            grant("app", Type::Read, "r"),
            grant("app", Type::Write, "w"),
            grant("app", Type::Readwrite, "rw"),
            add_user("root"),
            add_user("alice"),
            add_user("guest"),
            request!(auth_user_grant_role { user: "root", role: "root" }),
            request!(auth_user_grant_role { user: "alice", role: "app" }),
            request!(auth_enable {}),
        ]);
        replica
    }

    /// Applies the entry at the next index. The term changes every few entries.
    pub fn apply(&mut self, entry: Entry) -> Applied {
        let index = self.applier.index().get() + 1;
        let entry = Entry { index, term: index / 4 + 1, ..entry };
        let applied = self.applier.apply(&entry, |_| self.waiter).unwrap();

        let view = self.applier.view();
        assert_eq!(applied.index.get(), index);
        assert_eq!(applied.revision, view.read.revision());
        assert_eq!(view.index.get(), index);
        assert_eq!(view.term.get(), entry.term);
        self.log.push(entry);
        applied
    }

    /// The user at the current auth revision.
    pub fn identity(&self, user: &str) -> Identity {
        Identity { user: user.into(), revision: self.applier.view().auth.revision() }
    }

    pub fn send_as(&mut self, identity: Identity, request: &Request) -> Applied {
        let header =
            RequestHeader { id: 7, username: identity.user, auth_revision: identity.revision };
        self.apply(normal(&Request { header: Some(header), ..request.clone() }))
    }

    /// Applies a request of `root`.
    pub fn send(&mut self, request: &Request) -> Applied {
        self.send_as(self.identity("root"), request)
    }

    /// Applies requests of `root` that must succeed.
    pub fn run(&mut self, requests: &[Request]) {
        for request in requests {
            assert_eq!(self.send(request).outcome.err(), None, "{request:?}");
        }
    }

    pub fn commit(&mut self) {
        self.committer.prepare(self.applier.freeze().unwrap()).unwrap();
        self.applier.committed(self.committer.finish().unwrap());
    }

    /// The replica that starts if this one is killed now.
    pub fn restarted(&self) -> Self {
        Self::open(self.disk.killed(self.disk.operations()), self.applier.settings)
    }

    /// The logged digests of the last entry, which must be those of the view.
    pub fn digests(&self) -> Digests {
        let view = self.applier.view();
        let digests = self.applier.digest_log().get(view.index).expect("the digests are logged");
        assert_eq!(digests.data, view.digest());
        assert_eq!(digests.data, view.recompute_digest());
        digests
    }

    pub fn state(&self) -> State {
        let Applier { backend, auth, .. } = &self.applier;
        let view = self.applier.view();
        auth.check_invariants(backend);
        assert_eq!(Alarms::load(backend).unwrap(), view.alarms);

        let mut rows = Vec::new();
        for bucket in Bucket::ALL {
            if !matches!(bucket, Bucket::Key | Bucket::Meta) {
                rows.append(&mut backend.rows(bucket).unwrap());
            }
        }
        let mut leases = String::new();
        for lease in view.leases.iter() {
            leases += &format!("{lease:?} {:?}", view.leases.keys(lease.id).collect::<Vec<_>>());
        }
        State {
            rows,
            history_hash: view.read.hash(0).unwrap().hash,
            compact_revision: view.read.compact_revision(),
            leases,
            cluster: view.cluster,
            conf_state: self.applier.conf_state().clone(),
            alarms: view.alarms,
            digests: self.digests(),
        }
    }
}
