//! A write that is refused anyway gets that refusal, raises no alarm, and is not proposed.

use flow::quota::Limits;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{self as pb, AlarmType, InternalRaftRequest, RequestOp};
use service::Service;

use crate::fixture::{TestMember, anonymous, refusal};
use crate::tenants::{
    Tenants, bytes_limit, caller, delete_prefix, is_over_quota, many_puts, put, put_with, touch,
    txn,
};

async fn start(name: &str) -> Tenants {
    Tenants::start(name, bytes_limit(1 << 20), Limits::default()).await
}

#[track_caller]
fn assert_nothing_proposed(tenants: &Tenants, raft_index: u64) {
    assert!(!tenants.has_alarm());
    assert_eq!(tenants.raft_index(), raft_index);
}

async fn set_alarm(tenants: &mut Tenants, alarm: AlarmType, action: AlarmAction) {
    let alarm = pb::AlarmRequest { action: action.into(), member_id: 1, alarm: alarm.into() };
    tenants.as_root(InternalRaftRequest { alarm: Some(alarm), ..Default::default() }).await;
}

/// A transaction of less than 1 MiB that etcd estimates at more than the database's quota.
fn too_costly() -> RequestOp {
    many_puts("/t/a/", 3)
}

#[tokio::test]
async fn refused_transaction_raises_no_alarm() {
    let mut tenants = start("no-alarm").await;
    let before = tenants.raft_index();
    let malformed = txn(vec![too_costly(), put("", 0)], Vec::new());
    let too_large = txn(vec![too_costly(), put("/t/a/large", 1 << 20)], Vec::new());
    for (user, op, expected) in [
        ("", too_costly(), EtcdError::UserEmpty),
        ("b", too_costly(), EtcdError::PermissionDenied),
        ("a", malformed, EtcdError::EmptyKey),
        ("a", too_large, EtcdError::RequestTooLarge),
    ] {
        assert_eq!(refusal(tenants.call(user, op).await), Some(expected));
    }
    assert!(is_over_quota(&tenants.call("a", too_costly()).await));
    assert_nothing_proposed(&tenants, before);
}

#[tokio::test]
async fn transaction_within_its_quota_raises_no_alarm_by_its_estimate() {
    let mut tenants = Tenants::start("estimate", bytes_limit(8 << 20), Limits::default()).await;
    let before = tenants.raft_index();
    // The second estimate fits, but might not when it is applied after other writes.
    let nearly = ('a'..='z').map(|name| many_puts(&format!("/t/a/{name}"), 2)).collect();
    for unused_branch in [vec![too_costly()], nearly] {
        let result = tenants.call("a", txn(Vec::new(), unused_branch)).await;
        assert_eq!(refusal(result), Some(EtcdError::NoSpace));
    }
    assert_nothing_proposed(&tenants, before);
}

#[tokio::test]
async fn refused_request_is_not_proposed() {
    let mut tenants = start("not-proposed").await;
    let grant = pb::LeaseGrantRequest { ttl: 600, id: 7 };
    tenants.as_root(InternalRaftRequest { lease_grant: Some(grant), ..Default::default() }).await;
    let leased = |key, lease| put_with(key, pb::PutRequest { lease, ..Default::default() });
    tenants.call("b", leased("/t/b/1", 7)).await.unwrap();
    let before = tenants.raft_index();

    for (user, op, expected) in [
        ("", put("/elsewhere", 1), EtcdError::UserEmpty),
        ("a", put("/elsewhere", 1), EtcdError::PermissionDenied),
        ("", delete_prefix("/t/a/"), EtcdError::UserEmpty),
        ("a", delete_prefix("/t/"), EtcdError::PermissionDenied),
        ("a", leased("/t/a/1", 7), EtcdError::PermissionDenied),
        ("a", leased("/t/a/1", 8), EtcdError::LeaseNotFound),
        ("a", touch("/t/a/1"), EtcdError::KeyNotFound),
    ] {
        assert_eq!(refusal(tenants.call(user, op).await), Some(expected));
        assert_nothing_proposed(&tenants, before);
    }

    let server = tenants.server.clone();
    let others = tokio::spawn(async move {
        let a = caller("a");
        let revoke = pb::LeaseRevokeRequest { id: 7 };
        let user = pb::AuthUserGetRequest { name: "b".to_owned() };
        let role = pb::AuthRoleGetRequest { role: "b".to_owned() };
        [
            refusal(server.lease_revoke(&a, revoke).await),
            refusal(server.user_get(&a, user).await),
            refusal(server.role_get(&a, role).await),
        ]
    });
    assert_eq!(tenants.finish(others).await, [Some(EtcdError::PermissionDenied); 3]);
    assert_nothing_proposed(&tenants, before);
}

#[tokio::test]
async fn malformed_requests_and_alarms_take_precedence_over_a_denial() {
    let mut tenants = start("precedence").await;
    for (alarm, of_put, of_delete) in [
        (AlarmType::Nospace, EtcdError::NoSpace, EtcdError::PermissionDenied),
        (AlarmType::Corrupt, EtcdError::Corrupt, EtcdError::Corrupt),
    ] {
        set_alarm(&mut tenants, alarm, AlarmAction::Activate).await;
        let before = tenants.raft_index();
        for (user, op, expected) in [
            ("b", put("", 1), EtcdError::EmptyKey),
            ("b", put("/t/a/1", 1 << 20), EtcdError::RequestTooLarge),
            ("b", put("/t/a/1", 1), of_put),
            ("b", txn(vec![put("/t/a/1", 1)], Vec::new()), of_put),
            ("b", delete_prefix("/t/a/"), of_delete),
            ("a", put("/t/a/1", 1), of_put),
        ] {
            assert_eq!(refusal(tenants.call(user, op).await), Some(expected), "{alarm:?}");
        }
        assert_eq!(tenants.raft_index(), before, "{alarm:?}");
        set_alarm(&mut tenants, alarm, AlarmAction::Deactivate).await;
    }
    tenants.call("a", put("/t/a/1", 1)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn put_with_an_unknown_lease_raises_no_alarm_without_auth_either() {
    let member = TestMember::with_quota("unknown-lease", apply::Quota::Bytes(256 << 10)).await;
    let value = vec![0; 512 << 10].into();
    let put = pb::PutRequest { key: "k".into(), value, lease: 7, ..Default::default() };

    assert_eq!(refusal(member.put(&anonymous(), put).await), Some(EtcdError::LeaseNotFound));
    assert!(member.health().alarms.is_empty());
}
