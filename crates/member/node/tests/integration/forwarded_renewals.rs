//! Forwarded lease requests in which the follower's term replaces the leader's heartbeats.

use std::time::Duration;

use futures_util::FutureExt;
use node::stepped::Worker;
use peer_api::{
    Incoming, PeerRequest, PeerResponse, RenewalRequest, RenewalResponse, TimeToLiveRequest,
};
use prost::Message as _;
use proto::error::Status;
use proto::etcdserverpb::{
    InternalRaftRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest,
};
use proto::leasepb::LeaseInternalRequest;
use proto::raftpb::{Message, MessageType};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use types::{ClusterId, LeaseId, MemberId};

use crate::renewals::{LEASE, TIME_TO_LIVE, TTL, grant, leader_with_lease, peer_request, set_all};
use crate::support::follower::{Follower, options};
use crate::support::leader::{Conduct, Leader};
use crate::support::stepped::{COMMITTING, asleep, woken};

fn renewal(follower: MemberId, term: u64) -> PeerRequest {
    peer_request("/leases", RenewalRequest { id: LEASE.get(), follower: follower.get(), term })
}

/// Whether the leader renews the lease at once for a follower in its own term.
fn renews_at_once(leader: &Leader) -> bool {
    let node = leader.member.node();
    node.serve_peer_at_once(&renewal(leader.peers()[0], node.term().get())).is_some()
}

#[tokio::test]
async fn only_another_voter_in_the_leaders_term_replaces_the_heartbeats() {
    let leader = leader_with_lease().await;
    let node = leader.member.node();
    let term = node.term().get();
    let voter = leader.peers()[0];

    let response = node.serve_peer_at_once(&renewal(voter, term)).unwrap();
    let expected = RenewalResponse { id: LEASE.get(), ttl: TTL, is_confirmed_by_follower: true };
    assert_eq!((response.status, RenewalResponse::decode(response.body)), (200, Ok(expected)));

    for refused in [
        renewal(voter, term + 1),
        renewal(node.member_id(), term),
        renewal(MemberId(9), term),
        renewal(MemberId(0), 0),
        PeerRequest { cluster: Some(ClusterId(9)), ..renewal(voter, term) },
        PeerRequest { path: "/leases/internal".to_owned(), ..renewal(voter, term) },
    ] {
        assert!(node.serve_peer_at_once(&refused).is_none(), "{refused:?}");
    }
}

#[tokio::test]
async fn follower_and_leader_are_no_quorum_of_four_or_five() {
    for (voters, is_quorum) in [(2, true), (4, false), (5, false)] {
        let mut leader = Leader::start(voters).await;
        leader.apply(grant(LEASE)).await;
        assert_eq!(renews_at_once(&leader), is_quorum, "{voters} voters");
    }
}

#[tokio::test]
async fn renewal_at_once_extends_the_lease() {
    let later = LeaseId(1);
    let mut leader = leader_with_lease().await;
    leader.apply(grant(later)).await;
    leader.round(&Worker::ALL).await;

    assert!(renews_at_once(&leader));
    assert_eq!(leader.member.node().leases().by_expiry(), [later, LEASE]);
}

#[tokio::test]
async fn committed_revocation_prevents_a_renewal_at_once() {
    let mut leader = leader_with_lease().await;
    let lease_revoke = Some(LeaseRevokeRequest { id: LEASE.get() });
    leader.member.propose(InternalRaftRequest { lease_revoke, ..Default::default() });
    for _ in 0..6 {
        leader.round(&COMMITTING).await;
    }

    let node = leader.member.node();
    assert!(node.raft().committed > node.view().index);
    assert!(!renews_at_once(&leader));
}

#[tokio::test]
async fn leader_that_has_left_its_term_or_stops_renews_nothing_at_once() {
    let mut leader = leader_with_lease().await;
    let node = leader.member.node();
    let voter = leader.peers()[0];
    let term = node.term().get();
    node.receive(Incoming::Message(Box::new(Message {
        message_type: MessageType::Heartbeat,
        from: voter.get(),
        to: node.member_id().get(),
        term: term + 1,
        ..Message::default()
    })));
    leader.member.step(Worker::Raft);
    assert!(node.serve_peer_at_once(&renewal(voter, term)).is_none());

    let leader = leader_with_lease().await;
    leader.member.node().begin_stop();
    assert!(!renews_at_once(&leader));
}

#[tokio::test]
async fn time_to_live_needs_heartbeats_unless_a_voter_is_in_the_leaders_term() {
    let mut leader = leader_with_lease().await;
    set_all(&mut leader, Conduct::Unconfirming);
    let term = leader.member.node().term().get();
    let voter = leader.peers()[0].get();
    let serve = |follower, term| {
        let node = leader.member.node();
        let request = TimeToLiveRequest { request: Some(TIME_TO_LIVE), follower, term };
        async move { node.serve_peer(peer_request("/leases/internal", request)).await.status }
    };

    assert_eq!(serve(voter, term).now_or_never(), Some(200));
    for (follower, term) in [(voter, term + 1), (9, term), (0, 0)] {
        assert_eq!(serve(follower, term).now_or_never(), None, "{follower} in term {term}");
    }
}

