//! Ends the waits of a member's callers while they are asleep. No time passes meanwhile, so a lost
//! wake-up cannot hide behind a timer.

use std::time::Duration;

use auth::Identity;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use node::Node;
use node::stepped::Worker;
use peer_api::Incoming;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::LeaseTimeToLiveRequest;
use proto::outage::Outage;
use proto::raftpb::MessageType;
use service::Caller;
use simenv::SimDisk;
use types::{LeaseId, MemberId};

use crate::support::follower::{Follower, options};
use crate::support::put_request;
use crate::support::stepped::{asleep, woken};

type Call = fn(Node) -> BoxFuture<'static, Result<(), Status>>;

/// A request for more disk space than there is.
const RESERVATION: Call = |node| {
    let cost = 1 << 60;
    async move { node.disk_guard().reserve_disk(&Caller::default(), cost).await.map(drop) }.boxed()
};

/// The calls that must fail when the member stops.
const CALLS: [(&str, Call); 8] = [
    ("a put", |node| {
        async move { node.propose(Identity::default(), put_request("k", "v")).await.map(drop) }
            .boxed()
    }),
    ("a read", |node| async move { node.linearize().await }.boxed()),
    ("a renewal", |node| {
        async move { node.leases().renew(LeaseId(1), &|_| Ok(())).await.map(drop) }.boxed()
    }),
    ("a time to live", |node| {
        let request = LeaseTimeToLiveRequest::default();
        async move { node.leases().time_to_live(request, &|_| Ok(())).await.map(drop) }.boxed()
    }),
    ("a promotion", |node| {
        async move { node.cluster().promote_member(MemberId(9), None).await.map(drop) }.boxed()
    }),
    ("a compaction", |node| async move { node.maintenance().compacted(9).await }.boxed()),
    ("a defragmentation", |node| async move { node.maintenance().defragment().await }.boxed()),
    ("a reservation", RESERVATION),
];

/// A member with a nearly empty disk that has not heard from a leader.
async fn leaderless() -> Follower {
    let disk = SimDisk::new();
    disk.set_capacity(1 << 40);
    Follower::open(disk, &options()).await.unwrap()
}

#[tokio::test]
async fn sleeping_calls_fail_when_the_member_stops_or_fails() {
    let ends: [fn(&Node); 2] = [Node::begin_stop, |node| node.fail("a test".to_owned())];
    for end in ends {
        // After raft has dropped the put for lack of a leader, the put waits in another place.
        for has_raft_stepped in [false, true] {
            let mut follower = leaderless().await;
            let mut calls = Vec::new();
            for (what, call) in CALLS {
                calls.push((what, asleep(call(follower.member.node())).await));
            }
            if has_raft_stepped {
                follower.member.run(2, &[Worker::Raft]).await;
            }
            let node = follower.member.node();
            let status = asleep(async move { node.raft_json().await }).await;

            end(&follower.member.node());
            for (what, call) in calls {
                assert_eq!(woken(what, call).await, Err(EtcdError::Stopped.into()), "{what}");
            }
            assert_eq!(woken("a status", status).await, None);
        }
    }
}

#[tokio::test]
async fn sleeping_supervisor_is_woken_by_a_failure() {
    let follower = leaderless().await;
    let node = follower.member.node();
    let failed = asleep(async move { node.failed().await }).await;

    follower.member.node().fail("a test".to_owned());
    assert_eq!(woken("the supervisor", failed).await.to_string(), "a test");
}

#[tokio::test]
async fn sleeping_watch_stream_and_snapshot_finish_at_a_graceful_stop() {
    let follower = leaderless().await;
    let node = follower.member.node();
    let (requests, mut stream) = node.open_watch();
    let reader = asleep(async move { stream.next().await }).await;
    // Only one progress request at a time may be queued.
    requests.progress().await;
    let sender = asleep(async move { requests.progress().await }).await;
    let snapshot =
        asleep(async move { node.maintenance().committed_snapshot().await.is_ok() }).await;

    follower.member.stop();
    assert!(woken("the reader", reader).await.is_none());
    woken("the sender", sender).await;
    assert!(woken("the snapshot", snapshot).await);
}

#[tokio::test]
async fn sleeping_reservation_fails_when_the_member_goes_out_of_service() {
    let follower = leaderless().await;
    let reservation = asleep(RESERVATION(follower.member.node())).await;

    follower.member.node().outages().set(Outage::DiskFull, true);
    assert_eq!(woken("the reservation", reservation).await, Err(Outage::DiskFull.into()));
}

#[tokio::test]
async fn sleeping_callers_are_woken_by_a_change_of_the_leader() {
    let mut follower = leaderless().await;
    let node = follower.member.node();
    let forwarder = asleep(async move { node.proposals_wanted().await }).await;

    let heartbeat = follower.message(MessageType::Heartbeat);
    follower.receive(heartbeat.clone());
    follower.member.step(Worker::Raft);
    woken("the forwarder", forwarder).await;

    // The leader exits, and clients wait for its successor.
    let node = follower.member.node();
    let monitor = asleep(async move { node.leaderless_for(Duration::ZERO).await }).await;
    follower.member.node().receive(Incoming::Exited(MemberId(heartbeat.from)));
    follower.member.step(Worker::Raft);
    let node = follower.member.node();
    let client = asleep(async move { node.wait_for_election().await }).await;

    follower.term += 1;
    follower.receive(follower.message(MessageType::Heartbeat));
    follower.member.step(Worker::Raft);
    woken("the client", client).await;

    // The successor falls silent.
    assert!(!monitor.is_finished());
    follower.member.done(monitor).await;
}

/// A frozen leader would never respond.
#[tokio::test]
async fn sleeping_forwarded_renewal_moves_on_to_the_next_leader() {
    let mut follower = Follower::start(&options()).await;
    follower.network.hang();
    let node = follower.member.node();
    let renewal = asleep(async move { node.leases().renew(LeaseId(1), &|_| Ok(())).await }).await;
    assert!(follower.network.is_hung("/leases"));

    // This forgets the request that hangs.
    follower.network.hang();
    follower.term += 1;
    follower.receive(follower.message(MessageType::Heartbeat));
    follower.member.step(Worker::Raft);
    asleep(renewal).await;
    assert!(follower.network.is_hung("/leases"));
}
