//! A stepped member with auth and quotas, whose users `a` and `b` own `/t/a/` and `/t/b/`.

use std::path::PathBuf;
use std::sync::Arc;

use api::{Quotas, Server};
use data_dir::Paths;
use env::{RealClock, RealDisk};
use flow::quota::{Limits, Quota};
use mvcc::UsageScan;
use node::Env;
use node::stepped::{SteppedNode, Worker};
use peer_api::Alone;
use proto::authpb::{Permission, permission::Type};
use proto::error::{Code, Status};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{self as pb, InternalRaftRequest, RequestOp};
use service::{Caller, Service};
use tokio::task::JoinHandle;
use types::{KeyRange, prefix_end};

use crate::fixture::{options, settings};
use crate::stepping::{propose, run_to_completion, step};

/// `--quota-backend-bytes`.
const DATABASE_BYTES: u64 = 16 << 20;

pub type Pending = JoinHandle<Result<(), Status>>;

pub struct Tenants {
    pub member: Box<SteppedNode>,
    pub server: Server,
    quotas: Arc<Quotas>,
    data_dir: PathBuf,
}

impl Tenants {
    /// Each tenant has the limits `own`, and all together have `shared`.
    pub async fn start(name: &str, own: Limits, shared: Limits) -> Self {
        let data_dir =
            std::env::temp_dir().join(format!("oxetcd-api-{}-{name}", std::process::id()));
        let _ = std::fs::remove_dir_all(&data_dir);
        let world = Env::new(Arc::new(RealDisk), Arc::new(RealClock::new()), Arc::new(Alone));
        let options = options(Paths::new(&data_dir, None), apply::Quota::Bytes(DATABASE_BYTES));
        let registry = telemetry::Registry::new();
        let member = Box::pin(SteppedNode::start(&world, &registry, &options)).await.unwrap();

        let file = vec![
            Quota { prefix: "/t/*/".to_owned(), limits: own },
            Quota { prefix: "/t/".to_owned(), limits: shared },
        ];
        let quotas = Quotas::new(&member.node(), "quotas.yaml", file, &registry);
        tokio::spawn(Arc::clone(&quotas).count());
        let server = Server::new(member.node(), settings()).with_quotas(Some(Arc::clone(&quotas)));

        let mut tenants = Self { member: Box::new(member), server, quotas, data_dir };
        for request in setup_requests() {
            tenants.as_root(request).await;
        }
        // The member's own proposals would change the raft index under a test.
        while tenants.member.node().view().cluster.version().is_none() {
            step(&mut tenants.member, &Worker::ALL).await;
        }
        tenants
    }

    pub async fn as_root(&mut self, request: InternalRaftRequest) {
        let proposed = propose(&self.member, request);
        self.finish(proposed).await.unwrap();
    }

    /// Starts a write. An empty `user` is anonymous.
    pub fn send(&self, user: &str, op: RequestOp) -> Pending {
        let server = self.server.clone();
        let caller = caller(user);
        tokio::spawn(async move {
            match op.request.unwrap() {
                Request::RequestPut(put) => server.put(&caller, put).await.map(drop),
                Request::RequestTxn(txn) => server.txn(&caller, txn).await.map(drop),
                Request::RequestRange(range) => server.range(&caller, range).await.map(drop),
                Request::RequestDeleteRange(delete) => {
                    server.delete_range(&caller, delete).await.map(drop)
                }
            }
        })
    }

    pub async fn finish<T>(&mut self, task: JoinHandle<T>) -> T {
        run_to_completion(&mut self.member, task).await
    }

    pub async fn call(&mut self, user: &str, op: RequestOp) -> Result<(), Status> {
        let pending = self.send(user, op);
        self.finish(pending).await
    }

    /// Starts a write, and returns when it is committed but not applied.
    pub async fn commit(&mut self, user: &str, op: RequestOp) -> Pending {
        let before = self.raft_index();
        let pending = self.send(user, op);
        while self.raft_index() == before {
            assert!(!pending.is_finished(), "not proposed: {:?}", pending.await);
            step(&mut self.member, &[Worker::Raft, Worker::Log]).await;
        }
        pending
    }

    /// Lets the started writes proceed, without applying any.
    pub async fn run_without_apply(&mut self) {
        self.run_workers(&[Worker::Raft, Worker::Log]).await;
    }

    /// Lets the started writes proceed as far as they can with these workers.
    pub async fn run_workers(&mut self, workers: &[Worker]) {
        for _ in 0..50 {
            step(&mut self.member, workers).await;
        }
    }

    pub fn raft_index(&self) -> u64 {
        self.member.node().raft().committed.get()
    }

    pub fn has_alarm(&self) -> bool {
        self.member.node().view().alarms.is_active(pb::AlarmType::Nospace)
    }

    /// The stored bytes of a prefix, with its history.
    pub fn bytes(&self, prefix: &'static str) -> u64 {
        let view = self.member.node().view();
        let mut scan = UsageScan::new(prefix.into(), 0, 0);
        while scan.step(&view.read).unwrap() {}
        let (total, _) = scan.finish();
        total.live_bytes + total.history_bytes
    }

