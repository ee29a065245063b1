//! Errors of locks and elections, which carry no codes.

use harness::poll;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use proto::v3lockpb::{LockRequest, UnlockRequest};

use super::Calls;

async fn lease(calls: &Calls) -> i64 {
    let grant = LeaseGrantRequest { id: 0, ttl: 100 };
    calls.api.lease.clone().lease_grant(grant).await.unwrap().into_inner().id
}

pub async fn locks(calls: &mut Calls) {
    let (mut lock, mut other) = (calls.lock.clone(), calls.lock.clone());
    let request = |lease| LockRequest { name: "lock".into(), lease };
    let leaseless = lock.lock(request(7)).await;
    calls.fails_without_code("a lock with no such lease", EtcdError::LeaseNotFound, leaseless);
    let unlocked = lock.unlock(UnlockRequest { key: "".into() }).await;
    calls.fails_without_code("unlock without a key", EtcdError::EmptyKey, unlocked);

    // The second locker's lease is revoked while it waits for the first.
    let (first, second) = (lease(calls).await, lease(calls).await);
    let held = lock.lock(request(first)).await.unwrap().into_inner();
    let waiting = tokio::spawn(async move { other.lock(request(second)).await });
    wait_for_keys(calls, "lock/", 2).await;
    let revoke = LeaseRevokeRequest { id: second };
    calls.api.lease.clone().lease_revoke(revoke).await.unwrap();
    lock.unlock(UnlockRequest { key: held.key }).await.unwrap();
    let expired = waiting.await.unwrap();
    calls.fails_without_code(
        "a lock whose lease was revoked",
        EtcdError::MutexSessionExpired,
        expired,
    );
}

/// Waits until `count` keys have the prefix.
async fn wait_for_keys(calls: &Calls, prefix: &str, count: i64) {
    let end = prefix.replace('/', "0");
    poll::until_async(&format!("{count} keys begin with {prefix}"), async || {
        let range = proto::etcdserverpb::RangeRequest {
            key: prefix.to_owned().into(),
            range_end: end.clone().into(),
            count_only: true,
            ..Default::default()
        };
        let found = calls.api.kv.clone().range(range).await.unwrap().into_inner().count;
        (found == count).then_some(()).ok_or(found)
    })
    .await;
}

pub async fn elections(calls: &mut Calls) {
    let mut election = calls.election.clone();
    let none = election.leader(LeaderRequest { name: "vote".into() }).await;
    calls.fails_without_code("an election without a leader", EtcdError::ElectionNoLeader, none);
    let campaign = |lease| CampaignRequest { name: "vote".into(), lease, value: "me".into() };
    let leaseless = election.campaign(campaign(7)).await;
    calls.fails_without_code("a campaign with no such lease", EtcdError::LeaseNotFound, leaseless);
    let keyless = election.proclaim(ProclaimRequest::default()).await;
    calls.fails_without_code(
        "proclaim without a leader key",
        EtcdError::ElectionMissingLeaderKey,
        keyless,
    );
    let keyless = election.resign(ResignRequest::default()).await;
    calls.fails_without_code(
        "resign without a leader key",
        EtcdError::ElectionMissingLeaderKey,
        keyless,
    );
    let lease = lease(calls).await;
    let leader = election.campaign(campaign(lease)).await.unwrap().into_inner().leader.unwrap();
    let other = LeaderKey { rev: leader.rev + 1, ..leader };
    let request = ProclaimRequest { leader: Some(other), value: "you".into() };
    let refused = election.proclaim(request).await;
    calls.fails_without_code("proclaim by a non-leader", EtcdError::ElectionNotLeader, refused);
}
