//! A stepped member whose users can lose their rights: `ann` may use the prefix `k`, and `admin` has
//! the root role.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ::auth::password::{self, Cost};
use api::Server;
use data_dir::Paths;
use env::{Clock, Monotonic, RealClock, RealDisk, RealRng, WallTime};
use futures_util::future::LocalBoxFuture;
use harness::Folder;
use harness::pki::{self, KeyType};
use harness::poll::DEADLINE;
use node::stepped::{SteppedNode, Worker};
use node::{Env, Node};
use peer_api::Alone;
use proto::authpb::{Permission, permission::Type};
use proto::error::Status;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use service::{Caller, Service};
use tokio::task::yield_now;

use super::table::{Credential, Loss};
use crate::calls::{self, LEASE};
use crate::fixture::{anonymous, options, settings};
use crate::stepping::{propose, step_now};
use crate::tenants::caller;

/// The users that suffer each loss, with their roles.
const USERS: [(&str, &str); 2] = [("ann", "k"), ("admin", "root")];
const PASSWORD: &str = "old";
/// Longer than the default lifetime of both kinds of token.
const EXPIRY: Duration = Duration::from_secs(301);

macro_rules! entry {
    ($field:ident: $request:expr) => {
        InternalRaftRequest { $field: Some($request), ..Default::default() }
    };
}

#[derive(Default)]
struct SkippingClock {
    real: RealClock,
    skipped_nanos: AtomicU64,
}

impl Clock for SkippingClock {
    fn now(&self) -> Monotonic {
        Monotonic(self.real.now().0 + self.skipped_nanos.load(Ordering::SeqCst))
    }

    fn wall(&self) -> WallTime {
        WallTime(self.real.wall().0 + self.skipped_nanos.load(Ordering::SeqCst))
    }
}

pub struct Member {
    pub server: Server,
    pub node: Node,
    /// The workers that [`Member::run`] steps.
    pub workers: Cell<&'static [Worker]>,
    stepped: RefCell<SteppedNode>,
    credential: Credential,
    clock: Arc<SkippingClock>,
    registry: telemetry::Registry,
    folder: Folder,
}

impl Member {
    pub async fn start(credential: Credential) -> Box<Self> {
        let folder = Folder::new("lost-rights").unwrap();
        let paths = Paths::new(&folder.path().join("data"), None);
        let mut options = options(paths, apply::Quota::Bytes(16 << 20));
        options.segment_bytes = 64 << 10;
        if credential == Credential::Jwt {
            write_new_keys(&folder);
            let path = folder.path().display();
            options.auth_token =
                format!("jwt,sign-method=ES256,priv-key={path}/private,trusted-keys={path}/public");
        }

        let clock = Arc::new(SkippingClock::default());
        let world = Env::new(Arc::new(RealDisk), clock.clone(), Arc::new(Alone));
        let registry = telemetry::Registry::new();
        let stepped = Box::pin(SteppedNode::start(&world, &registry, &options)).await.unwrap();
        Box::new(Self {
            server: Server::new(stepped.node(), settings()),
            node: stepped.node(),
            workers: Cell::new(&Worker::ALL),
            stepped: RefCell::new(stepped),
            credential,
            clock,
            registry,
            folder,
        })
    }

    /// Turns auth on, and steps the member until `test` has finished.
    pub async fn run(&self, test: LocalBoxFuture<'_, ()>) {
        let stepping = async {
            loop {
                step_now(&mut self.stepped.borrow_mut(), self.workers.get());
                yield_now().await;
            }
        };
        let testing = async {
            // The member's own proposals would change the raft index under a test.
            while self.node.view().cluster.version().is_none() {
                yield_now().await;
            }
            self.propose(initial_entries()).await;
            test.await;
        };
        tokio::select! {
            biased;
            () = testing => {}
            _ = tokio::time::timeout(DEADLINE, stepping) => panic!("the test has not finished"),
        }
    }

    /// Replaces all roles, and all users but root, with those from before a loss.
    pub async fn reset_users(&self) {
        let auth = self.node.view().auth.clone();
        let mut entries: Vec<_> = auth.role_list().iter().map(|role| delete_role(role)).collect();
        entries.extend([add_role("k"), grant(Type::Readwrite)]);
        for (user, role) in USERS {
            if auth.user_get(user).is_ok() {
                entries.push(delete_user(user));
            }
            entries.extend([add_user(user, PASSWORD), grant_role(user, role)]);
        }
        self.propose(entries).await;
    }

    /// Counts each chunk of a range stream, after its permission check.
    pub fn ranges_read(&self) -> u64 {
        let metrics = self.registry.render();
        let count = metrics.lines().find_map(|line| line.strip_prefix("etcd_mvcc_range_total "));
        count.unwrap().parse().unwrap()
    }

    pub fn kill(self) {
        self.stepped.into_inner().kill();
    }

    pub async fn login(&self, user: &str) -> Result<Caller, Status> {
        let request = pb::AuthenticateRequest { name: user.into(), password: PASSWORD.into() };
        let token = self.server.authenticate(&anonymous(), request).await?.token;
        Ok(Caller { token: Some(token), ..anonymous() })
    }

