//! A shutdown lets finite streams finish, on every transport.

use std::net::TcpStream;

use e2e::gateway_client::{self, Exchange};
use e2e::{Member, runtime, server_under_test};
use harness::poll::{self, DEADLINE};
use proto::etcdserverpb::{RangeRequest, SnapshotRequest};
use rustix::process::Signal;
use tokio_tungstenite::tungstenite::{self, Message};

/// Together more than flow control and the sockets buffer.
const VALUES: usize = 128;
const VALUE_BYTES: usize = 96 << 10;

fn large_member() -> Member {
    // The election timeout raises the drain time to 65 s.
    let flags = ["--election-timeout=30000", "--unsafe-no-fsync", "--max-request-bytes=200000"];
    let member = Member::started("drain", server_under_test(), &flags);
    runtime().block_on(async {
        let api = member.api().await;
        for number in 0..VALUES {
            api.put(format!("k{number}").as_bytes(), &vec![b'x'; VALUE_BYTES]).await.unwrap();
        }
    });
    member
}

fn begin_shutdown(member: &Member) {
    member.server().signal(Signal::TERM).unwrap();
    poll::until("the listener is closed", || TcpStream::connect(member.endpoint()).is_err());
}

/// The last message of a snapshot is its SHA-256.
#[track_caller]
fn assert_is_digest(message: &str) {
    let message: serde_json::Value = serde_json::from_str(message).unwrap();
    let blob = message["result"]["blob"].as_str();
    assert_eq!(blob.map(str::len), Some(44), "{}", message["error"]);
}

#[test]
fn a_snapshot_and_a_range_stream_finish_after_sigterm() {
    let (mut member, runtime) = (large_member(), runtime());
    runtime.block_on(async {
        let mut api = member.api().await;
        let mut snapshot = api.maintenance.snapshot(SnapshotRequest {}).await.unwrap().into_inner();
        let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
        let mut range = api.kv.range_stream(all).await.unwrap().into_inner();
        begin_shutdown(&member);
        let (mut keys, mut last_bytes) = (0, 0);
        while let Some(chunk) = range.message().await.unwrap() {
            keys += chunk.range_response.unwrap().kvs.len();
        }
        while let Some(chunk) = snapshot.message().await.unwrap() {
            last_bytes = chunk.blob.len();
        }
        assert_eq!((keys, last_bytes), (VALUES, 32));
    });
    assert_eq!(member.wait(DEADLINE), 143);
}

#[test]
fn snapshots_through_the_gateway_finish_after_sigterm() {
    let mut member = large_member();
    let mut http = Exchange::send(&member, "POST /v3/maintenance/snapshot", &[], b"{}");
    assert_eq!(http.head().status, 200);
    let url = format!("ws://{}/v3/maintenance/snapshot", member.endpoint());
    let (mut socket, _) = tungstenite::client(url, gateway_client::connect(&member)).unwrap();
    socket.send(Message::text("{}")).unwrap();
    socket.read().unwrap();
    begin_shutdown(&member);
    assert_is_digest(&std::iter::from_fn(move || http.line()).last().unwrap());
    // From here on, only the WebSocket keeps the server running.
    let messages = std::iter::from_fn(move || socket.read().ok().filter(Message::is_text));
    assert_is_digest(messages.last().unwrap().to_text().unwrap());
    assert_eq!(member.wait(DEADLINE), 143);
}
