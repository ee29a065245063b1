//! Many leases that expire together.

use std::time::Duration;

use auth::Identity;
use env::{Clock, RealClock};
use harness::poll::{DEADLINE, until_async};
use node::stepped::Worker;
use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest, PutRequest};

use crate::support::cluster::Cluster;
use crate::support::stepped::{COMMITTING, SteppedMember};
use crate::support::wire::Latency;

fn grant(id: i64, ttl: i64) -> InternalRaftRequest {
    InternalRaftRequest { lease_grant: Some(LeaseGrantRequest { id, ttl }), ..Default::default() }
}

fn leases(member: &SteppedMember) -> usize {
    member.node().view().leases.len()
}

/// A member with `count` leases, which expire during the next second.
async fn with_expiring_leases(count: i64) -> SteppedMember {
    let mut member = SteppedMember::start().await;
    let due = member.now() + Duration::from_secs(15);
    for first in (1..=count).step_by(1000) {
        let ttl = due.since(member.now()).as_secs() as i64 + 1;
        let grants: Vec<_> =
            (first..first + 1000).map(|id| member.propose(grant(id, ttl))).collect();
        for granted in grants {
            member.done(granted).await.unwrap();
        }
    }
    while member.now() < due {
        member.work(&Worker::ALL).await;
    }
    assert_eq!(leases(&member), count as usize);
    member
}

#[tokio::test]
async fn twenty_thousand_leases_expire_within_five_seconds_while_puts_are_served() {
    let mut member = with_expiring_leases(20_000).await;
    let start = member.now();
    while leases(&member) > 0 {
        let before = leases(&member);
        let put = Some(PutRequest { key: "k".into(), ..Default::default() });
        let put = member.propose(InternalRaftRequest { put, ..Default::default() });
        member.done(put).await.unwrap();
        let left = leases(&member);
        assert!(before - left <= 1000, "a put waited for {} revocations", before - left);
        assert!(member.now().since(start) < Duration::from_secs(5), "{left} leases are left");
    }
}

#[tokio::test]
async fn revocations_wait_for_the_leaders_apply() {
    let mut member = with_expiring_leases(2000).await;
    let (start, before) = (member.now(), member.node().raft().committed.get());
    while member.now().since(start) < Duration::from_secs(3) {
        member.work(&COMMITTING).await;
    }
    // The first poll may find less than a batch, and then does not wait.
    let proposed = member.node().raft().committed.get() - before;
    assert!((500..=1000).contains(&proposed), "{proposed} revocations wait for apply");
    while leases(&member) > 0 {
        member.work(&Worker::ALL).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_follower_delays_revocations_but_does_not_stop_them() {
    let cluster =
        Cluster::bootstrap_with("expiry", 2, |options| options.limits.lease_revoke_batch = 1);
    let node = cluster.node(1);
    until_async("the cluster version", async || node.view().cluster.version()).await;
    // Raft's messages still arrive at once.
    cluster.wire.set_latency(Latency { connect: DEADLINE, one_way: Duration::ZERO });
    let clock = RealClock::new();
    let (start, mut ids) = (clock.now(), 1..);
    for _ in 0..4 {
        until_async("a lease", async || {
            node.propose(Identity::default(), grant(ids.next().unwrap(), 2)).await
        })
        .await;
    }
    until_async("the leases expire", async || node.view().leases.is_empty()).await;
    assert!(clock.now().since(start) >= Duration::from_secs(2) + 3 * lease::LOOP_INTERVAL);
}