    pub async fn credential_of(&self, user: &str) -> Caller {
        match self.credential {
            Credential::SimpleToken | Credential::Jwt => self.login(user).await.unwrap(),
            Credential::Certificate => caller(user),
        }
    }

    /// Begins the loss at once. The future waits until it is applied.
    pub fn lose(&self, loss: Loss) -> LocalBoxFuture<'static, ()> {
        let for_users = |entries: fn(&str, &str) -> Vec<InternalRaftRequest>| {
            USERS.iter().flat_map(|(user, role)| entries(user, role)).collect()
        };
        self.propose(match loss {
            Loss::AddUnrelatedRole => vec![add_role("unrelated")],
            Loss::RevokePermission => {
                let request = pb::AuthRoleRevokePermissionRequest {
                    role: "k".into(),
                    key: "k".into(),
                    range_end: "l".into(),
                };
                vec![entry!(auth_role_revoke_permission: request)]
            }
            Loss::MakeReadOnly => vec![grant(Type::Read)],
            Loss::MakeWriteOnly => vec![grant(Type::Write)],
            Loss::RevokeRole => for_users(|user, role| {
                let request =
                    pb::AuthUserRevokeRoleRequest { name: user.into(), role: role.into() };
                vec![entry!(auth_user_revoke_role: request)]
            }),
            Loss::DeleteRole => {
                vec![delete_role("k")]
            }
            Loss::ReplaceRole => {
                vec![delete_role("k"), add_role("k"), grant(Type::Readwrite)]
            }
            Loss::ChangePassword => for_users(|user, _| vec![set_password(user, hash("new"))]),
            Loss::RemovePassword => for_users(|user, _| vec![set_password(user, String::new())]),
            Loss::DeleteUser => for_users(|user, _| vec![delete_user(user)]),
            Loss::ReplaceUser => for_users(|user, role| {
                vec![delete_user(user), add_user(user, "new"), grant_role(user, role)]
            }),
            Loss::DisableAndEnableAuth => vec![
                entry!(auth_disable: pb::AuthDisableRequest {}),
                entry!(auth_enable: pb::AuthEnableRequest {}),
            ],
            Loss::ExpireToken => {
                self.clock.skipped_nanos.store(EXPIRY.as_nanos() as u64, Ordering::SeqCst);
                Vec::new()
            }
            Loss::RetireSigningKey => {
                write_new_keys(&self.folder);
                self.node.tokens().reload_keys();
                Vec::new()
            }
        })
    }

    fn propose(&self, entries: Vec<InternalRaftRequest>) -> LocalBoxFuture<'static, ()> {
        let stepped = self.stepped.borrow();
        let proposals: Vec<_> = entries.into_iter().map(|entry| propose(&stepped, entry)).collect();
        Box::pin(async {
            for proposal in proposals {
                proposal.await.unwrap().unwrap();
            }
        })
    }
}

fn write_new_keys(folder: &Folder) {
    let key = pki::generate(KeyType::P256).unwrap();
    pki::replace(&folder.path().join("private"), key.serialize_pem()).unwrap();
    pki::replace(&folder.path().join("public"), key.public_key_pem()).unwrap();
}

fn initial_entries() -> Vec<InternalRaftRequest> {
    let mut entries = vec![add_user("root", PASSWORD), grant_role("root", "root")];
    entries.push(entry!(lease_grant: pb::LeaseGrantRequest { ttl: 3600, id: LEASE }));
    entries.push(entry!(put: calls::put()));
    // More than a range stream reads ahead.
    for number in 0..16 {
        let put = pb::PutRequest { key: format!("k{number}").into(), ..Default::default() };
        entries.push(entry!(put: put));
    }
    entries.push(entry!(auth_enable: pb::AuthEnableRequest {}));
    entries
}

fn hash(password: &str) -> String {
    password::for_request(password, Cost::MIN, &mut RealRng).unwrap()
}

fn add_user(user: &str, password: &str) -> InternalRaftRequest {
    let hashed_password = hash(password);
    let request =
        pb::AuthUserAddRequest { name: user.into(), hashed_password, ..Default::default() };
    entry!(auth_user_add: request)
}

fn delete_user(user: &str) -> InternalRaftRequest {
    entry!(auth_user_delete: pb::AuthUserDeleteRequest { name: user.into() })
}

fn set_password(user: &str, hashed_password: String) -> InternalRaftRequest {
    let name = user.to_owned();
    let request = pb::AuthUserChangePasswordRequest { name, hashed_password, ..Default::default() };
    entry!(auth_user_change_password: request)
}

fn add_role(role: &str) -> InternalRaftRequest {
    entry!(auth_role_add: pb::AuthRoleAddRequest { name: role.into() })
}

fn delete_role(role: &str) -> InternalRaftRequest {
    entry!(auth_role_delete: pb::AuthRoleDeleteRequest { role: role.into() })
}

fn grant_role(user: &str, role: &str) -> InternalRaftRequest {
    let request = pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
    entry!(auth_user_grant_role: request)
}

/// Sets the permission of the role `k`.
fn grant(kind: Type) -> InternalRaftRequest {
    let perm = Permission { perm_type: kind.into(), key: "k".into(), range_end: "l".into() };
    let request = pb::AuthRoleGrantPermissionRequest { name: "k".into(), perm: Some(perm) };
    entry!(auth_role_grant_permission: request)
}
