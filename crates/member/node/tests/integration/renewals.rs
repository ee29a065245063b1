//! Lease renewals on a leader whose apply is lagging. The test steps the workers.

use std::time::Duration;

use node::stepped::Worker;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use types::LeaseId;

use crate::support::stepped::{COMMITTING, SteppedMember};

const LEASE: LeaseId = LeaseId(7);
const TTL: i64 = 5;

/// A single-member cluster with a lease.
async fn with_lease() -> SteppedMember {
    let mut member = SteppedMember::start().await;
    let granted = member.propose(InternalRaftRequest {
        lease_grant: Some(LeaseGrantRequest { id: LEASE.get(), ttl: TTL }),
        ..InternalRaftRequest::default()
    });
    member.done(granted).await.unwrap();
    member
}

/// Proposes a put without waiting for it.
async fn put(member: &SteppedMember) {
    let put = PutRequest { key: "k".into(), ..PutRequest::default() };
    drop(member.propose(InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() }));
    tokio::task::yield_now().await;
}

#[tokio::test]
async fn lease_is_renewed_while_the_leaders_apply_lags() {
    for late in [700, 2000].map(Duration::from_millis) {
        let mut member = with_lease().await;
        let renew = |member: &SteppedMember| {
            let node = member.node();
            tokio::spawn(async move { node.leases().renew(LEASE, &|_| Ok(())).await })
        };
        let (mut renewal, mut responses) = (renew(&member), 0);
        let end = member.now() + Duration::from_secs(4 * TTL as u64);
        let mut applies = member.now() + late;
        while member.now() < end {
            // Keep at least one entry committed but not applied.
            put(&member).await;
            if member.now() >= applies {
                applies = member.now() + late;
                member.step(Worker::Apply);
            }
            member.work(&COMMITTING).await;
            if renewal.is_finished() {
                assert_eq!(renewal.await.unwrap(), Ok(TTL), "applied {late:?} late");
                responses += 1;
                renewal = renew(&member);
            }
        }
        assert!(responses >= 5, "{responses} responses while entries were applied {late:?} late");
        assert_eq!(member.done(renewal).await, Ok(TTL));
        assert!(member.node().view().leases.lookup(LEASE).is_some());
    }
}

/// etcd #20615. Another member may already have applied the revocation and responded to its client.
#[tokio::test]
async fn lease_whose_revocation_is_committed_is_not_reported_as_renewed() {
    let mut member = with_lease().await;
    let lease_revoke = Some(LeaseRevokeRequest { id: LEASE.get() });
    member.propose(InternalRaftRequest { lease_revoke, ..InternalRaftRequest::default() });
    member.run(4, &COMMITTING).await;

    // Both renewals find the lease, which is removed while they wait.
    let node = member.node();
    let single = tokio::spawn(async move { node.leases().renew(LEASE, &|_| Ok(())).await });
    let node = member.node();
    let batch = tokio::spawn(async move { node.leases().renew_batch(&[LEASE], |_, _| true).await });
    member.run(4, &COMMITTING).await;
    assert!(member.node().view().leases.lookup(LEASE).is_some());

    assert_eq!(member.done(single).await, Err(EtcdError::LeaseNotFound.into()));
    assert_eq!(member.done(batch).await, [None]);
}
