//! Tests of the KV service: responses, headers, errors and streams.

use std::task::Poll;

use apply::Quota;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{self as pb, AlarmType, RequestOp};
use proto::raw;
use service::{Read, Service};

use crate::fixture::{TestMember, anonymous, chunks, kvs, pairs, range, refusal};

fn put_op(key: &str) -> RequestOp {
    let put = pb::PutRequest { key: key.to_owned().into(), ..pb::PutRequest::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

fn range_op(key: &str, range_end: &str) -> RequestOp {
    RequestOp { request: Some(Request::RequestRange(range(key, range_end))) }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_response_header_has_its_revision() {
    let member = TestMember::start("headers").await;
    let status = member.status(&anonymous(), pb::StatusRequest {}).await.unwrap();
    let of_member = status.header.unwrap();
    assert_eq!((of_member.revision, of_member.member_id), (1, status.leader));
    assert!(of_member.cluster_id != 0 && of_member.raft_term > 0);
    let expected = |revision| Some(pb::ResponseHeader { revision, ..of_member });

    let put = pb::PutRequest { key: "a".into(), value: "1".into(), ..Default::default() };
    let put = member.put(&anonymous(), put).await.unwrap();
    assert_eq!(put.header, expected(2));
    let txn = pb::TxnRequest { success: vec![put_op("b"), put_op("c")], ..Default::default() };
    let txn = member.txn(&anonymous(), txn).await.unwrap();
    assert_eq!((txn.header, txn.succeeded), (expected(3), true));
    let response = member.range(&anonymous(), range("a", "\0")).await.unwrap();
    assert_eq!((response.header, response.count), (expected(3), 3));
    assert_eq!(kvs(&response.kvs), pairs(&[("a", "1"), ("b", ""), ("c", "")]));
    let read = pb::TxnRequest { success: vec![range_op("a", "c")], ..Default::default() };
    let read = member.txn(&anonymous(), read).await.unwrap();
    assert_eq!(read.header, expected(3));
    let Some(raw::Response::ResponseRange(inner)) = &read.responses[0].response else {
        panic!("{read:?}")
    };
    assert_eq!(inner.count, 2);
    let delete = pb::DeleteRangeRequest { key: "none".into(), ..Default::default() };
    let delete = member.delete_range(&anonymous(), delete).await.unwrap();
    assert_eq!((delete.header, delete.deleted), (expected(3), 0));
    let delete = pb::DeleteRangeRequest { key: "b".into(), range_end: "\0".into(), prev_kv: true };
    let delete = member.delete_range(&anonymous(), delete).await.unwrap();
    assert_eq!((delete.header, delete.deleted), (expected(4), 2));
    assert_eq!(kvs(&delete.prev_kvs), pairs(&[("b", ""), ("c", "")]));
    let compact = member.compact_at(3).await.unwrap();
    assert_eq!(compact.header, expected(4));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_return_etcd_errors() {
    let member = TestMember::start("refusals").await;
    for _ in 0..4 {
        member.set("a", "1").await;
    }
    member.compact_at(4).await.unwrap();
    assert_eq!(refusal(member.compact_at(4).await), Some(EtcdError::Compacted));
    assert_eq!(refusal(member.compact_at(9).await), Some(EtcdError::FutureRev));
    for (revision, expected) in
        [(3, Some(EtcdError::Compacted)), (4, None), (6, Some(EtcdError::FutureRev))]
    {
        for serializable in [false, true] {
            for range_end in ["", "\0"] {
                let request = pb::RangeRequest { revision, serializable, ..range("a", range_end) };
                let response = member.range(&anonymous(), request.clone()).await;
                assert_eq!(refusal(response), expected, "{revision}");
                let stream = member.range_stream(&anonymous(), request).await.unwrap();
                assert_eq!(refusal(chunks(stream).await), expected, "{revision}");
            }
        }
    }
    let unnamed = member.range(&anonymous(), range("", "b")).await;
    assert_eq!(refusal(unnamed), Some(EtcdError::EmptyKey));
    let put = pb::PutRequest { key: "a".into(), lease: 77, ..Default::default() };
    assert_eq!(refusal(member.put(&anonymous(), put).await), Some(EtcdError::LeaseNotFound));
    let put = pb::PutRequest { key: "b".into(), ignore_value: true, ..Default::default() };
    assert_eq!(refusal(member.put(&anonymous(), put).await), Some(EtcdError::KeyNotFound));
    let big =
        pb::PutRequest { key: "a".into(), value: vec![0; 2 << 20].into(), ..Default::default() };
    assert_eq!(refusal(member.put(&anonymous(), big).await), Some(EtcdError::RequestTooLarge));
    let twice = pb::TxnRequest { success: vec![put_op("a"), put_op("a")], ..Default::default() };
    assert_eq!(refusal(member.txn(&anonymous(), twice).await), Some(EtcdError::DuplicateKey));
    assert_eq!(member.try_read(Read::Linearizable).await, Ok(()));
    assert_eq!(member.try_read(Read::Serializable).await, Ok(()));
}

/// Writes `count` keys of ten digits.
pub async fn fill(member: &TestMember, count: usize) {
    let mut number = 0;
    while number < count {
        let keys = (number..count).take(128);
        let success: Vec<_> = keys.map(|number| put_op(&format!("{number:010}"))).collect();
        number += success.len();
        let txn = pb::TxnRequest { success, ..Default::default() };
        member.txn(&anonymous(), txn).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_ranges_and_streams_return_every_key_once() {
    let member = TestMember::start("large").await;
    fill(&member, 3000).await;
    let whole = member.range(&anonymous(), range("\0", "\0")).await.unwrap();
    assert_eq!((whole.kvs.len(), whole.count, whole.more), (3000, 3000, false));
    let page = pb::RangeRequest { limit: 2000, ..range("\0", "\0") };
    let page = member.range(&anonymous(), page).await.unwrap();
    assert_eq!((page.kvs.len(), page.count, page.more), (2000, 3000, true));
    let revision = whole.header.unwrap().revision;
    member.set("0000000001", "later").await;
    let earlier = pb::RangeRequest { revision, ..range("\0", "\0") };
    assert_eq!(member.range(&anonymous(), earlier).await.unwrap().kvs, whole.kvs);

    for (limit, count, more) in [(0, 3000, false), (1500, 1500, true), (3000, 3000, false)] {
        let request = pb::RangeRequest { limit, revision, ..range("\0", "\0") };
        let stream = member.with_small_chunks().range_stream(&anonymous(), request).await.unwrap();
        let all = chunks(stream).await.unwrap();
        let (last, before) = all.split_last().unwrap();
        assert!(all.len() > 3, "{} chunks", all.len());
        assert!(before.iter().all(|chunk| chunk.header.is_none() && chunk.count == 0));
        let header = last.header.unwrap();
        assert_eq!(header.revision, revision + 1);
        assert_eq!(header.member_id, whole.header.unwrap().member_id);
        assert_eq!((last.more, last.count), (more, 3000));
        let streamed: Vec<_> = all.iter().flat_map(|chunk| chunk.kvs.clone()).collect();
        assert_eq!(streamed, whole.kvs[..count]);
    }
    let count = pb::RangeRequest { count_only: true, ..range("\0", "\0") };
    let stream = member.range_stream(&anonymous(), count).await.unwrap();
    let all = chunks(stream).await.unwrap();
    assert_eq!((all.len(), all[0].count), (1, 3000));
}

/// True if a range is served on the calling thread, without a blocking task.
async fn is_read_inline(member: &TestMember, key: &str, range_end: &str) -> bool {
    let request = pb::RangeRequest { serializable: true, ..range(key, range_end) };
    let caller = anonymous();
    let mut reading = std::pin::pin!(member.range(&caller, request));
    std::future::poll_fn(|context| Poll::Ready(reading.as_mut().poll(context).is_ready())).await
}

#[tokio::test(flavor = "multi_thread")]
async fn large_range_is_read_off_the_network_thread() {
    let member = TestMember::start("heavy").await;
    for number in 0..8 {
        member.set(&format!("heavy{number}"), &"v".repeat(200 << 10)).await;
        member.set(&format!("light{number}"), "v").await;
    }
    assert!(is_read_inline(&member, "light", "lighu").await);
    assert!(is_read_inline(&member, "heavy0", "").await);
    // The blocking task may finish before the first poll.
    let mut is_offloaded = false;
    for _ in 0..100 {
        is_offloaded |= !is_read_inline(&member, "heavy", "heavz").await;
    }
    assert!(is_offloaded);
    let response = member.range(&anonymous(), range("heavy", "heavz")).await.unwrap();
    assert_eq!((response.kvs.len(), response.count, response.more), (8, 8, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_stays_at_its_revision_while_keys_change() {
    let member = TestMember::start("pinned").await;
    fill(&member, 500).await;
    let server = member.with_small_chunks();
    let mut stream = server.range_stream(&anonymous(), range("\0", "\0")).await.unwrap();
    let first = stream.next().await.unwrap().unwrap().range_response.unwrap();
    for number in 0..500 {
        let key = format!("{number:010}");
        let delete = pb::DeleteRangeRequest { key: key.into(), ..Default::default() };
        member.delete_range(&anonymous(), delete).await.unwrap();
    }
    let rest = chunks(stream).await.unwrap();
    let keys = first.kvs.len() + rest.iter().map(|chunk| chunk.kvs.len()).sum::<usize>();
    assert_eq!((keys, rest.last().unwrap().count), (500, 500));
}

#[tokio::test(flavor = "multi_thread")]
async fn full_database_rejects_requests_that_grow_it() {
    let member = TestMember::with_quota("full", Quota::Bytes(1 << 20)).await;
    member.set("small", "").await;
    let big = || pb::PutRequest {
        key: "big".into(),
        value: vec![0; 1 << 19].into(),
        ..Default::default()
    };
    let mut refused = None;
    for _ in 0..4 {
        refused = refusal(member.put(&anonymous(), big()).await);
        if refused.is_some() {
            break;
        }
    }
    assert_eq!(refused, Some(EtcdError::NoSpace));
    assert_eq!(refusal(member.put(&anonymous(), big()).await), Some(EtcdError::NoSpace));
    let nested = pb::TxnRequest { success: vec![put_op("b")], ..Default::default() };
    let nested = RequestOp { request: Some(Request::RequestTxn(nested)) };
    let txn = pb::TxnRequest { success: vec![nested], ..Default::default() };
    assert_eq!(refusal(member.txn(&anonymous(), txn).await), Some(EtcdError::NoSpace));
    let grant = pb::LeaseGrantRequest { ttl: 60, id: 1 };
    assert_eq!(refusal(member.lease_grant(&anonymous(), grant).await), Some(EtcdError::NoSpace));

    let status = member.status(&anonymous(), pb::StatusRequest {}).await.unwrap();
    assert_eq!(status.errors, [format!("memberID:{} alarm:NOSPACE ", status.leader)]);
    assert_eq!(member.health().alarms, ["NOSPACE"]);
    assert_eq!(member.get("small", "").await, pairs(&[("small", "")]));
    let delete = pb::DeleteRangeRequest { key: "big".into(), ..Default::default() };
    assert_eq!(member.delete_range(&anonymous(), delete).await.unwrap().deleted, 1);
    let get = pb::AlarmRequest::default();
    let alarms = member.alarm(&anonymous(), get).await.unwrap().alarms;
    let expected = pb::AlarmMember { member_id: status.leader, alarm: AlarmType::Nospace.into() };
    assert_eq!(alarms, [expected]);
}

/// Some etcd patch releases would execute such a transaction.
#[tokio::test(flavor = "multi_thread")]
async fn nested_put_is_not_proposed_under_a_nospace_alarm() {
    let member = TestMember::start("nested-no-space").await;
    member.version_decided().await;
    let alarm = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate.into(),
        alarm: AlarmType::Nospace.into(),
        ..Default::default()
    };
    member.alarm(&anonymous(), alarm).await.unwrap();
    let raft_index =
        async || member.status(&anonymous(), pb::StatusRequest {}).await.unwrap().raft_index;
    let before = raft_index().await;
    let nested = pb::TxnRequest { success: vec![put_op("b")], ..Default::default() };
    let nested = RequestOp { request: Some(Request::RequestTxn(nested)) };
    let txn = pb::TxnRequest { success: vec![nested], ..Default::default() };
    assert_eq!(refusal(member.txn(&anonymous(), txn).await), Some(EtcdError::NoSpace));
    assert_eq!(raft_index().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_that_need_the_disk_have_the_same_responses() {
    let member = TestMember::start("evicted").await;
    for number in 10..50 {
        member.set(&format!("k{number}"), &number.to_string().repeat(1000)).await;
    }
    let all = member.get("k", "l").await;
    member.evict().await;
    assert_eq!(member.get("k20", "").await, all[10..11]);
    member.evict().await;
    assert_eq!(member.get("k", "l").await, all);
    for success in [vec![range_op("k30", "")], vec![range_op("k30", ""), put_op("k30")]] {
        member.evict().await;
        let txn = pb::TxnRequest { success, ..pb::TxnRequest::default() };
        let response = member.txn(&anonymous(), txn).await.unwrap();
        let Some(raw::Response::ResponseRange(range)) = &response.responses[0].response else {
            panic!("{response:?}")
        };
        assert_eq!((kvs(&range.kvs), range.count), (all[20..21].to_vec(), 1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_fails_once_its_revision_is_compacted() {
    let member = TestMember::start("compacted-stream").await;
    fill(&member, 50).await;
    let server = member.with_small_chunks();
    let mut stream = server.range_stream(&anonymous(), range("\0", "\0")).await.unwrap();
    stream.next().await.unwrap().unwrap();

    member.compact_at(member.set("later", "").await).await.unwrap();
    assert_eq!(refusal(chunks(stream).await), Some(EtcdError::Compacted));
}
