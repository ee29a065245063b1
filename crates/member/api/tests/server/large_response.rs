//! Tests of large responses and their memory budget.

use std::sync::Arc;
use std::task::{Context, Waker};

use futures_util::FutureExt;
use harness::poll::{DEADLINE, until_async};
use prost::Message;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{self as pb, RangeRequest};
use proto::raw;
use service::{Caller, Chunked, ConnectionId, Error, Reply, Service};
use tokio::time::timeout;

use crate::fixture::{TestMember, anonymous, chunks, range, refusal};

pub fn connect() -> Caller {
    Caller { connection: Some(ConnectionId::unique()), ..anonymous() }
}

fn chunked<T>(reply: Result<Reply<T>, Error>) -> Chunked {
    let Reply::Chunked(chunked) = reply.unwrap() else { panic!("a large response is whole") };
    chunked
}

async fn receive<T: Message + Default>(mut response: Chunked) -> T {
    let mut message = Vec::new();
    while let Some(chunk) = response.chunks.next().await {
        message.extend_from_slice(&chunk.unwrap());
    }
    assert_eq!(message.len(), response.bytes);
    T::decode(&message[..]).unwrap()
}

pub fn txn(requests: impl IntoIterator<Item = Request>) -> pb::TxnRequest {
    let success = requests.into_iter().map(|request| pb::RequestOp { request: Some(request) });
    pb::TxnRequest { success: success.collect(), ..pb::TxnRequest::default() }
}

