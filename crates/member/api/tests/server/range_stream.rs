//! Tests of how `RangeStream` cuts a list into chunks, and of what the chunks wait for and hold.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use prost::Message;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{self as pb, RangeRequest};
use proto::raw::RangeResponse;
use service::dispatch::AnyRequest;
use service::{Method, Reply, Service};

use crate::fixture::{TestMember, anonymous, chunks, range};
use crate::large_response::{connect, txn};

/// A member with the keys `000`, `001` and so on, of 4 kB each.
async fn filled(name: &str, hundreds: usize) -> TestMember {
    fill(TestMember::start(name).await, hundreds).await
}

async fn fill(member: TestMember, hundreds: usize) -> TestMember {
    for hundred in 0..hundreds {
        let puts = (0..100).map(|number| {
            let key = format!("{hundred}{number:02}").into();
            let value = vec![0; 4000].into();
            Request::RequestPut(pb::PutRequest { key, value, ..Default::default() })
        });
        member.txn(&anonymous(), txn(puts)).await.unwrap();
    }
    member
}

fn first_keys(limit: i64) -> RangeRequest {
    RangeRequest { limit, ..range("0", "a") }
}

/// Reads a stream in a single poll, on a thread that cannot spawn a task.
fn stream_without_runtime(server: &api::Server, request: RangeRequest) -> Vec<RangeResponse> {
    let request = RangeRequest { serializable: true, ..request };
    let read = async { chunks(server.range_stream(&connect(), request).await?).await };
    let poll = || pin!(read).poll(&mut Context::from_waker(Waker::noop()));
    match std::thread::scope(|scope| scope.spawn(poll).join().unwrap()) {
        Poll::Ready(all) => all.unwrap(),
        Poll::Pending => panic!("the stream waits"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn short_list_is_one_chunk_that_needs_no_other_task() {
    let member = filled("short-list", 1).await;
    for request in [range("a", "b"), range("007", ""), first_keys(30), first_keys(500)] {
        let expected = member.range(&anonymous(), request.clone()).await.unwrap();
        assert!(stream_without_runtime(&member, request) == [expected]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn header_and_count_are_in_the_last_chunk_with_keys() {
    let member = filled("last-chunk", 7).await;
    // One chunk holds 391 keys. Those of a longer list end after 293 and 586.
    for keys in [70, 391, 392, 586, 587, 700] {
        for request in [first_keys(keys), range("0", &format!("{keys:03}"))] {
            let expected = member.range(&anonymous(), request.clone()).await.unwrap();
            let all =
                chunks(member.range_stream(&connect(), request).await.unwrap()).await.unwrap();
            assert!(all.iter().all(|chunk| !chunk.kvs.is_empty() && chunk.encoded_len() < 2 << 20));
            let mut last = all.last().unwrap().clone();
            last.kvs = all.into_iter().flat_map(|chunk| chunk.kvs).collect();
            assert!(last == expected, "{keys}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn short_list_does_not_wait_for_large_responses_even_if_it_needs_the_disk() {
    let member = filled("short-beside-large", 2).await;
    let server = api::Server::clone(&member).with_memory(0);
    let caller = connect();
    let mut unread = Vec::new();
    for _ in 0..2 {
        unread.push(server.range(&caller, first_keys(200)).await.unwrap());
    }
    for is_cached in [true, false] {
        if !is_cached {
            member.evict().await;
        }
        let stream = server.range_stream(&caller, first_keys(100)).await.unwrap();
        let all = tokio::time::timeout(harness::poll::DEADLINE, chunks(stream)).await.unwrap();
        assert_eq!(all.unwrap().iter().map(|chunk| chunk.kvs.len()).sum::<usize>(), 100);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn short_list_counts_as_a_medium_response_until_the_transport_has_sent_it() {
    let member = filled("unsent-lists", 1).await;
    let server = api::Server::clone(&member).with_memory(0);
    let caller = connect();
    let has_room =
        async || matches!(server.range(&caller, first_keys(100)).await, Ok(Reply::Whole(..)));

    // Five lists fill the connection's reserve.
    let mut unsent = Vec::new();
    for _ in 0..5 {
        let encoded = first_keys(100).encode_to_vec().into();
        let request = AnyRequest::decode(Method::RangeStream, encoded).unwrap();
        let AnyRequest::ServerStream(request) = request else { panic!("not a stream") };
        let mut stream = request.call(&server, &caller).await.unwrap();
        stream.next().await.unwrap().unwrap();
        unsent.push(stream.take_share());
    }
    assert!(!has_room().await);

    // A further list is treated as large, and loses no key to its first attempts.
    let stream = server.range_stream(&caller, first_keys(100)).await.unwrap();
    assert_eq!(chunks(stream).await.unwrap()[0].kvs.len(), 100);

    unsent.pop();
    assert!(has_room().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_lists_of_located_records_leave_room_for_medium_responses() {
    let member = TestMember::with_options("stalled-located", &|options| {
        options.limits.locations.file_bytes_min = 0;
    });
    let member = fill(member.await, 3).await;
    let is_committed = async || member.node().view().read.committed().size() > 1_200_000;
    harness::poll::until_async("the records are in the file", is_committed).await;

    let server = api::Server::clone(&member).with_memory(0);
    let caller = connect();
    let mut unread = Vec::new();
    for _ in 0..10 {
        unread.push(server.range_stream(&caller, first_keys(300)).await.unwrap());
    }

    let medium =
        tokio::time::timeout(harness::poll::DEADLINE, server.range(&caller, first_keys(100)));
    assert!(matches!(medium.await, Ok(Ok(Reply::Whole(..)))));
}
