//! Responses to canceled calls do not close their connection, however many arrive.

use client::grpc::etcdserverpb::kv_client::KvClient;
use http2::{PREFACE, block};
use proto::etcdserverpb::RangeRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::stream_ids::read_frame;
use crate::support::options;
use crate::waits::{pending_until, soon};

const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const END_STREAM_AND_HEADERS: u8 = 5;

/// More than h2's default limit of 1,024, and the 50 canceled streams that it remembers.
const CALLS: usize = 1200;

/// Reads up to the next frame of a kind, and returns its stream ID.
async fn next(server: &mut TcpStream, kind: u8) -> [u8; 4] {
    loop {
        let frame = read_frame(server).await.unwrap();
        if frame[3] == kind {
            return frame[5..9].try_into().unwrap();
        }
    }
}

/// A response that has only the status `NotFound`.
fn response(stream: [u8; 4]) -> Vec<u8> {
    let mut fields = block::GRPC_HEADERS.to_vec();
    block::field(&mut fields, b"grpc-status", b"5");
    [&[0, 0, fields.len() as u8, HEADERS, END_STREAM_AND_HEADERS][..], &stream, &fields].concat()
}

#[tokio::test]
async fn late_responses_fail_no_other_call() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    let channel = client::connect(&endpoint, &options()).await.unwrap();
    let range = || {
        let mut kv = KvClient::new(channel.clone());
        async move { kv.range(RangeRequest::default()).await }
    };

    let (mut server, _) = listener.accept().await.unwrap();
    server.set_nodelay(true).unwrap();
    server.read_exact(&mut [0; PREFACE.len()]).await.unwrap();
    server.write_all(&[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0]).await.unwrap();
    let waiting = tokio::spawn(range());
    let waiting_stream = soon(next(&mut server, HEADERS)).await;

    let mut responses = Vec::new();
    for _ in 0..CALLS {
        let stream = soon(pending_until(range(), next(&mut server, HEADERS))).await;
        assert_eq!(soon(next(&mut server, RST_STREAM)).await, stream);
        responses.extend(response(stream));
    }
    responses.extend(response(waiting_stream));
    server.write_all(&responses).await.unwrap();

    let status = soon(waiting).await.unwrap().unwrap_err();
    assert_eq!(status.code(), tonic::Code::NotFound, "{status}");
}
