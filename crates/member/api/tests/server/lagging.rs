//! Calls in flight while users and roles change, on a member whose apply is lagging. The test steps
//! the member manually.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use api::Server;
use apply::Quota;
use data_dir::Paths;
use env::{RealClock, RealDisk};
use node::Env;
use node::stepped::{SteppedNode, Worker};
use peer_api::Alone;
use proto::authpb::{Permission, permission::Type};
use proto::error::Status;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use service::{Caller, Outage, Service};
use tokio::task::JoinHandle;

use crate::fixture::{chunks, options, range, settings};
use crate::stepping::{propose, run_to_completion, step};

/// The requests that give `ann` access to the key `a`, attach it to lease 7, and enable
/// authentication.
fn setup_requests() -> Vec<InternalRaftRequest> {
    let entry = InternalRaftRequest::default;
    let mut all = Vec::new();
    for (name, role) in [("root", "root"), ("ann", "a")].map(|(a, b)| (a.to_owned(), b.to_owned()))
    {
        let user = pb::AuthUserAddRequest {
            name: name.clone(),
            hashed_password: "hash".to_owned(),
            ..Default::default()
        };
        let role_add = pb::AuthRoleAddRequest { name: role.clone() };
        let grant = pb::AuthUserGrantRoleRequest { user: name, role };
        all.push(InternalRaftRequest { auth_user_add: Some(user), ..entry() });
        all.push(InternalRaftRequest { auth_role_add: Some(role_add), ..entry() });
        all.push(InternalRaftRequest { auth_user_grant_role: Some(grant), ..entry() });
    }
    let perm =
        Permission { perm_type: Type::Readwrite.into(), key: "a".into(), range_end: "".into() };
    let grant = pb::AuthRoleGrantPermissionRequest { name: "a".to_owned(), perm: Some(perm) };
    all.push(InternalRaftRequest { auth_role_grant_permission: Some(grant), ..entry() });
    let grant = pb::LeaseGrantRequest { ttl: 60, id: 7 };
    all.push(InternalRaftRequest { lease_grant: Some(grant), ..entry() });
    let put = pb::PutRequest { key: "a".into(), lease: 7, ..Default::default() };
    all.push(InternalRaftRequest { put: Some(put), ..entry() });
    all.push(InternalRaftRequest { auth_enable: Some(pb::AuthEnableRequest {}), ..entry() });
    all
}

/// Logs `ann` in.
async fn login(member: &mut SteppedNode) -> Caller {
    let before = member.node().view().index;
    let login = pb::InternalAuthenticateRequest {
        name: "ann".to_owned(),
        simple_token: "letters".to_owned(),
        ..Default::default()
    };
    let login = propose(
        member,
        InternalRaftRequest { authenticate: Some(login), ..InternalRaftRequest::default() },
    );
    run_to_completion(member, login).await.unwrap();
    Caller { token: Some(format!("letters.{before}")), ..Caller::default() }
}

/// Starts calls on behalf of the caller that must wait until all committed entries are applied.
fn start_calls(server: &Server, caller: &Caller) -> Vec<JoinHandle<Result<(), Status>>> {
    let with = || (server.clone(), caller.clone());
    let (one, ranging) = with();
    let (two, streaming) = with();
    let (three, reading) = with();
    let (four, renewing) = with();
    let read = pb::RequestOp { request: Some(Request::RequestRange(range("a", ""))) };
    let txn = pb::TxnRequest { success: vec![read], ..Default::default() };
    let keep = pb::LeaseKeepAliveRequest { id: 7 };
    vec![
        tokio::spawn(async move { one.range(&ranging, range("a", "")).await.map(drop) }),
        tokio::spawn(async move {
            chunks(two.range_stream(&streaming, range("a", "")).await?).await.map(drop)
        }),
        tokio::spawn(async move { three.txn(&reading, txn).await.map(drop) }),
        tokio::spawn(async move { four.lease_keep_alive(&renewing, keep).await.map(drop) }),
    ]
}

/// Returns a member that has taken no step yet, and its data directory.
async fn open(name: &str) -> (Box<SteppedNode>, PathBuf) {
    let data_dir = std::env::temp_dir().join(format!("oxetcd-api-{}-{name}", std::process::id()));
    let _ = std::fs::remove_dir_all(&data_dir);
    let world = Env::new(Arc::new(RealDisk), Arc::new(RealClock::new()), Arc::new(Alone));
    let options = options(Paths::new(Path::new(&data_dir), None), Quota::Bytes(2 << 30));
    let registry = telemetry::Registry::new();
    let member = Box::pin(SteppedNode::start(&world, &registry, &options)).await.unwrap();
    (Box::new(member), data_dir)
}

/// Returns a member with [`setup_requests`], its API, `ann`'s credentials and the data directory.
async fn start(name: &str) -> (Box<SteppedNode>, Server, Caller, PathBuf) {
    let (mut member, data_dir) = open(name).await;
    let server = Server::new(member.node(), settings());
    for request in setup_requests() {
        let proposed = propose(&member, request);
        run_to_completion(&mut member, proposed).await.unwrap();
    }
    let ann = login(&mut member).await;
    (member, server, ann, data_dir)
}