    pub fn keys(&self, prefix: &'static str) -> u64 {
        let range = KeyRange::parse(prefix.into(), prefix_end(prefix.as_bytes()));
        self.member.node().view().read.live_keys_in(&range).unsigned_abs()
    }

    /// Removes all history, and waits until the member has counted the prefixes again.
    pub async fn compact(&mut self) {
        let server = self.server.clone();
        let revision = self.member.node().view().read.revision();
        let request = pb::CompactionRequest { revision, physical: true };
        let compacting =
            tokio::spawn(async move { server.compact(&caller("root"), request).await });
        self.finish(compacting).await.unwrap();

        for prefix in ["/t/", "/t/a/", "/t/b/"] {
            let stored = self.bytes(prefix);
            let is_counted = async || self.quotas.counted_bytes(prefix.as_bytes()) == stored;
            harness::poll::until_async("the count after a compaction", is_counted).await;
        }
    }

    /// Moves all records into a new file, of which neither the member nor the OS caches a leaf.
    pub async fn evict(&mut self) {
        let server = self.server.clone();
        let request = pb::DefragmentRequest {};
        let copying =
            tokio::spawn(async move { server.defragment(&caller("root"), request).await });
        self.finish(copying).await.unwrap();

        let path = Paths::new(&self.data_dir, None).database();
        let file = env::Disk::open(&RealDisk, &path, env::OpenMode::Read).unwrap();
        file.forget_cached(0, file.len().unwrap());
    }
}

impl Drop for Tenants {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.data_dir);
    }
}

/// A client with a certificate for `user`, or an anonymous one if that is empty.
pub fn caller(user: &str) -> Caller {
    Caller { common_name: (!user.is_empty()).then(|| user.into()), ..Caller::default() }
}

fn setup_requests() -> Vec<InternalRaftRequest> {
    let entry = InternalRaftRequest::default;
    let mut all = Vec::new();
    for name in ["root", "a", "b"].map(str::to_owned) {
        let user = pb::AuthUserAddRequest {
            name: name.clone(),
            hashed_password: "hash".to_owned(),
            ..Default::default()
        };
        all.push(InternalRaftRequest { auth_user_add: Some(user), ..entry() });

        let role = pb::AuthRoleAddRequest { name: name.clone() };
        all.push(InternalRaftRequest { auth_role_add: Some(role), ..entry() });

        let grant = pb::AuthUserGrantRoleRequest { user: name.clone(), role: name.clone() };
        all.push(InternalRaftRequest { auth_user_grant_role: Some(grant), ..entry() });

        let prefix = format!("/t/{name}/");
        let range_end = prefix_end(prefix.as_bytes());
        let perm = Permission { perm_type: Type::Readwrite.into(), key: prefix.into(), range_end };
        let grant = pb::AuthRoleGrantPermissionRequest { name, perm: Some(perm) };
        all.push(InternalRaftRequest { auth_role_grant_permission: Some(grant), ..entry() });
    }
    all.push(InternalRaftRequest { auth_enable: Some(pb::AuthEnableRequest {}), ..entry() });
    all
}

pub fn bytes_limit(bytes: u64) -> Limits {
    Limits { bytes: Some(bytes), ..Limits::default() }
}

pub fn put_with(key: &str, options: pb::PutRequest) -> RequestOp {
    let put = pb::PutRequest { key: key.to_owned().into(), ..options };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

pub fn put(key: &str, value_bytes: usize) -> RequestOp {
    put_with(key, pb::PutRequest { value: vec![b'v'; value_bytes].into(), ..Default::default() })
}

/// A put with `ignore_value`.
pub fn touch(key: &str) -> RequestOp {
    put_with(key, pb::PutRequest { ignore_value: true, ..Default::default() })
}

pub fn delete_prefix(prefix: &str) -> RequestOp {
    let range_end = prefix_end(prefix.as_bytes());
    let delete =
        pb::DeleteRangeRequest { key: prefix.to_owned().into(), range_end, prev_kv: false };
    RequestOp { request: Some(Request::RequestDeleteRange(delete)) }
}

/// A transaction without compares, so that `success` runs.
pub fn txn(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
    let txn = pb::TxnRequest { compare: Vec::new(), success, failure };
    RequestOp { request: Some(Request::RequestTxn(txn)) }
}

/// Nested transactions that put 40 to the power of `depth` keys without values.
pub fn many_puts(prefix: &str, depth: u32) -> RequestOp {
    if depth == 0 {
        return put(prefix, 0);
    }
    let children = ('0'..).take(40).map(|name| many_puts(&format!("{prefix}{name}"), depth - 1));
    txn(children.collect(), Vec::new())
}

/// Whether a prefix quota has refused the request.
pub fn is_over_quota<T>(result: &Result<T, Status>) -> bool {
    result.as_ref().is_err_and(|error| {
        error.code == Code::ResourceExhausted && error.message.contains("quota exceeded")
    })
}