/// A member with the keys `k0` to `k3` of 300 kB each, and the response to a range over them.
async fn filled(name: &str) -> (TestMember, raw::RangeResponse) {
    let member = TestMember::start(name).await;
    let mut kvs = Vec::new();
    for number in 0..4 {
        let key = format!("k{number}");
        member.set(&key, &number.to_string().repeat(300_000)).await;
        kvs.push(member.range(&anonymous(), range(&key, "")).await.unwrap());
    }
    let header = kvs[3].header;
    let kvs = kvs.into_iter().flat_map(|response| response.kvs).collect();
    (member, raw::RangeResponse { header, kvs, more: false, count: 4 })
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_response_returns_its_memory_and_survives_a_compaction() {
    let (member, expected) = filled("stalled").await;
    let stalled = chunked(member.server.range(&connect(), range("k", "l")).await);
    let revision = member.set("k3", "changed").await;
    member.compact_at(revision).await.unwrap();
    until_async("the cache is returned", async || member.response_cache_bytes() == 0).await;
    assert!(receive::<raw::RangeResponse>(stalled).await == expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_large_responses_wait_for_those_of_their_connection() {
    let (member, expected) = filled("unread-ranges").await;
    let past = member.set("a", "v").await;
    member.set("b", "v").await;
    let server = api::Server::clone(&member).with_memory(4 << 30);
    let (stalled, other) = (connect(), connect());
    let mut unread = Vec::new();
    for _ in 0..64 {
        unread.push(server.range(&stalled, range("k1", "k3")).await.unwrap());
    }
    // Other metadata does not make it another connection.
    let stalled = Caller { token: Some("new".to_owned()), requires_leader: true, ..stalled };
    let mut waiting = server.range(&stalled, range("k", "l"));
    for _ in 0..20 {
        assert!(waiting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        server.range(&other, range("k", "l")).await.unwrap();
    }
    let page = RangeRequest { limit: 1, revision: past, ..range("k", "l") };
    let reply = server.range(&stalled, page.clone()).await.unwrap();
    assert!(matches!(reply, Reply::Whole(page, _) if page.kvs == expected.kvs[..1] && page.more));
    // It reads more than a network thread may, but its response is not large.
    let (sort_target, sort_order) = (SortTarget::Value.into(), SortOrder::Descend.into());
    let last = RangeRequest { sort_target, sort_order, ..page };
    let last: raw::RangeResponse = receive(chunked(server.range(&stalled, last).await)).await;
    assert!(last.kvs == expected.kvs[3..]);
    unread.pop();
    assert!(receive::<raw::RangeResponse>(chunked(waiting.await)).await.kvs == expected.kvs);
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_is_served_while_others_hold_the_whole_budget() {
    let (member, expected) = filled("no-budget").await;
    // Two places for all connections, and one of them for each.
    let server = api::Server::clone(&member).with_memory(32 << 20);
    let mut unread = Vec::new();
    for stalled in [connect(), connect()] {
        for _ in 0..3 {
            unread.push(server.range(&stalled, range("k", "l")).await.unwrap());
        }
    }
    assert!(server.response_cache_bytes() <= 4 << 20);
    let other = connect();
    let list = chunked(server.range(&other, range("k", "l")).await);
    assert!(receive::<raw::RangeResponse>(list).await == expected);
    let stream = chunks(server.range_stream(&other, range("k", "l")).await.unwrap()).await.unwrap();
    assert!(stream.into_iter().flat_map(|chunk| chunk.kvs).eq(expected.kvs));
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_wait_neither_for_new_reads_nor_for_stalled_readers() {
    let member = TestMember::start("chunk-turns").await;
    for number in 0..40 {
        member.set(&format!("k{number}"), &"v".repeat(30_000)).await;
    }
    let request = || RangeRequest { serializable: true, ..range("k", "l") };
    let mut stalled = Vec::new();
    for _ in 0..21 {
        stalled.push(chunked(member.server.range(&connect(), request()).await));
    }
    let list = stalled.pop().unwrap();

    // Without its cache, a response reads each chunk on a blocking thread.
    until_async("the caches are returned", async || member.response_cache_bytes() == 0).await;
    for response in &mut stalled {
        let mut bytes = 0;
        while bytes < response.bytes / 3 {
            let piece = timeout(DEADLINE, response.chunks.next()).await.unwrap();
            bytes += piece.unwrap().unwrap().len();
        }
    }

    // A read that is not polled again keeps its turn. These are more than the pool has.
    let callers = Vec::from_iter((0..32).map(|_| connect()));
    let mut reads = Vec::new();
    for caller in &callers {
        let mut read = Box::pin(member.server.range(caller, request()));
        if (&mut read).now_or_never().is_none() {
            reads.push(read);
        }
    }
    let received = timeout(DEADLINE, receive::<raw::RangeResponse>(list)).await.unwrap();
    assert_eq!(received.kvs.len(), 40);

    drop(reads);
    let next = timeout(DEADLINE, member.server.range(&connect(), request())).await.unwrap();
    assert!(timeout(DEADLINE, receive::<raw::RangeResponse>(chunked(next))).await == Ok(received));
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_values_are_in_memory_only_as_far_as_the_budget_allows() {
    let (member, _) = filled("unread-gets").await;
    let (server, caller) = (api::Server::clone(&member).with_memory(0), connect());
    let mut unread = Vec::new();
    for _ in 0..7 {
        unread.push(server.range(&caller, range("k0", "")).await.unwrap());
    }
    assert!(matches!(unread[..], [.., Reply::Whole(..), Reply::Chunked(_)]));
    unread.swap_remove(0);
    assert!(matches!(server.range(&caller, range("k0", "")).await, Ok(Reply::Whole(..))));
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_and_previous_values_are_sent_in_chunks() {
    let (member, expected) = filled("large-writes").await;
    let (server, caller) = (api::Server::clone(&member).with_memory(0), connect());
    let list = || Request::RequestRange(range("k", "l"));
    let ranges = |response: raw::TxnResponse| {
        let responses = response.responses.into_iter().filter_map(|op| match op.response {
            Some(raw::Response::ResponseRange(range)) => Some(range.kvs),
            _ => None,
        });
        responses.collect::<Vec<_>>()
    };
    let read = chunked(server.txn(&caller, txn([list(), list()])).await);
    assert!(ranges(receive(read).await) == [expected.kvs.clone(), expected.kvs.clone()]);

    let delete = |key: &'static str, range_end: &'static str| pb::DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        prev_kv: true,
    };
    let request = txn([list(), Request::RequestDeleteRange(delete("k0", "")), list()]);
    let written = chunked(server.txn(&connect(), request).await);
    let put = pb::PutRequest { key: "k1".into(), prev_kv: true, ..pb::PutRequest::default() };
    let put = chunked(server.put(&caller, put).await);
    let deleted = chunked(server.delete_range(&caller, delete("k2", "l")).await);
    member.compact_at(member.set("a", "v").await).await.unwrap();

    assert!(ranges(receive(written).await) == [&expected.kvs[..], &expected.kvs[1..]]);
    assert!(receive::<raw::PutResponse>(put).await.prev_kv.unwrap() == expected.kvs[1]);
    let deleted: raw::DeleteRangeResponse = receive(deleted).await;
    assert!(deleted.prev_kvs == expected.kvs[2..] && deleted.deleted == 2);
    assert_eq!(deleted.header.unwrap().member_id, expected.header.unwrap().member_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn small_response_is_whole() {
    let member = TestMember::start("small-range").await;
    member.set("k", "v").await;
    let expected = member.range(&anonymous(), range("k", "l")).await.unwrap();
    let reply = member.server.range(&anonymous(), range("k", "l")).await.unwrap();
    assert!(matches!(reply, Reply::Whole(response, _) if response == expected));
}

/// Locks, elections and the console read such responses, for callers of any transport.
#[tokio::test(flavor = "multi_thread")]
async fn chunks_are_collected_into_one_response() {
    let (member, expected) = filled("collected").await;
    for needs_two_passes in [false, true] {
        let caller = Caller { needs_two_passes, ..connect() };
        let response = chunked(member.server.range(&caller, range("k", "l")).await);
        assert!(Reply::Chunked(response).into_whole().await == Ok(expected.clone()));
    }

    let mut cut_short = chunked(member.server.range(&connect(), range("k", "l")).await);
    cut_short.bytes += 1;
    let collected = Reply::<raw::RangeResponse>::Chunked(cut_short).into_whole().await;
    assert_eq!(refusal(collected), Some(proto::error::Error::Stopped));
}

/// Takes both places that a connection has on a server without memory.
async fn take_places(server: &api::Server, caller: &Caller) -> [Chunked; 2] {
    let list = async || chunked(server.range(caller, range("k", "l")).await);
    [list().await, list().await]
}

async fn compact_after_delete(member: &TestMember) {
    until_async("the delete is applied", async || member.get("k0", "").await.is_empty()).await;
    member.compact_at(member.set("a", "v").await).await.unwrap();
}

fn delete_all() -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true }
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_that_waits_for_a_place_skips_no_key() {
    let (member, expected) = filled("waiting-stream").await;
    let server = api::Server::clone(&member).with_memory(0);
    let caller = connect();
    let unread = take_places(&server, &caller).await;

    let mut stream = server.range_stream(&caller, range("k", "l")).await.unwrap();
    for _ in 0..20 {
        assert!(stream.next().now_or_never().is_none());
        server.range(&connect(), range("k", "l")).await.unwrap();
    }
    drop(unread);

    let received = timeout(DEADLINE, chunks(stream)).await.unwrap().unwrap();
    assert!(received.into_iter().flat_map(|chunk| chunk.kvs).eq(expected.kvs));
}

#[tokio::test(flavor = "multi_thread")]
async fn write_that_waits_for_a_place_returns_its_previous_values_after_a_compaction() {
    let (member, expected) = filled("waiting-write").await;
    let server = api::Server::clone(&member).with_memory(0);
    let caller = connect();
    let unread = take_places(&server, &caller).await;

    let mut delete = server.delete_range(&caller, delete_all());
    tokio::select! {
        biased;
        _ = &mut delete => panic!("the response has no place"),
        () = compact_after_delete(&member) => drop(unread),
    }

    let reply = timeout(DEADLINE, delete).await.unwrap();
    assert!(receive::<raw::DeleteRangeResponse>(chunked(reply)).await.prev_kvs == expected.kvs);
}

#[tokio::test(flavor = "multi_thread")]
async fn write_whose_response_is_abandoned_is_not_reported_as_failed() {
    // The response will hold more than a third of the quota.
    let member = TestMember::with_quota("abandoned-write", apply::Quota::Bytes(12 << 20)).await;
    for number in 0..16 {
        member.set(&format!("k{number}"), &"v".repeat(300_000)).await;
    }
    member.evict().await;
    let server = api::Server::clone(&member).with_memory(0);
    let caller = connect();
    let _unread = take_places(&server, &caller).await;

    let delete = timeout(DEADLINE, server.delete_range(&caller, delete_all()));
    let (reply, ()) = tokio::join!(delete, compact_after_delete(&member));
    assert_eq!(refusal(reply.unwrap()), Some(proto::error::Error::Timeout));
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_that_waits_for_a_place_stops_when_its_client_leaves() {
    let (member, _) = filled("abandoned-stream").await;
    let server = api::Server::clone(&member).with_memory(0);
    let caller = connect();
    let _unread = take_places(&server, &caller).await;

    // The task that produces the chunks holds a copy of its caller.
    let name = Arc::<str>::from("client");
    let named = Caller { common_name: Some(Arc::clone(&name)), ..caller.clone() };
    let mut stream = server.range_stream(&named, range("k", "l")).await.unwrap();
    drop(named);
    for _ in 0..20 {
        assert!(stream.next().now_or_never().is_none());
        server.range(&connect(), range("k", "l")).await.unwrap();
    }
    assert!(Arc::strong_count(&name) > 1);

    drop(stream);
    until_async("the task finishes", async || Arc::strong_count(&name) == 1).await;
}
