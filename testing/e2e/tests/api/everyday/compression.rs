//! Responses to a client that uses gzip.

use std::io::Read as _;

use bytes::{Buf as _, Bytes, BytesMut};
use e2e::bad_input::raw::{frame, open};
use e2e::{Member, server_under_test};
use flate2::bufread::GzDecoder;
use harness::poll::DEADLINE;
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};

const PREFIX_BYTES: usize = 5;

/// The responses of a call with `grpc-encoding: gzip`.
struct Responses {
    body: h2::RecvStream,
    unread: BytesMut,
}

struct Received<M> {
    message: M,
    is_compressed: bool,
}

impl Responses {
    async fn of(member: &Member, method: &str, request: &impl Message) -> Self {
        let head = http::Request::post(format!("http://localhost/etcdserverpb.{method}"));
        let head = head.header("content-type", "application/grpc").header("grpc-encoding", "gzip");
        let mut client = open(&member.endpoint()).await.unwrap();
        let (response, mut body) = client.send_request(head.body(()).unwrap(), false).unwrap();
        body.send_data(frame(0, &request.encode_to_vec()), true).unwrap();

        let response = response.await.unwrap();
        assert_eq!(response.headers()["grpc-encoding"], "gzip");
        Self { body: response.into_body(), unread: BytesMut::new() }
    }

    async fn next<M: Message + Default>(&mut self) -> Received<M> {
        let mut prefix = self.read(PREFIX_BYTES).await;
        let is_compressed = prefix.get_u8() == 1;
        let mut encoded = self.read(prefix.get_u32() as usize).await;
        if is_compressed {
            let mut plain = Vec::new();
            GzDecoder::new(&encoded[..]).read_to_end(&mut plain).unwrap();
            encoded = plain.into();
        }
        Received { message: M::decode(encoded).unwrap(), is_compressed }
    }

    async fn read(&mut self, len: usize) -> Bytes {
        while self.unread.len() < len {
            let data = tokio::time::timeout(DEADLINE, self.body.data()).await.unwrap();
            let data = data.unwrap().unwrap();
            self.body.flow_control().release_capacity(data.len()).unwrap();
            self.unread.extend_from_slice(&data);
        }
        self.unread.split_to(len).freeze()
    }
}

#[tokio::test]
async fn response_is_compressed_unless_it_is_small_or_above_the_memory_budget() {
    e2e::require_oxetcd("Go etcd has no memory budget");
    // One connection may compress a response of 1 MiB.
    let member = Member::started("gzip", server_under_test(), &["--max-memory-bytes=128MiB"]);
    let api = member.api().await;
    for (key, bytes) in [(b"1", 10), (b"2", 5000), (b"3", 700_000), (b"4", 700_000)] {
        api.put(key, &key.repeat(bytes)).await.unwrap();
    }

    for (end, is_compressed) in [("2", false), ("3", true), ("4", true), ("5", false)] {
        let request = RangeRequest { key: "1".into(), range_end: end.into(), ..<_>::default() };
        let mut responses = Responses::of(&member, "KV/Range", &request).await;
        let received = responses.next::<RangeResponse>().await;
        let plain = api.kv.clone().range(request).await.unwrap().into_inner();

        assert!(received.message.kvs == plain.kvs, "up to {end}");
        assert_eq!(received.is_compressed, is_compressed, "up to {end}");
        assert_eq!(responses.body.trailers().await.unwrap().unwrap()["grpc-status"], "0");
    }
}

#[tokio::test]
async fn no_event_overtakes_one_that_is_being_compressed() {
    const SIZES: [usize; 6] = [400_000, 1, 5000, 1, 400_000, 1];
    let member = Member::started("gzip-watch", server_under_test(), &[]);
    let api = member.api().await;
    let create = WatchCreateRequest { key: "k".into(), ..<_>::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut responses = Responses::of(&member, "Watch/Watch", &create).await;
    assert!(responses.next::<WatchResponse>().await.message.created);

    for bytes in SIZES {
        api.put(b"k", &b"v".repeat(bytes)).await.unwrap();
    }

    let mut sizes = Vec::new();
    while sizes.len() < SIZES.len() {
        let Received { message, is_compressed } = responses.next::<WatchResponse>().await;
        assert!(is_compressed || message.encoded_len() < 1024);
        sizes.extend(message.events.into_iter().map(|event| event.kv.unwrap().value.len()));
    }
    assert_eq!(sizes, SIZES);
}
