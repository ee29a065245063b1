//! Large requests beyond the memory budget of a member, on gRPC, the JSON gateway and the v2 API.

use std::io::Write;

use bytes::Bytes;
use e2e::bad_input::raw;
use e2e::http_client::HttpClient;
use e2e::{Member, runtime, server_under_test};
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use harness::poll::{self, DEADLINE};
use http::{Method, Request, StatusCode};
use prost::Message;
use proto::etcdserverpb::PutRequest;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

const VALUE_BYTES: usize = 1_400_000;
const FORM: &str = "application/x-www-form-urlencoded";

fn start(name: &str) -> Member {
    let flags = ["--max-memory-bytes=536870912", "--enable-v2", "--unsafe-no-fsync"];
    Member::started(name, server_under_test(), &flags)
}

fn address(member: &Member) -> String {
    format!("127.0.0.1:{}", member.client_port())
}

fn large_put(lease: i64) -> Vec<u8> {
    let value = vec![b'v'; VALUE_BYTES].into();
    PutRequest { key: "large".into(), value, lease, ..PutRequest::default() }.encode_to_vec()
}

/// Starts a put with this body, or with the start of it.
async fn send_put(
    client: &SendRequest<Bytes>,
    body: &Bytes,
    is_whole: bool,
) -> (ResponseFuture, SendStream<Bytes>) {
    let request = Request::post("http://localhost/etcdserverpb.KV/Put")
        .header("content-type", "application/grpc")
        .header("grpc-encoding", "gzip");
    let mut client = client.clone().ready().await.unwrap();
    let (response, mut stream) = client.send_request(request.body(()).unwrap(), false).unwrap();
    stream.send_data(body.clone(), is_whole).unwrap();
    (response, stream)
}

/// Sends the start of a large HTTP/1 request.
async fn start_post(member: &Member, path: &str, start: &str) -> TcpStream {
    let mut socket = TcpStream::connect(address(member)).await.unwrap();
    let head = format!("POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: {FORM}");
    let body = start.to_owned() + &"A".repeat(20_000);
    let request = format!("{head}\r\nContent-Length: 2000000\r\n\r\n{body}");
    socket.write_all(request.as_bytes()).await.unwrap();
    socket
}

#[test]
fn stalled_uploads_hold_no_memory_against_other_clients() {
    let member = start("overload-stalled");
    runtime().block_on(async {
        let stalled = raw::open(&address(&member)).await.unwrap();
        let half = raw::frame(0, &large_put(0)).slice(..100_000);
        let (mut streams, mut sockets) = (Vec::new(), Vec::new());
        for _ in 0..8 {
            streams.push(send_put(&stalled, &half, false).await);
            sockets.push(start_post(&member, "/v3/kv/put", r#"{"value":""#).await);
            sockets.push(start_post(&member, "/v2/keys/a", "value=").await);
        }
        poll::until("uploads wait for memory", || {
            let metrics = harness::http_get(member.client_port(), "/metrics").unwrap().body;
            metrics.contains(r#"etcd_server_client_held_back_total{cause="memory""#)
        });

        let api = member.api().await;
        timeout(DEADLINE, api.put(b"grpc", &[b'v'; 200_000])).await.unwrap().unwrap();
        let mut http = HttpClient::new(address(&member).parse().unwrap(), None);
        http.headers.push(("content-type", FORM.to_owned()));
        let value = "A".repeat(200_000);
        for (path, body, status) in [
            ("/v3/kv/put", format!(r#"{{"key":"AA==","value":"{value}"}}"#), StatusCode::OK),
            ("/v2/keys/b", format!("value={value}"), StatusCode::CREATED),
        ] {
            let response = timeout(DEADLINE, http.send(Method::POST, path, &body)).await;
            assert_eq!(response.unwrap().unwrap().status(), status, "{path}");
        }

        let (response, mut stream) = streams.remove(0);
        stream.send_data(raw::frame(0, &large_put(0)).slice(half.len()..), true).unwrap();
        let response = timeout(DEADLINE, response).await.unwrap().unwrap();
        assert_eq!(response.headers().get("grpc-status"), None, "a stalled upload can continue");
    });
}

#[test]
#[ignore = "decompresses and logs 280 MB"]
fn compressed_puts_in_flight_use_bounded_memory() {
    let member = start("overload-gzip");
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    // The lease does not exist, so only the WAL grows.
    encoder.write_all(&large_put(7)).unwrap();
    let body = raw::frame(1, &encoder.finish().unwrap());
    runtime().block_on(async {
        let mut puts = Vec::new();
        for _ in 0..4 {
            let client = raw::open(&address(&member)).await.unwrap();
            for _ in 0..50 {
                puts.push(send_put(&client, &body, true).await);
            }
        }
        member.api().await.put(b"small", b"v").await.unwrap();
        for (response, _stream) in puts {
            let response = timeout(DEADLINE, response).await.unwrap().unwrap();
            assert_eq!(response.headers()["grpc-status"], "5", "{response:?}");
        }
    });
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", member.server().pid())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let peak_kib: u64 = peak.trim().trim_end_matches(" kB").parse().unwrap();
    assert!(peak_kib < 256 << 10, "{peak_kib} KiB");
}
