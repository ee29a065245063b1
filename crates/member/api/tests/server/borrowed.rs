//! Which calls run in a borrowed poll, whose thread may carry heartbeats.

use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use api::{Quotas, Server};
use flow::quota::Quota;
use futures_util::FutureExt;
use grpc::Grpc;
use harness::poll::until_async;
use http2::{Connection, Event, Exchange, PREFACE};
use lend::{Lendable, POLL_BYTES_MAX};
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{self as pb, WatchRequest};
use service::{Remote, Service};
use tokio::sync::oneshot;

use crate::every_rpc::lose_quorum;
use crate::fixture::{TestMember, anonymous, range};
use crate::tenants::{bytes_limit, put};

/// Begins `call` in a borrowed poll. Returns whether it has finished there.
async fn finishes_borrowed(call: impl Future<Output = ()> + Send + 'static) -> bool {
    let (begin, begun) = oneshot::channel();
    let (finish, finished) = oneshot::channel();
    let mut connection = Lendable::new(Box::pin(async move {
        begun.await.unwrap();
        tokio::task::unconstrained(call).await;
        finish.send(lend::is_borrowed()).unwrap();
        Ok(())
    }));

    assert!((&mut connection).now_or_never().is_none());
    lend::scope(|| begin.send(()).unwrap());
    connection.await.unwrap();
    finished.await.unwrap()
}

