//! A tenant is charged for what its requests store and write, and other tenants are not.

use flow::quota::Limits;
use node::stepped::Worker;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use proto::v3electionpb::CampaignRequest;
use proto::v3lockpb::LockRequest;
use service::Service;

use crate::fixture::range;
use crate::stepping::propose;
use crate::tenants::{
    Tenants, bytes_limit, caller, delete_prefix, is_over_quota, many_puts, put, put_with, touch,
    txn,
};

const BYTES: u64 = 1 << 20;
/// Updates pass up to here.
const UPDATE_BYTES: u64 = BYTES / 4 * 5;
const LARGE: usize = 250_000;

fn keys_limit(keys: u64) -> Limits {
    Limits { keys: Some(keys), ..Limits::default() }
}

fn rate_limit(rate: u64) -> Limits {
    Limits { writes_per_second: Some(rate), ..Limits::default() }
}

#[tokio::test]
async fn ignore_value_is_charged_for_a_larger_put_in_flight() {
    let mut tenants = Tenants::start("in-flight", bytes_limit(BYTES), Limits::default()).await;
    let keys = ["/t/a/1", "/t/a/2", "/t/a/3", "/t/a/4"];
    for key in keys {
        tenants.call("a", put(key, 1)).await.unwrap();
    }

    let mut pending = Vec::new();
    for key in keys {
        pending.push(tenants.commit("a", put(key, LARGE)).await);
        pending.extend((0..5).map(|_| tenants.send("a", touch(key))));
    }
    tenants.run_without_apply().await;
    for write in pending {
        let result = tenants.finish(write).await;
        assert!(result.is_ok() || is_over_quota(&result), "{result:?}");
    }

    let bytes = tenants.bytes("/t/a/");
    assert!((5 * LARGE as u64..=UPDATE_BYTES).contains(&bytes), "{bytes}");
}

#[tokio::test]
async fn put_through_another_member_is_copied_once_without_a_charge() {
    let mut tenants = Tenants::start("elsewhere", bytes_limit(BYTES), Limits::default()).await;
    tenants.call("a", put("/t/a/1", 1)).await.unwrap();

    // Like a put through another member, this one bypasses the quotas.
    let value = vec![0; LARGE].into();
    let large = pb::PutRequest { key: "/t/a/1".into(), value, ..Default::default() };
    let large = InternalRaftRequest { put: Some(large), ..Default::default() };
    propose(&tenants.member, large);
    tenants.run_without_apply().await;

    let pending = Vec::from_iter((0..20).map(|_| tenants.send("a", touch("/t/a/1"))));
    tenants.run_without_apply().await;
    for write in pending {
        let _ = tenants.finish(write).await;
    }
    let bytes = tenants.bytes("/t/a/");
    assert!(bytes <= UPDATE_BYTES, "{bytes}");
}

#[tokio::test]
async fn ignore_value_is_charged_for_a_record_that_is_not_cached() {
    let mut tenants = Tenants::start("uncached", bytes_limit(BYTES), Limits::default()).await;
    let keys = ["/t/a/1", "/t/a/2", "/t/a/3", "/t/a/4"];
    for key in keys {
        tenants.call("a", put(key, LARGE)).await.unwrap();
    }
    // Afterwards the counter has no reason to read the records.
    tenants.compact().await;
    tenants.evict().await;

    let result = tenants.call("a", txn(keys.map(touch).into(), Vec::new())).await;
    assert!(is_over_quota(&result), "{result:?}");
}

#[tokio::test]
async fn cancelled_write_is_charged_until_it_is_applied() {
    let mut tenants = Tenants::start("cancelled", bytes_limit(BYTES), Limits::default()).await;
    for number in 0..4 {
        let write = tenants.commit("a", put(&format!("/t/a/{number}"), LARGE)).await;
        write.abort();
        assert!(write.await.is_err());
    }

    let one_too_many = tenants.send("a", put("/t/a/4", LARGE));
    tenants.run_without_apply().await;
    let result = tenants.finish(one_too_many).await;
    assert!(is_over_quota(&result), "{result:?}");

    tenants.call("a", delete_prefix("/t/a/")).await.unwrap();
    tenants.call("b", put("/t/b/1", 1)).await.unwrap();
    tenants.compact().await;
    let has_room = async || tenants.call("a", put("/t/a/4", 4 * LARGE)).await;
    harness::poll::until_async("the charges are released", has_room).await;
}

#[tokio::test]
async fn update_in_flight_counts_as_a_key_once_its_key_is_deleted() {
    let mut tenants = Tenants::start("recreated", keys_limit(1), Limits::default()).await;
    tenants.call("a", put("/t/a/1", 1)).await.unwrap();

    // The update is admitted while its key is live, and is not committed while the WAL is idle.
    tenants.commit("a", delete_prefix("/t/a/")).await;
    let update = tenants.send("a", put("/t/a/1", 2));
    tenants.run_workers(&[]).await;
    while tenants.keys("/t/a/") > 0 {
        tenants.run_workers(&[Worker::Apply]).await;
    }
    let new_key = tenants.send("a", put("/t/a/2", 1));
    tenants.run_workers(&[]).await;

    tenants.finish(update).await.unwrap();
    let result = tenants.finish(new_key).await;
    assert!(is_over_quota(&result), "{result:?}");
}