#[tokio::test]
async fn watch_ends_if_its_user_is_deleted_and_added_in_one_batch() {
    let (mut member, server, ann, data_dir) = start("one-batch").await;
    let watching = tokio::spawn(async move {
        let (requests, mut replies) = server.watch(&ann).await.unwrap();
        let create = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
        let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
        requests.send(pb::WatchRequest { request_union }).await;
        assert!(!replies.next().await.unwrap().unwrap().canceled);
        replies
    });
    let mut replies = run_to_completion(&mut member, watching).await;

    let entry = InternalRaftRequest::default;
    let delete = pb::AuthUserDeleteRequest { name: "ann".to_owned() };
    let add = setup_requests().into_iter().rfind(|it| it.auth_user_add.is_some()).unwrap();
    let put = pb::PutRequest { key: "a".into(), ..Default::default() };
    let grant = pb::AuthUserGrantRoleRequest { user: "ann".to_owned(), role: "a".to_owned() };
    let last = member.node().raft().committed.get() + 4;
    propose(&member, InternalRaftRequest { auth_user_delete: Some(delete), ..entry() });
    propose(&member, add);
    propose(&member, InternalRaftRequest { put: Some(put), ..entry() });
    propose(&member, InternalRaftRequest { auth_user_grant_role: Some(grant), ..entry() });
    while member.node().raft().committed.get() < last {
        step(&mut member, &[Worker::Raft, Worker::Log]).await;
    }
    let next = tokio::spawn(async move { replies.next().await.unwrap().unwrap() });
    let next = run_to_completion(&mut member, next).await;
    assert!(next.canceled && next.events.is_empty(), "{next:?}");
    member.kill();
    let _ = std::fs::remove_dir_all(&data_dir);
}

#[tokio::test]
async fn role_change_does_not_fail_calls_waiting_for_apply() {
    let (mut member, server, ann, data_dir) = start("lagging").await;
    let role = pb::AuthRoleAddRequest { name: "new".to_owned() };
    let before = member.node().raft().committed;
    let change = propose(
        &member,
        InternalRaftRequest { auth_role_add: Some(role), ..InternalRaftRequest::default() },
    );
    while member.node().raft().committed == before {
        step(&mut member, &[Worker::Raft, Worker::Log]).await;
    }
    let calls = start_calls(&server, &ann);
    for _ in 0..20 {
        step(&mut member, &[Worker::Raft, Worker::Log]).await;
    }
    assert!(calls.iter().all(|call| !call.is_finished()), "a call did not wait for the apply");
    for (number, call) in calls.into_iter().enumerate() {
        assert_eq!(run_to_completion(&mut member, call).await, Ok(()), "call {number}");
    }
    run_to_completion(&mut member, change).await.unwrap();
    member.kill();
    let _ = std::fs::remove_dir_all(&data_dir);
}

#[tokio::test]
async fn write_that_follows_its_grant_succeeds_while_apply_lags() {
    let (mut member, server, ann, data_dir) = start("grant").await;
    let perm = Permission { perm_type: Type::Write.into(), key: "b".into(), range_end: "".into() };
    let grant = pb::AuthRoleGrantPermissionRequest { name: "a".to_owned(), perm: Some(perm) };
    let grant =
        InternalRaftRequest { auth_role_grant_permission: Some(grant), ..Default::default() };
    let before = member.node().raft().committed;
    propose(&member, grant);
    while member.node().raft().committed == before {
        step(&mut member, &[Worker::Raft, Worker::Log]).await;
    }

    let writing = tokio::spawn(async move {
        let put = pb::PutRequest { key: "b".into(), ..Default::default() };
        let delete = pb::DeleteRangeRequest { key: "b".into(), ..Default::default() };
        tokio::try_join!(server.put(&ann, put), server.delete_range(&ann, delete)).map(drop)
    });
    for _ in 0..20 {
        step(&mut member, &[Worker::Raft, Worker::Log]).await;
    }
    assert!(!writing.is_finished(), "a write was denied on an old view");
    assert_eq!(run_to_completion(&mut member, writing).await, Ok(()));
    member.kill();
    let _ = std::fs::remove_dir_all(&data_dir);
}

#[tokio::test]
async fn starting_member_authorizes_no_caller_before_it_has_recovered_its_auth_state() {
    let (mut member, data_dir) = open("auth-recovery").await;
    let server = Server::new(member.node(), settings());
    member.node().outages().set(Outage::NotReady, true);
    let caller = Caller::default();

    assert!(!member.node().has_recovered_auth());
    assert_eq!(server.members_to_inspect(&caller).await, Err(Outage::NotReady.into()));
    assert_eq!(server.key_record(&caller, "k".into(), 0).await, Err(Outage::NotReady.into()));

    while !member.node().has_recovered_auth() {
        step(&mut member, &Worker::ALL).await;
    }
    assert!(server.members_to_inspect(&caller).await.is_ok());
    // The member may have missed a later change of auth.
    assert_eq!(server.key_record(&caller, "k".into(), 0).await, Err(Outage::NotReady.into()));
    member.kill();
    let _ = std::fs::remove_dir_all(&data_dir);
}