async fn reads_borrowed(member: &TestMember, key: &str, range_end: &str) -> bool {
    let server = member.server.clone();
    let request = pb::RangeRequest { serializable: true, ..range(key, range_end) };
    finishes_borrowed(async move {
        let reply = server.range(&anonymous(), request).await.unwrap();
        assert_eq!(reply.into_whole().await.unwrap().kvs.len(), 1);
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn borrowed_poll_reads_only_one_small_record_from_memory() {
    let member = TestMember::start("borrowed-reads").await;
    member.set("small", "v").await;
    for number in 0..20 {
        member.set(&format!("filler-{number}"), &"v".repeat(3000)).await;
    }
    member.set("large", &"v".repeat(POLL_BYTES_MAX)).await;
    until_async("a borrowed read", async || reads_borrowed(&member, "small", "").await).await;
    assert!(!reads_borrowed(&member, "large", "").await);
    assert!(!reads_borrowed(&member, "small", "t").await);

    // The first read of the new file needs its root, and the second another leaf. The OS has both.
    member.defragment(&anonymous(), pb::DefragmentRequest {}).await.unwrap();
    for key in ["small", "filler-10"] {
        assert!(!reads_borrowed(&member, key, "").await, "{key}");
        assert!(reads_borrowed(&member, key, "").await, "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn borrowed_poll_takes_only_a_small_event() {
    let member = TestMember::start("borrowed-events").await;
    for (bytes, is_small) in [(1, true), (POLL_BYTES_MAX, false)] {
        let create = pb::WatchCreateRequest { key: "k".into(), ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut streams = Vec::new();
        for _ in 0..2 {
            let (requests, mut replies) = member.watch(&anonymous()).await.unwrap();
            requests.send(request.clone()).await;
            assert!(replies.next().await.unwrap().unwrap().created);
            streams.push(replies);
        }

        // The hub fills the outboxes in the order of their streams.
        member.set("k", &"v".repeat(bytes)).await;
        streams.pop().unwrap().next().await.unwrap().unwrap();
        let mut first = streams.pop().unwrap();
        let take = async move { _ = first.next().await.unwrap().unwrap() };
        assert_eq!(finishes_borrowed(take).await, is_small);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn borrowed_poll_renews_one_lease_but_no_batch() {
    let member = TestMember::start("borrowed-renewals").await;
    member.lease_grant(&anonymous(), pb::LeaseGrantRequest { ttl: 3600, id: 7 }).await.unwrap();
    let renews_borrowed = |count| {
        let server = member.server.clone();
        let requests = vec![pb::LeaseKeepAliveRequest { id: 7 }; count];
        finishes_borrowed(async move { _ = server.lease_keep_alives(&anonymous(), requests).await })
    };

    until_async("a borrowed renewal", async || renews_borrowed(1).await).await;
    assert!(!renews_borrowed(2).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn borrowed_poll_finishes_no_write_on_a_member_with_quotas() {
    let member = TestMember::start("borrowed-quotas").await;
    let writes_borrowed = |server: &Server, is_txn| {
        let server = server.clone();
        finishes_borrowed(async move {
            if is_txn {
                let request =
                    pb::TxnRequest { success: vec![put("/t/k", 1)], ..Default::default() };
                server.txn(&anonymous(), request).await.unwrap();
            } else {
                let request = pb::PutRequest { key: "/t/k".into(), ..Default::default() };
                server.put(&anonymous(), request).await.unwrap();
            }
        })
    };

    let file = vec![Quota { prefix: "/t/".to_owned(), limits: bytes_limit(1 << 20) }];
    let quotas = Quotas::new(member.node(), "quotas.yaml", file, &telemetry::Registry::new());
    let with_quotas = member.server.clone().with_quotas(Some(quotas));
    for is_txn in [false, true] {
        let without = async || writes_borrowed(&member.server, is_txn).await;
        until_async("a borrowed write", without).await;
        for _ in 0..20 {
            assert!(!writes_borrowed(&with_quotas, is_txn).await);
        }
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let len = (payload.len() as u32).to_be_bytes();
    [&len[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn framed(message: &impl Message) -> Vec<u8> {
    let len = (message.encoded_len() as u32).to_be_bytes();
    [&[0], &len[..], &message.encode_to_vec()].concat()
}

/// Polls a gRPC call until it waits, and returns whether it is brief.
fn is_brief(grpc: &Grpc, method: &str, encoding: &str, body: &[u8]) -> bool {
    let path = format!("/etcdserverpb.{method}");
    let mut head = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", &path),
        ("content-type", "application/grpc"),
        ("grpc-encoding", encoding),
        ("grpc-accept-encoding", encoding),
    ] {
        let (name, value) = (name.as_bytes(), value.as_bytes());
        head.extend([&[0, name.len() as u8], name, &[value.len() as u8], value].concat());
    }

    let mut connection = Connection::new(http2::Config::default(), Instant::now());
    let input = [PREFACE, &frame(4, 0, 0, &[]), &frame(1, 4, 1, &head)].concat();
    let Some(Event::Request { stream, .. }) = connection.next_event(&mut &*input, Instant::now())
    else {
        panic!("no request")
    };
    let mut exchange = grpc.session(Remote::new("@")).open(connection.head()).unwrap();

    let is_stream = method.ends_with("Watch") || method.ends_with("KeepAlive");
    exchange.receive(body, !is_stream);
    exchange.poll(&mut connection, stream, &mut Context::from_waker(Waker::noop()));
    assert!(connection.is_open(stream), "{method} does not wait");
    exchange.is_brief()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_small_calls_of_the_frequent_methods_are_brief() {
    let member = TestMember::with_options("borrowed-methods", &|options| {
        // The member stays the leader without a quorum, so every call waits.
        options.election_ticks = 100_000;
        options.settings.strict_reconfig_check = false;
    })
    .await;
    member.version_decided().await;
    lose_quorum(&member).await;
    let slow_call = Duration::MAX;
    let settings = grpc::Settings { request_bytes_max: 1 << 20, slow_call, handling_times: false };
    let grpc = Grpc::new(Arc::new(member.server.clone()), settings, None, &Default::default());

    let put = |bytes| {
        framed(&pb::PutRequest {
            key: "k".into(),
            value: vec![0; bytes].into(),
            ..Default::default()
        })
    };
    let renewal = framed(&pb::LeaseKeepAliveRequest { id: 7 });
    let time_to_live = framed(&pb::LeaseTimeToLiveRequest { id: 7, keys: true });
    for (method, encoding, body, expected) in [
        ("KV/Range", "identity", framed(&range("k", "")), true),
        ("KV/Put", "identity", put(1), true),
        ("KV/Put", "identity", put(100_000), false),
        ("KV/Put", "gzip", put(1), false),
        ("Lease/LeaseTimeToLive", "identity", time_to_live, false),
        ("Lease/LeaseKeepAlive", "identity", renewal.clone(), true),
        ("Lease/LeaseKeepAlive", "identity", renewal.repeat(2), false),
        ("Watch/Watch", "identity", Vec::new(), true),
        ("Watch/Watch", "identity", vec![0; 3], false),
    ] {
        assert_eq!(
            is_brief(&grpc, method, encoding, &body),
            expected,
            "{method}, {} B",
            body.len()
        );
    }
}
