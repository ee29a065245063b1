//! Compares the moment at which a leader revokes a lease with a plain rule: a lease expires once
//! its client has had a whole TTL in which it could have renewed.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use env::Monotonic;
use node::stepped::Worker;
use peer_api::Incoming;
use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest, LeaseTimeToLiveRequest};
use proto::outage::Outage;
use proto::raftpb::{Entry, Message, MessageType};
use simenv::SimDisk;
use types::LeaseId;

use crate::support::follower::{Follower, options};
use crate::support::leader::{Conduct, Leader};
use crate::support::put_request;
use crate::support::stepped::{COMMITTING, SteppedMember};

const SECOND: Duration = Duration::from_secs(1);
/// The TTLs by lease ID, in seconds. Their order differs from that of the IDs and the grants.
const TTLS: [(i64, i64); 3] = [(1, 6), (2, 4), (3, 8)];
/// How long a leader needs to notice a stall, or to find and revoke an expired lease.
const REACTION: Duration = Duration::from_millis(900);

/// What happens two seconds after the grants.
#[derive(Clone, Copy, Debug)]
enum Incident {
    /// The client renews lease 2.
    Renewal,
    /// The leader appends a second empty entry in its term.
    EmptyEntry,
    /// An entry and a lease request are always pending, but each of them finishes.
    Load,
    /// The leader's process is frozen.
    Freeze,
    /// A committed entry waits this many seconds for the apply thread.
    StalledApply(u32),
    /// No quorum confirms the leadership for a lease request.
    Unconfirmed,
    /// The leader is out of service, and so has no voter to which clients could turn.
    NoVoterServes,
}

async fn run_for(leader: &mut Leader, time: Duration, workers: &[Worker]) {
    let end = leader.member.now() + time;
    while leader.member.now() < end {
        leader.round(workers).await;
    }
}

fn request_time_to_live(leader: &Leader) {
    let node = leader.member.node();
    let request = LeaseTimeToLiveRequest { id: 1, keys: false };
    tokio::spawn(async move { node.leases().time_to_live(request, &|_| Ok(())).await });
}

/// Returns the time for which the incident keeps leases from aging.
async fn go_through(leader: &mut Leader, incident: Incident) -> Duration {
    let node = leader.member.node();
    let peers = leader.peers();
    let stall = 5 * SECOND;
    match incident {
        Incident::Renewal => {
            let renewal = async move { node.leases().renew(LeaseId(2), &|_| Ok(())).await };
            leader.done(tokio::spawn(renewal)).await.unwrap();
            Duration::ZERO
        }
        Incident::EmptyEntry => {
            node.receive(Incoming::Message(Box::new(Message {
                message_type: MessageType::Prop,
                from: peers[0].get(),
                to: node.member_id().get(),
                entries: vec![Entry::default()],
                ..Message::default()
            })));
            Duration::ZERO
        }
        Incident::Load => {
            for _ in 0..36 {
                leader.member.propose(put_request("k", "v"));
                request_time_to_live(leader);
                leader.round(&[Worker::Apply, Worker::Raft, Worker::Log]).await;
            }
            Duration::ZERO
        }
        Incident::Freeze => {
            leader.member.skip(stall);
            stall
        }
        Incident::StalledApply(seconds) => {
            leader.member.propose(put_request("k", "v"));
            run_for(leader, seconds * SECOND, &COMMITTING).await;
            // After 30 s the followers may be serving, so the leases age again.
            seconds.min(30) * SECOND
        }
        Incident::Unconfirmed => {
            peers.iter().for_each(|id| leader.set_conduct(*id, Conduct::Unconfirming));
            request_time_to_live(leader);
            run_for(leader, stall, &Worker::ALL).await;
            peers.iter().for_each(|id| leader.set_conduct(*id, Conduct::Healthy));
            stall
        }
        Incident::NoVoterServes => {
            peers.iter().for_each(|id| leader.network.set_connected(*id, false));
            node.outages().set(Outage::NotReady, true);
            run_for(leader, stall, &Worker::ALL).await;
            node.outages().set(Outage::NotReady, false);
            stall
        }
    }
}

#[tokio::test]
async fn lease_expires_after_its_ttl_without_the_time_in_which_no_renewal_was_possible() {
    for incident in [
        Incident::Renewal,
        Incident::EmptyEntry,
        Incident::Load,
        Incident::Freeze,
        Incident::StalledApply(5),
        Incident::StalledApply(31),
        Incident::Unconfirmed,
        Incident::NoVoterServes,
    ] {
        let mut leader = Leader::start(3).await;
        let mut expiries = BTreeMap::<i64, Monotonic>::new();
        for (id, ttl) in TTLS {
            expiries.insert(id, leader.member.now() + ttl as u32 * SECOND);
            let lease_grant = Some(LeaseGrantRequest { id, ttl });
            leader.apply(InternalRaftRequest { lease_grant, ..Default::default() }).await;
        }

        run_for(&mut leader, 2 * SECOND, &Worker::ALL).await;
        if matches!(incident, Incident::Renewal) {
            expiries.insert(2, leader.member.now() + 4 * SECOND);
        }
        let stall = go_through(&mut leader, incident).await;

        // Only the time until the leader notices a stall may count against a lease.
        let early_max = REACTION.min(stall);
        while !expiries.is_empty() {
            leader.round(&Worker::ALL).await;
            let now = leader.member.now();
            let view = leader.member.node().view();
            expiries.retain(|id, expiry| {
                let due = *expiry + stall;
                let exists = view.leases.lookup(LeaseId(*id)).is_some();
                assert!(exists || due.since(now) <= early_max, "{incident:?}: {id} expired early");
                assert!(now.since(due) <= REACTION + stall / 30, "{incident:?}: {id} expired late");
                exists
            });
        }
    }
}

#[tokio::test]
async fn leader_checkpoints_the_remaining_ttl() {
    let mut options = crate::support::options(Path::new("/data"));
    options.lease_checkpoints = true;
    options.limits.lease_checkpoint_interval = SECOND;
    let mut member = SteppedMember::start_on(SimDisk::new(), &options).await;
    let lease_grant = Some(LeaseGrantRequest { id: 1, ttl: 10 });
    member.apply(InternalRaftRequest { lease_grant, ..Default::default() }).await.unwrap();

    // These rounds take 1.8 s, in which one checkpoint is due.
    member.run(180, &Worker::ALL).await;
    assert_eq!(member.node().view().leases.lookup(LeaseId(1)).unwrap().remaining_ttl, 9);
}

/// A member with deadlines would list the leases by their expiry.
#[tokio::test]
async fn follower_keeps_no_deadlines_after_the_first_entry_of_a_term() {
    let mut follower = Follower::start(&options()).await;
    for (id, ttl) in TTLS {
        let lease_grant = Some(LeaseGrantRequest { id, ttl });
        follower.replicate(&InternalRaftRequest { lease_grant, ..Default::default() });
        follower.member.settle().await;
    }

    follower.term += 1;
    follower.replicate(&InternalRaftRequest::default());
    follower.member.settle().await;
    assert_eq!(follower.member.node().leases().by_expiry(), [1, 2, 3].map(LeaseId));
}
