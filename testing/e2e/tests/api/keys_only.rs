//! Keys-only reads report leases, as those of Go etcd 3.5 and 3.6 do. Vitess's locks rely on that.

use e2e::{Api, Member, runtime, server_under_test};
use proto::etcdserverpb::range_request::SortOrder;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest};

/// Whether Vitess's `TryLock` would fail at once. It lists a directory without values, and takes a
/// key with a lease below `locks/` for a holder. Without one, it queues for the lock.
async fn is_locked(api: &Api) -> bool {
    let request = RangeRequest {
        key: "/shard/".into(),
        range_end: "/shard0".into(),
        keys_only: true,
        sort_order: SortOrder::Ascend.into(),
        ..RangeRequest::default()
    };
    let listing = api.kv.clone().range(request).await.unwrap().into_inner();
    assert!(listing.kvs.iter().all(|kv| kv.value.is_empty()));
    listing.kvs.iter().any(|kv| kv.key.starts_with(b"/shard/locks/") && kv.lease != 0)
}

#[test]
fn a_listing_shows_the_holder_of_a_vitess_lock() {
    let runtime = runtime();
    for flags in [&["--max-cluster-version=3.5"][..], &[]] {
        let mut member = Member::started("keys-only", server_under_test(), flags);
        runtime.block_on(async {
            let mut api = member.api().await;
            api.put(b"/shard/Shard", b"record").await.unwrap();
            assert!(!is_locked(&api).await);

            api.lease.lease_grant(LeaseGrantRequest { id: 7, ttl: 3600 }).await.unwrap();
            let holder = PutRequest {
                key: "/shard/locks/7".into(),
                value: "reparent".into(),
                lease: 7,
                ..PutRequest::default()
            };
            api.kv.put(holder).await.unwrap();
            assert!(is_locked(&api).await, "{flags:?}");
        });

        member.terminate();
        member.start();
        runtime.block_on(async {
            let mut api = member.api().await;
            assert!(is_locked(&api).await, "{flags:?}, after a restart");
            api.lease.lease_revoke(LeaseRevokeRequest { id: 7 }).await.unwrap();
            assert!(!is_locked(&api).await);
        });
    }
}