#[tokio::test]
async fn follower_sends_its_term_with_a_time_to_live_request() {
    let follower = Follower::start(&options()).await;
    follower.network.hang();
    let node = follower.member.node();
    let id = node.member_id().get();
    asleep(async move { node.leases().time_to_live(TIME_TO_LIVE, &|_| Ok(())).await }).await;

    let (request, _) = follower.network.take_hung("/leases/internal").unwrap();
    let body = request.body.unwrap().1;
    let sent = TimeToLiveRequest::decode(body.clone()).unwrap();
    assert_eq!((sent.follower, sent.term), (id, follower.term));
    let as_go = LeaseInternalRequest::decode(body).unwrap();
    assert_eq!(as_go.lease_time_to_live_request, Some(TIME_TO_LIVE));
}

/// The leader's own client could not renew meanwhile.
#[tokio::test]
async fn renewals_at_once_do_not_keep_the_lease_clock_running() {
    let own = LeaseId(1);
    let mut leader = leader_with_lease().await;
    leader.apply(grant(own)).await;
    set_all(&mut leader, Conduct::Unconfirming);
    let node = leader.member.node();
    asleep(async move { node.leases().renew(own, &|_| Ok(())).await }).await;

    let end = leader.member.now() + Duration::from_secs(TTL as u64 + 1);
    while leader.member.now() < end {
        assert!(renews_at_once(&leader));
        leader.round(&Worker::ALL).await;
    }
    assert!(leader.member.node().view().leases.lookup(own).is_some());
}

#[test]
fn go_and_older_releases_skip_the_added_fields() {
    let request = RenewalRequest { id: 7, follower: 2, term: 3 };
    let skipped = LeaseKeepAliveRequest::decode(&*request.encode_to_vec());
    assert_eq!(skipped, Ok(LeaseKeepAliveRequest { id: 7 }));

    let response = RenewalResponse { id: 7, ttl: 5, is_confirmed_by_follower: false };
    let of_go = LeaseKeepAliveResponse { header: None, id: 7, ttl: 5 };
    assert_eq!(response.encode_to_vec(), of_go.encode_to_vec());
}

/// A follower whose renewal is on its way to the leader.
async fn forwarding() -> (Follower, JoinHandle<Result<i64, Status>>) {
    let follower = Follower::start(&options()).await;
    follower.network.hang();
    let node = follower.member.node();
    let renewal = asleep(async move { node.leases().renew(LEASE, &|_| Ok(())).await }).await;
    (follower, renewal)
}

/// The follower's next request: its ID and term, and the way to respond.
async fn next_request(follower: &mut Follower) -> ((u64, u64), oneshot::Sender<PeerResponse>) {
    for _ in 0..20 {
        if let Some((request, sender)) = follower.network.take_hung("/leases") {
            let request = RenewalRequest::decode(request.body.unwrap().1).unwrap();
            return ((request.follower, request.term), sender);
        }
        follower.member.work(&[]).await;
    }
    panic!("the follower sends no request");
}

fn renewed(is_confirmed_by_follower: bool) -> PeerResponse {
    let response = RenewalResponse { id: LEASE.get(), ttl: TTL, is_confirmed_by_follower };
    PeerResponse { status: 200, body: response.encode_to_vec().into(), ..PeerResponse::default() }
}

#[tokio::test]
async fn follower_reads_its_term_for_each_attempt() {
    let (mut follower, _renewal) = forwarding().await;
    let id = follower.member.node().member_id().get();
    let (fields, sender) = next_request(&mut follower).await;
    assert_eq!(fields, (id, follower.term));

    // The same leader is elected again.
    follower.term += 2;
    follower.replicate(&InternalRaftRequest::default());
    follower.member.settle().await;
    sender.send(PeerResponse { status: 400, ..PeerResponse::default() }).unwrap();
    assert_eq!(next_request(&mut follower).await.0, (id, follower.term));
}

/// Another leader may have been elected meanwhile, whose deadlines are the earlier ones.
#[tokio::test]
async fn follower_repeats_a_renewal_whose_term_has_grown_old_and_accepts_any_delay_then() {
    let election = options().settings.election;
    for (delay, is_confirmed_by_follower) in
        [(election / 2, true), (2 * election, false), (2 * election, true)]
    {
        let (mut follower, renewal) = forwarding().await;
        let (_, sender) = next_request(&mut follower).await;
        follower.member.skip(delay);
        sender.send(renewed(is_confirmed_by_follower)).unwrap();

        if is_confirmed_by_follower && delay > election {
            let (fields, sender) = next_request(&mut follower).await;
            assert_eq!(fields, (0, 0));
            follower.member.skip(delay);
            sender.send(renewed(false)).unwrap();
        }
        assert_eq!(woken("the renewal", renewal).await, Ok(TTL));
    }
}
