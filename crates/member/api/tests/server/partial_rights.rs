//! A permission that covers only the beginning of a range or of a batch is not enough, whichever
//! way the request is served.

use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::error::Error::PermissionDenied;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{self as pb, WatchCreateRequest, WatchRequest};
use service::Service;

use crate::auth::{enable_auth, with_users};
use crate::fixture::{TestMember, chunks, range, refusal};
use crate::kv::fill;
use crate::large_response::txn;
use crate::tenants::caller;

/// Adds a permission to the role of `ann`.
async fn grant(member: &TestMember, kind: Type, key: &'static str, range_end: &'static str) {
    let perm = Permission { perm_type: kind.into(), key: key.into(), range_end: range_end.into() };
    let request = pb::AuthRoleGrantPermissionRequest { name: "a".into(), perm: Some(perm) };
    member.role_grant_permission(&caller("root"), request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn read_of_many_keys_needs_permission_for_all() {
    let member = TestMember::start("many-keys").await;
    fill(&member, 2 * mvcc::KEYS_INLINE_MAX as usize).await;
    let member = enable_auth(member).await;
    grant(&member, Type::Read, "0", "0000001999").await;
    let ann = caller("ann");

    for (end, expected) in [("0000001999", None), ("1", Some(PermissionDenied))] {
        let request = || range("0", end);
        assert_eq!(refusal(member.range(&ann, request()).await), expected);
        let in_txn = member.txn(&ann, txn([Request::RequestRange(request())])).await;
        assert_eq!(refusal(in_txn), expected);
        let streamed = async { chunks(member.range_stream(&ann, request()).await?).await };
        assert_eq!(refusal(streamed.await), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn open_list_and_watcher_stop_when_only_their_first_key_stays_readable() {
    let member = with_users("narrowed").await;
    let root = caller("root");
    let ann = caller("ann");
    grant(&member, Type::Read, "a", "").await;
    // More than a range stream reads ahead.
    for number in 0..50 {
        member.put_as(&root, &format!("a{number}"), "").await.unwrap();
    }

    let list = member.with_small_chunks().range_stream(&ann, range("a", "b")).await.unwrap();
    let (requests, mut replies) = member.watch(&ann).await.unwrap();
    for (watch_id, end) in [(1, "b"), (2, "")] {
        let range_end = end.into();
        let create =
            WatchCreateRequest { key: "a".into(), range_end, watch_id, ..Default::default() };
        let request_union = Some(RequestUnion::CreateRequest(create));
        requests.send(WatchRequest { request_union }).await;
        assert!(!replies.next().await.unwrap().unwrap().canceled);
    }

    let revoke = pb::AuthRoleRevokePermissionRequest {
        role: "a".into(),
        key: "a".into(),
        range_end: "b".into(),
    };
    member.role_revoke_permission(&root, revoke).await.unwrap();
    assert_eq!(refusal(chunks(list).await), Some(PermissionDenied));

    // A second round shows an event that was sent after the first one of watcher 2.
    for _ in 0..2 {
        member.put_as(&root, "a", "").await.unwrap();
        assert_eq!(replies.next().await.unwrap().unwrap().watch_id, 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_renewal_of_a_batch_needs_write_permission() {
    let member = with_users("mixed-batch").await;
    let root = caller("root");
    grant(&member, Type::Read, "readable", "").await;
    for (id, key) in [(1, "a"), (2, "readable"), (3, "other")] {
        member.lease_grant(&root, pb::LeaseGrantRequest { ttl: 3600, id }).await.unwrap();
        let put = pb::PutRequest { key: key.into(), lease: id, ..Default::default() };
        member.put(&root, put).await.unwrap();
    }

    let batch = [1, 2, 3, 1].map(|id| pb::LeaseKeepAliveRequest { id });
    let results = member.lease_keep_alives(&caller("ann"), batch.to_vec()).await;
    let expected = [None, Some(PermissionDenied), Some(PermissionDenied), None];
    assert_eq!(Vec::from_iter(results.into_iter().map(refusal)), expected);

    let alone = member.lease_keep_alive(&caller("ann"), batch[1]).await;
    assert_eq!(refusal(alone), Some(PermissionDenied));
}
