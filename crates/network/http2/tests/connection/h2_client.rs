//! An echo server on a connection, with the `h2` crate as an independent client.

use std::time::Instant;

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use http2::block::{self, GRPC_HEADERS, GRPC_OK};
use http2::{Closed, Config, Connection, Event};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::{JoinHandle, JoinSet};

use crate::peer::Peer;

/// Echoes each request's `echo` header and body, and reads a body only as fast as the client reads
/// the echo. A request for `/stop` starts a shutdown.
async fn serve(mut socket: DuplexStream) -> Closed {
    let config = Config { stream_window: 70_000, send_buffer_bytes: 20_000, ..Config::default() };
    let now = Instant::now();
    let mut peer = Peer::<()> { server: Connection::new(config, now), now };
    let (mut buffer, mut count) = (vec![0; 9973], 0);
    loop {
        let mut input = &buffer[..count];
        while let Some(event) = peer.server.next_event(&mut input, now) {
            echo(&mut peer.server, event);
        }
        socket.write_all(&peer.read()).await.unwrap();
        if let Some(reason) = peer.server.closed() {
            socket.shutdown().await.unwrap();
            while socket.read(&mut buffer).await.unwrap() > 0 {}
            return reason;
        }
        count = 0;
        if !peer.server.has_events() {
            count = socket.read(&mut buffer).await.unwrap();
            assert_ne!(count, 0);
        }
    }
}

fn echo(server: &mut Connection<()>, event: Event<'_>) {
    match event {
        Event::Request { stream, end } => {
            let mut headers = GRPC_HEADERS.to_vec();
            for field in server.head().fields().filter(|field| field.name == b"echo") {
                block::field(&mut headers, field.name, field.value);
            }
            if server.head().path() == b"/stop" {
                server.shut_down(Instant::now());
            }
            server.send_headers(stream, &headers, end);
        }
        Event::Data { stream, data, end } => {
            server.send_shared(stream, Bytes::copy_from_slice(data));
            if end {
                server.send_trailers(stream, GRPC_OK);
            } else if server.is_writable(stream) {
                server.release(stream, usize::MAX);
            }
        }
        Event::Writable { stream } => server.release(stream, usize::MAX),
        Event::Reset { code, .. } => panic!("reset with {code:?}"),
    }
}

async fn connect(builder: &mut Builder) -> (SendRequest<Bytes>, JoinHandle<Closed>) {
    let (client, server) = tokio::io::duplex(16 << 20);
    let server = tokio::spawn(serve(server));
    let (sender, connection) =
        builder.max_header_list_size(1 << 20).handshake(client).await.unwrap();
    tokio::spawn(connection);
    (sender, server)
}

async fn call(sender: SendRequest<Bytes>, path: &str, header: Vec<u8>, size: usize) {
    let request = http::Request::post(format!("http://host{path}")).header("echo", &header[..]);
    let mut sender = sender.ready().await.unwrap();
    let (response, mut body) = sender.send_request(request.body(()).unwrap(), false).unwrap();
    let data: Bytes = (0..size).map(|index| ((index + size) % 251) as u8).collect();
    body.send_data(data.clone(), true).unwrap();
    let (head, mut response) = response.await.unwrap().into_parts();
    assert_eq!(head.status, 200);
    assert_eq!(head.headers["content-type"], "application/grpc");
    assert_eq!(head.headers["echo"].as_bytes(), header);
    let mut echoed = Vec::new();
    while let Some(piece) = response.data().await {
        let piece = piece.unwrap();
        response.flow_control().release_capacity(piece.len()).unwrap();
        echoed.extend_from_slice(&piece);
    }
    assert!(echoed == data, "{} of {size} bytes", echoed.len());
    assert_eq!(response.trailers().await.unwrap().unwrap()["grpc-status"], "0");
}

#[tokio::test]
async fn concurrent_calls_are_echoed_through_small_and_large_windows() {
    for (window, table) in [(3000, 0), (65_535, 4096), (4 << 20, 65_536)] {
        let (sender, server) =
            connect(Builder::new().initial_window_size(window).header_table_size(table)).await;
        // The settings are in effect after one round trip.
        call(sender.clone(), "/", Vec::new(), 1).await;
        let mut calls = JoinSet::new();
        for number in 0..200 {
            let size = if number % 50 == 0 { 300_000 } else { number * 7 };
            let header = format!("value {}", number % 150).into_bytes();
            calls.spawn(call(sender.clone(), "/", header, size));
        }
        calls.join_all().await;
        call(sender.clone(), "/stop", Vec::new(), 200_000).await;
        assert_eq!(server.await.unwrap(), Closed::Drained);
    }
}

/// h2 encodes every value with Huffman codes.
#[tokio::test]
async fn large_headers_of_all_valid_bytes_are_echoed() {
    let (sender, _server) = connect(&mut Builder::new()).await;
    let valid: Vec<u8> = (b'!'..=255).filter(|byte| *byte != 0x7f).collect();
    call(sender, "/", [&valid.repeat(200)[..], b" \t."].concat(), 1).await;
}