#[tokio::test]
async fn puts_that_are_not_executed_use_no_rate() {
    let mut tenants = Tenants::start("unused", rate_limit(5), rate_limit(20)).await;
    let unused_branch = txn(Vec::new(), vec![many_puts("/t/a/", 2)]);
    let nested = txn(vec![put("/t/a/x", 1), unused_branch.clone()], Vec::new());
    let unknown_lease = put_with("/t/a/x", pb::PutRequest { lease: 9, ..Default::default() });
    let failing = txn(vec![many_puts("/t/a/", 2), unknown_lease], Vec::new());
    let get = pb::request_op::Request::RequestRange(range("/t/a/x", ""));
    let get = pb::RequestOp { request: Some(get) };
    let large_response = txn(vec![put("/t/a/x", LARGE), get, unused_branch.clone()], Vec::new());

    let cases = [(unused_branch, true), (nested, true), (large_response, true), (failing, false)];
    for (op, succeeds) in cases {
        let in_flight = tenants.commit("a", op).await;
        let other = tenants.commit("b", put("/t/b/1", 1)).await;
        assert_eq!(tenants.finish(in_flight).await.is_ok(), succeeds);
        tenants.finish(other).await.unwrap();
    }
    tenants.call("a", put("/t/a/1", 1)).await.unwrap();
}

#[tokio::test]
async fn large_transaction_uses_up_only_the_rate_of_its_tenant() {
    let mut tenants = Tenants::start("debt", rate_limit(1), rate_limit(10)).await;
    tenants.call("a", many_puts("/t/a/", 2)).await.unwrap();

    tenants.call("b", put("/t/b/1", 1)).await.unwrap();
    assert!(is_over_quota(&tenants.call("a", put("/t/a/1", 1)).await));
}

#[tokio::test]
async fn lock_and_campaign_above_a_quota_keep_the_code_of_the_refusal() {
    let mut tenants = Tenants::start("lock", keys_limit(1), Limits::default()).await;
    tenants.call("a", put("/t/a/1", 1)).await.unwrap();

    let server = tenants.server.clone();
    let calls = tokio::spawn(async move {
        let lock = LockRequest { name: "/t/a/lock".into(), lease: 0 };
        let campaign = CampaignRequest { name: "/t/a/election".into(), ..Default::default() };
        [
            server.lock(&caller("a"), lock).await.map(drop),
            server.campaign(&caller("a"), campaign).await.map(drop),
        ]
    });
    for result in tenants.finish(calls).await {
        assert!(is_over_quota(&result), "{result:?}");
    }
}

#[tokio::test]
async fn refusal_blames_history_only_if_a_compaction_would_make_room() {
    let mut tenants = Tenants::start("history", bytes_limit(1000), Limits::default()).await;
    for _ in 0..2 {
        tenants.call("a", put("/t/a/1", 400)).await.unwrap();
    }

    let refusal = tenants.call("a", put("/t/a/2", 400)).await.unwrap_err();
    assert!(refusal.message.contains("the cause is history"), "{refusal}");
    assert!(refusal.message.contains("stay until a client compacts them"), "{refusal}");
    let refusal = tenants.call("a", put("/t/a/2", 900)).await.unwrap_err();
    assert!(!refusal.message.contains("the cause is history"), "{refusal}");

    tenants.compact().await;
    tenants.call("a", put("/t/a/2", 400)).await.unwrap();
    let refusal = tenants.call("a", put("/t/a/3", 400)).await.unwrap_err();
    assert!(!refusal.message.contains("the cause is history"), "{refusal}");
}

#[tokio::test]
async fn report_lists_the_use_of_each_prefix_with_the_fullest_first() {
    let mut tenants = Tenants::start("report", bytes_limit(BYTES), Limits::default()).await;
    tenants.call("a", put("/t/a/1", 10_000)).await.unwrap();
    tenants.call("b", put("/t/b/1", 20_000)).await.unwrap();
    tenants.compact().await;

    let server = tenants.server.clone();
    let check = async move { server.self_check(&caller("root"), Default::default()).await };
    let report = tenants.finish(tokio::spawn(check)).await.unwrap().quotas.unwrap();

    assert_eq!(report.prefixes.len(), 3);
    for (row, prefix) in report.prefixes.iter().zip(["/t/b/", "/t/a/", "/t/"]) {
        assert_eq!(row.prefix, prefix);
        assert_eq!(row.bytes, tenants.bytes(prefix));
        assert_eq!(row.keys, tenants.keys(prefix));
    }
}
