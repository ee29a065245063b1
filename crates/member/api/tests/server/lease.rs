//! Tests of leases, and of the locks built on them.

use harness::poll::until_async;
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use service::Service;

use crate::fixture::{TestMember, anonymous, pairs, refusal};

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_lives_until_it_is_revoked() {
    let member = TestMember::start("lease").await;
    let grant = pb::LeaseGrantRequest { ttl: 60, id: 0 };
    let granted = member.lease_grant(&anonymous(), grant).await.unwrap();
    assert!(granted.id > 0 && granted.ttl == 60 && granted.error.is_empty());
    let again = pb::LeaseGrantRequest { ttl: 60, id: granted.id };
    assert_eq!(refusal(member.lease_grant(&anonymous(), again).await), Some(EtcdError::LeaseExist));
    let put = pb::PutRequest { key: "k".into(), lease: granted.id, ..pb::PutRequest::default() };
    member.put(&anonymous(), put).await.unwrap();

    let keep = pb::LeaseKeepAliveRequest { id: granted.id };
    let renewed = std::time::Instant::now();
    let kept = member.lease_keep_alive(&anonymous(), keep).await.unwrap();
    assert_eq!((kept.id, kept.ttl, kept.header.unwrap().revision), (granted.id, 60, 2));
    let ttl_request = pb::LeaseTimeToLiveRequest { id: granted.id, keys: true };
    let remaining = member.lease_time_to_live(&anonymous(), ttl_request).await.unwrap();
    let least = 59 - renewed.elapsed().as_secs() as i64;
    assert!((least..=60).contains(&remaining.ttl) && remaining.granted_ttl == 60);
    assert_eq!(remaining.keys, ["k"]);
    let all = member.lease_leases(&anonymous(), pb::LeaseLeasesRequest {}).await.unwrap();
    assert_eq!(all.leases, [pb::LeaseStatus { id: granted.id }]);

    let revoke = pb::LeaseRevokeRequest { id: granted.id };
    let revoked = member.lease_revoke(&anonymous(), revoke).await.unwrap();
    assert_eq!(revoked.header.unwrap().revision, 3);
    assert_eq!(member.get("k", "").await, []);
    assert_eq!(
        refusal(member.lease_revoke(&anonymous(), revoke).await),
        Some(EtcdError::LeaseNotFound)
    );
    assert_eq!(member.lease_keep_alive(&anonymous(), keep).await.unwrap().ttl, 0);
    let gone = member.lease_time_to_live(&anonymous(), ttl_request).await.unwrap();
    assert_eq!((gone.ttl, gone.granted_ttl), (-1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_has_one_holder_at_a_time() {
    let member = TestMember::start("lock").await;
    let lock = |lease| LockRequest { name: "l".into(), lease };
    let mut leases = Vec::new();
    for id in [1, 2] {
        let grant = pb::LeaseGrantRequest { ttl: 60, id };
        leases.push(member.lease_grant(&anonymous(), grant).await.unwrap().id);
    }
    let first = member.lock(&anonymous(), lock(leases[0])).await.unwrap();
    let second = {
        let server = api::Server::clone(&member);
        let request = lock(leases[1]);
        tokio::spawn(async move { server.lock(&anonymous(), request).await })
    };
    until_async("the second caller queues", async || member.get("l/", "l0").await.len() == 2).await;
    assert!(!second.is_finished());
    member.unlock(&anonymous(), UnlockRequest { key: first.key }).await.unwrap();
    let second = second.await.unwrap().unwrap();
    assert_eq!(second.key, "l/2");
    assert_eq!(member.get("l/", "l0").await, pairs(&[("l/2", "")]));
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_of_keep_alives_has_a_result_for_each_in_order() {
    let member = TestMember::start("lease-batch").await;
    for (id, ttl) in [(1, 60), (2, 90)] {
        member.lease_grant(&anonymous(), pb::LeaseGrantRequest { ttl, id }).await.unwrap();
    }
    let batch = [2, 7, 1, 2, 8].map(|id| pb::LeaseKeepAliveRequest { id }).to_vec();
    let results = member.lease_keep_alives(&anonymous(), batch).await;
    let kept: Vec<_> = results.into_iter().map(Result::unwrap).collect();
    let ttls: Vec<_> = kept.iter().map(|kept| (kept.id, kept.ttl)).collect();
    assert_eq!(ttls, [(2, 90), (7, 0), (1, 60), (2, 90), (8, 0)]);
    assert!(kept.iter().all(|kept| kept.header.unwrap().revision == 1));
}
