//! Calls under way while users and roles change, at a member that is behind with applying. Its turns
//! are taken by the test.

use std::path::Path;
use std::sync::Arc;

use ::auth::Identity;
use api::{Caller, Server, Service};
use apply::Quota;
use env::{RealClock, RealDisk};
use node::Env;
use node::data_dir::Paths;
use node::peer_api::Alone;
use node::stepped::{SteppedNode, Worker};
use proto::authpb::{Permission, permission::Type};
use proto::error::Status;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use tokio::task::JoinHandle;

use crate::running::{chunks, options, range, settings};

/// Lets these parts work once, and then the tasks.
async fn work(member: &mut SteppedNode, parts: &[Worker]) {
    for part in parts {
        if member.due(*part).is_some_and(|due| due <= member.node().now()) {
            let written = member.step(*part);
            written.into_iter().for_each(|written| member.deliver(written));
        }
    }
    tokio::task::yield_now().await;
}

async fn done<T>(member: &mut SteppedNode, task: JoinHandle<T>) -> T {
    while !task.is_finished() {
        work(member, &Worker::ALL).await;
    }
    task.await.unwrap()
}

fn propose(
    member: &SteppedNode,
    request: InternalRaftRequest,
) -> JoinHandle<Result<node::ApplyResult, Status>> {
    let node = member.node();
    tokio::spawn(async move { node.propose(Identity::root(u64::MAX), request).await })
}

/// What gives `ann` the key `a`, which has the lease 7, and turns authentication on.
fn enabling() -> Vec<InternalRaftRequest> {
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
    done(member, login).await.unwrap();
    Caller { token: Some(format!("letters.{before}")), ..Caller::default() }
}

/// Begins calls that wait for what is committed, each in the caller's name.
fn begin(server: &Server, caller: &Caller) -> Vec<JoinHandle<Result<(), Status>>> {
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

#[tokio::test]
async fn a_change_of_roles_fails_no_call_that_waits_for_it() {
    let folder = std::env::temp_dir().join(format!("oxetcd-api-{}-behind", std::process::id()));
    let _ = std::fs::remove_dir_all(&folder);
    let world = Env::new(Arc::new(RealDisk), Arc::new(RealClock::new()), Arc::new(Alone));
    let options = options(Paths::new(Path::new(&folder), None), Quota::Bytes(2 << 30));
    let registry = telemetry::Registry::new();
    let mut member = Box::pin(SteppedNode::start(&world, &registry, &options)).await.unwrap();
    let server = Server::new(member.node(), settings());
    for request in enabling() {
        let proposed = propose(&member, request);
        done(&mut member, proposed).await.unwrap();
    }
    let ann = login(&mut member).await;

    let role = pb::AuthRoleAddRequest { name: "new".to_owned() };
    let before = member.node().raft().committed;
    let change = propose(
        &member,
        InternalRaftRequest { auth_role_add: Some(role), ..InternalRaftRequest::default() },
    );
    while member.node().raft().committed == before {
        work(&mut member, &[Worker::Raft, Worker::Log]).await;
    }
    let calls = begin(&server, &ann);
    for _ in 0..20 {
        work(&mut member, &[Worker::Raft, Worker::Log]).await;
    }
    assert!(calls.iter().all(|call| !call.is_finished()), "one did not wait");
    for (number, call) in calls.into_iter().enumerate() {
        assert_eq!(done(&mut member, call).await, Ok(()), "call {number}");
    }
    done(&mut member, change).await.unwrap();
    member.kill();
    let _ = std::fs::remove_dir_all(&folder);
}
