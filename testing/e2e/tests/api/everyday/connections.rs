//! What real clients do to a connection must not hit a limit of the server's libraries.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, SendStream};
use harness::poll::DEADLINE;
use prost::Message;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest, RangeRequest, SnapshotRequest,
};
use tokio_stream::StreamExt;

use super::cluster;
use e2e::clusters::wait_for_leader;
use e2e::{Api, raise_descriptor_limit};

/// A gRPC connection on which the test decides each frame, as grpc-go sends them.
struct RawClient(SendRequest<Bytes>);

impl RawClient {
    async fn connect(endpoint: &str) -> Self {
        let stream = tokio::net::TcpStream::connect(endpoint).await.unwrap();
        let mut builder = h2::client::Builder::new();
        // grpc-go never lets unread responses block the connection, or close it as h2 does if they
        // are many and small.
        builder.data_frame_budget(usize::MAX);
        // A response can cross its call's cancellation. grpc-go ignores such frames, whereas h2
        // closes the connection after 1,024 of them.
        builder.max_local_error_reset_streams(None);
        let handshake = builder.initial_connection_window_size(16 << 20).handshake(stream);
        let (sender, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        let mut client = Self(sender);
        client.assert_put_succeeds().await;
        client
    }

    async fn open(&mut self, method: &str) -> (ResponseFuture, SendStream<Bytes>) {
        let request = http::Request::post(format!("http://localhost/etcdserverpb.{method}"))
            .header("content-type", "application/grpc");
        std::future::poll_fn(|context| self.0.poll_ready(context)).await.unwrap();
        self.0.send_request(request.body(()).unwrap(), false).unwrap()
    }

    async fn assert_put_succeeds(&mut self) {
        let (response, mut body) = self.open("KV/Put").await;
        body.send_data(frame(&PutRequest { key: "k".into(), ..Default::default() }), true).unwrap();
        let mut response = response.await.unwrap().into_body();
        response.data().await.unwrap().unwrap();
        assert_eq!(response.trailers().await.unwrap().unwrap()["grpc-status"], "0");
    }
}

fn frame(message: &impl Message) -> Bytes {
    let mut bytes = vec![0];
    bytes.put_u32(message.encoded_len() as u32);
    message.encode(&mut bytes).unwrap();
    bytes.into()
}

/// Lets the connection's task, which shares the test's thread, write what is queued.
async fn flush() {
    for _ in 0..1000 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn calls_canceled_during_a_stall_do_not_affect_their_connection() {
    let mut cluster = cluster(1);
    let member = cluster.member(0);
    let mut client = RawClient::connect(&member.endpoint()).await;
    for count in [300, 2000] {
        member.pause().unwrap();
        let mut calls = Vec::new();
        for _ in 0..count {
            let (response, mut body) = client.open("KV/Range").await;
            let range = RangeRequest { key: "k".into(), ..Default::default() };
            body.send_data(frame(&range), true).unwrap();
            calls.push((response, body));
        }
        flush().await;
        calls.iter_mut().for_each(|(_, body)| body.send_reset(Reason::CANCEL));
        flush().await;
        member.resume().unwrap();
        client.assert_put_succeeds().await;
    }
}

#[tokio::test]
async fn keep_alives_repeated_during_a_stall_do_not_affect_their_connection() {
    // clientv3 repeats a late keep-alive every 500 ms, so 12 times in a stall of 6 s.
    const LEASES: i64 = 10_000;
    const ROUNDS: i64 = 12;
    let mut cluster = cluster(1);
    let member = cluster.member(0);
    let mut client = RawClient::connect(&member.endpoint()).await;
    let (response, mut requests) = client.open("Lease/LeaseKeepAlive").await;
    requests.send_data(frame(&LeaseKeepAliveRequest { id: 1 }), false).unwrap();
    let mut responses = response.await.unwrap().into_body();
    member.pause().unwrap();
    for number in 0..LEASES * ROUNDS {
        let request = LeaseKeepAliveRequest { id: (1 << 62) + number % LEASES };
        requests.send_data(frame(&request), false).unwrap();
    }
    flush().await;
    member.resume().unwrap();
    requests.send_data(Bytes::new(), true).unwrap();
    while let Some(data) = responses.data().await {
        responses.flow_control().release_capacity(data.unwrap().len()).unwrap();
    }
    assert_eq!(responses.trailers().await.unwrap().unwrap()["grpc-status"], "0");
    client.assert_put_succeeds().await;
}

/// The TCP sockets in any state, TIME_WAIT included, whose local or remote port is `port`.
fn sockets_of_port(port: u16) -> usize {
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    table.lines().filter(|line| line.contains(&format!("0100007F:{port:04X} "))).count()
}

#[tokio::test]
#[ignore = "long run"]
async fn a_follower_forwards_renewals_over_pooled_connections() {
    const RENEWALS: usize = 3000;
    let cluster = cluster(3);
    let leader = wait_for_leader(&cluster).await;
    let mut follower = Api::connect(&cluster.endpoints()[(leader + 1) % 3], None).await;
    follower.lease.lease_grant(LeaseGrantRequest { ttl: 600, id: 7 }).await.unwrap();
    let port = cluster.members()[leader].address.peer.port();
    let before = sockets_of_port(port);
    let (requests, queue) = tokio::sync::mpsc::channel(10);
    let stream = tokio_stream::wrappers::ReceiverStream::new(queue);
    let mut responses = follower.lease.lease_keep_alive(stream).await.unwrap().into_inner();
    for _ in 0..RENEWALS / 10 {
        for _ in 0..10 {
            requests.send(LeaseKeepAliveRequest { id: 7 }).await.unwrap();
        }
        for _ in 0..10 {
            assert_eq!(responses.next().await.unwrap().unwrap().ttl, 600);
        }
    }
    let opened = sockets_of_port(port).saturating_sub(before);
    assert!(opened < 100, "{opened} sockets for {RENEWALS} renewals");
}

#[tokio::test]
async fn large_request_metadata_is_accepted() {
    let cluster = cluster(1);
    let mut api = Api::connect(&cluster.endpoints()[0], None).await;
    for bytes in [20_000, 500_000] {
        let mut request = tonic::Request::new(PutRequest { key: "k".into(), ..Default::default() });
        request.metadata_mut().insert("baggage", "x".repeat(bytes).parse().unwrap());
        api.kv.put(request).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "long run"]
async fn a_snapshot_completes_after_its_reader_paused_for_over_a_minute() {
    const MEGABYTES: usize = 16;
    let cluster = cluster(1);
    let mut api = Api::connect(&cluster.endpoints()[0], None).await;
    for number in 0..MEGABYTES {
        api.put(number.to_string().as_bytes(), &vec![b'v'; 1 << 20]).await.unwrap();
    }
    let mut chunks = api.maintenance.snapshot(SnapshotRequest {}).await.unwrap().into_inner();
    // The pause is the input of this test.
    tokio::time::sleep(Duration::from_secs(65)).await;
    let mut received = 0;
    while let Some(chunk) = chunks.message().await.unwrap() {
        received += chunk.blob.len();
    }
    assert!(received > MEGABYTES << 20);
}

fn request_version(connection: &mut TcpStream) {
    connection.set_read_timeout(Some(DEADLINE)).unwrap();
    connection.write_all(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
}

fn assert_version_response(connection: &mut TcpStream) {
    let mut response = Vec::new();
    while !response.ends_with(b"}") {
        let mut buffer = [0; 1024];
        let count = connection.read(&mut buffer).unwrap();
        assert_ne!(count, 0, "the server closed the connection");
        response.extend(&buffer[..count]);
    }
    assert!(response.starts_with(b"HTTP/1.1 200"));
}

#[test]
fn an_idle_http1_connection_outlives_the_first_request_deadline() {
    let cluster = cluster(1);
    let address = cluster.members()[0].address.client;
    let mut idle = TcpStream::connect(address).unwrap();
    request_version(&mut idle);
    assert_version_response(&mut idle);
    // The server closes a silent connection at the deadline, which shows that it has passed.
    let mut silent = TcpStream::connect(address).unwrap();
    silent.set_read_timeout(Some(DEADLINE)).unwrap();
    assert_eq!(silent.read(&mut [0]).unwrap(), 0);
    request_version(&mut idle);
    assert_version_response(&mut idle);
}

#[test]
fn a_burst_of_connections_waits_in_the_backlog() {
    let mut cluster = cluster(1);
    let member = cluster.member(0);
    member.pause().unwrap();
    let connect = |_| TcpStream::connect_timeout(&member.address.client, DEADLINE).unwrap();
    raise_descriptor_limit();
    let mut connections: Vec<TcpStream> = (0..500).map(connect).collect();
    connections.iter_mut().for_each(request_version);
    member.resume().unwrap();
    connections.iter_mut().for_each(assert_version_response);
}
