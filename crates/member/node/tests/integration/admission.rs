//! Connections that overload a member, beside one that does not.

use std::sync::{Arc, RwLock};

use auth::Identity;
use futures_util::FutureExt;
use node::stepped::Worker;
use node::{ApplyResult, Settings};
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::{AlarmRequest, InternalRaftRequest, PutRequest};
use service::{Caller, Remote};
use tokio::task::JoinHandle;

use crate::support::stepped::{COMMITTING, SteppedMember};

const LARGE_BYTES: usize = 1_000_000;
/// The large puts that are admitted before a backlog begins, and those of the backlog.
const WINDOW: u64 = 13;
const BACKLOG: u64 = 3;

type Proposed = JoinHandle<Result<ApplyResult, Status>>;

fn connect(member: &SteppedMember, address: &str) -> Caller {
    member.node().caller_at(&Remote::new(address))
}

fn propose(member: &SteppedMember, caller: &Caller, request: InternalRaftRequest) -> Proposed {
    let (node, caller) = (member.node(), caller.clone());
    tokio::spawn(async move { node.propose_for(&caller, Identity::default(), request).await })
}

fn put(member: &SteppedMember, caller: &Caller, bytes: usize) -> Proposed {
    let put = PutRequest { key: "k".into(), value: vec![7; bytes].into(), ..Default::default() };
    propose(member, caller, InternalRaftRequest { put: Some(put), ..Default::default() })
}

/// Starts more large puts than are admitted, and commits what raft gets without applying it.
async fn flood(member: &mut SteppedMember, caller: &Caller) -> Vec<Proposed> {
    let puts = (0..WINDOW + BACKLOG).map(|_| put(member, caller, LARGE_BYTES)).collect();
    for _ in 0..3 {
        member.work(&COMMITTING).await;
    }
    puts
}

fn committed(member: &SteppedMember) -> u64 {
    member.node().raft().committed.get()
}

#[tokio::test]
async fn other_connections_and_health_checks_pass_a_backlog() {
    let mut member = SteppedMember::start().await;
    let (heavy, light) = (connect(&member, "heavy"), connect(&member, "light"));
    let before = committed(&member);
    let backlog = flood(&mut member, &heavy).await;
    assert_eq!(committed(&member), before + WINDOW);
    let alarms = InternalRaftRequest { alarm: Some(AlarmRequest::default()), ..Default::default() };
    for passing in [put(&member, &light, 1), propose(&member, &heavy, alarms)] {
        assert!(member.done(passing).await.unwrap().index.get() <= before + WINDOW + 2);
    }
    for put in backlog {
        member.done(put).await.unwrap();
    }
    let held = member.node().activity().held_back();
    let held: Vec<_> = held.iter().map(|row| (&*row.client, row.delayed, row.refused)).collect();
    assert_eq!(held, [("heavy", BACKLOG, 0)]);
}

#[tokio::test]
async fn queued_proposals_time_out_like_those_in_raft() {
    let mut member = SteppedMember::start().await;
    let heavy = connect(&member, "heavy");
    let (start, puts) = (member.now(), flood(&mut member, &heavy).await);
    while !puts.iter().all(Proposed::is_finished) {
        member.work(&[]).await;
    }
    let timeout = Settings::default().request_timeout;
    assert!(member.now().since(start) < timeout + timeout / 10);
    for put in puts {
        assert_eq!(put.await.unwrap().unwrap_err(), EtcdError::Timeout.into());
    }
    let failed = format!("etcd_server_proposals_failed_total {}\n", WINDOW + BACKLOG);
    assert!(member.metrics().contains(&failed));
}

#[tokio::test]
async fn abandoned_proposals_fill_the_window_until_they_are_applied() {
    let mut member = SteppedMember::start().await;
    let (heavy, before) = (connect(&member, "heavy"), committed(&member));
    flood(&mut member, &heavy).await.iter().for_each(Proposed::abort);
    let mut next = flood(&mut member, &heavy).await;
    assert_eq!(committed(&member), before + WINDOW);
    member.work(&Worker::ALL).await;
    member.done(next.remove(0)).await.unwrap();
}

#[tokio::test]
#[expect(clippy::await_holding_lock, reason = "the lock keeps the hashes from finishing")]
async fn flood_of_logins_is_refused_while_another_connection_logs_in() {
    let member = SteppedMember::start().await;
    let (node, gate) = (member.node(), Arc::new(RwLock::new(())));
    let (heavy, light) = (connect(&member, "heavy"), connect(&member, "light"));
    let closed = gate.write().unwrap();
    let hash = |caller| {
        let gate = Arc::clone(&gate);
        Box::pin(node.passwords().run(caller, move || drop(gate.read())))
    };
    let mut flood: Vec<_> = (0..2 + 1024).map(|_| hash(&heavy)).collect();
    assert!(flood.iter_mut().all(|login| login.now_or_never().is_none()));
    assert_eq!(hash(&heavy).await, Err(EtcdError::TooManyRequests.into()));
    let mut login = hash(&light);
    assert!((&mut login).now_or_never().is_none());
    drop(closed);
    // The flood is not polled again, so only its first waiter can be served before this login.
    login.await.unwrap();
}
