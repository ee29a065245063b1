//! Tests of large range responses and their memory budget.

use std::task::{Context, Waker};

use prost::Message;
use service::{Caller, ChunkedRange, ConnectionId, RangeReply, Service};

use crate::fixture::{TestMember, anonymous, range};

async fn list(server: &api::Server) -> ChunkedRange {
    match server.range_chunked(&anonymous(), range("k", "l")).await.unwrap() {
        RangeReply::Chunked(chunked) => chunked,
        RangeReply::Whole(_) => panic!("a large response is whole"),
    }
}

/// The whole message, and the length of its first chunk, which is about 1 MiB if it is read from
/// the store and a quarter of that from memory.
async fn receive(mut response: ChunkedRange) -> (Vec<u8>, usize) {
    let mut message = response.chunks.next().await.unwrap().unwrap().to_vec();
    let first = message.len();
    while let Some(chunk) = response.chunks.next().await {
        message.extend_from_slice(&chunk.unwrap());
    }
    assert_eq!(message.len(), response.bytes);
    (message, first)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_do_not_read_neither_block_others_nor_lose_their_response() {
    let member = TestMember::start("large-range").await;
    for number in (0..50).rev() {
        member.set(&format!("k{number:02}"), &number.to_string().repeat(50_000)).await;
    }
    let expected = member.range(&anonymous(), range("k", "l")).await.unwrap().encode_to_vec();
    // Room for one response.
    let server = api::Server::clone(&member).with_response_budget(expected.len() * 3 / 2);
    let (held, stalled) = (list(&server).await, list(&server).await);
    assert_eq!(held.count, 50);
    let (message, first) = receive(list(&server).await).await;
    assert!(message == expected && first > 1 << 20);

    let revision = member.set("k49", "changed").await;
    member.compact_at(revision).await.unwrap();
    let (message, first) = receive(stalled).await;
    assert!(message == expected && first > 1 << 20);
    let (message, first) = receive(held).await;
    assert!(message == expected && first < 1 << 19);
    let (_, first) = receive(list(&server).await).await;
    assert!(first < 1 << 19, "the budget is not returned");
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_with_64_unread_responses_waits_and_others_do_not() {
    let member = TestMember::start("unread-ranges").await;
    for key in ["k1", "k2"] {
        member.set(key, &"v".repeat(300_000)).await;
    }
    let connect = || Caller { connection: Some(ConnectionId::unique()), ..anonymous() };
    let (stalled, other) = (connect(), connect());
    let mut unread = Vec::new();
    for _ in 0..64 {
        unread.push(member.range_chunked(&stalled, range("k", "l")).await.unwrap());
    }
    // Other metadata does not make it another connection.
    let stalled = Caller { token: Some("new".to_owned()), requires_leader: true, ..stalled };
    let mut waiting = member.range_chunked(&stalled, range("k", "l"));
    for _ in 0..20 {
        assert!(waiting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        member.range_chunked(&other, range("k", "l")).await.unwrap();
    }
    unread.pop();
    assert!(matches!(waiting.await, Ok(RangeReply::Chunked(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn small_response_is_whole() {
    let member = TestMember::start("small-range").await;
    member.set("k", "v").await;
    let expected = member.range(&anonymous(), range("k", "l")).await.unwrap();
    let reply = member.range_chunked(&anonymous(), range("k", "l")).await.unwrap();
    assert!(matches!(reply, RangeReply::Whole(response) if response == expected));
}
