//! What becomes of the client's connections when a request times out or is cancelled.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use bytes::Bytes;
use harness::poll::DEADLINE;
use http::{HeaderMap, Method};
use peer::client::{Client, Error, Request, Response};
use peer::{Connector, Io, PeerUrl};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;

const SHORT: Duration = Duration::from_millis(20);
const CONNECTIONS_MAX: usize = 4;

/// Connects in memory, and sends the peer's end of each connection to the test.
struct Network {
    is_dns_silent: AtomicBool,
    accepted: mpsc::Sender<DuplexStream>,
}

impl Connector for Network {
    fn connect<'a>(
        &'a self,
        _: &'a PeerUrl,
    ) -> std::pin::Pin<Box<dyn Future<Output = io::Result<Box<dyn Io>>> + Send + 'a>> {
        Box::pin(async {
            if self.is_dns_silent.load(SeqCst) {
                return std::future::pending().await;
            }
            let (near, far) = tokio::io::duplex(4096);
            self.accepted.try_send(far).unwrap();
            Ok(Box::new(near) as Box<dyn Io>)
        })
    }
}

struct Fixture {
    client: Client,
    network: Arc<Network>,
    accepted: mpsc::Receiver<DuplexStream>,
    /// The peer's end of the connection that the next request takes.
    newer: DuplexStream,
    older: DuplexStream,
}

/// A client with two idle connections.
async fn connected() -> Fixture {
    let (sender, mut accepted) = mpsc::channel(CONNECTIONS_MAX);
    let network = Arc::new(Network { is_dns_silent: AtomicBool::new(false), accepted: sender });
    let client = Client::new(network.clone());

    let first = tokio::spawn(send(client.clone(), DEADLINE));
    let mut older = accepted.recv().await.unwrap();
    read_request(&mut older).await;
    let second = tokio::spawn(send(client.clone(), DEADLINE));
    let mut newer = accepted.recv().await.unwrap();
    read_request(&mut newer).await;

    respond(&mut older).await;
    first.await.unwrap().unwrap();
    respond(&mut newer).await;
    second.await.unwrap().unwrap();
    Fixture { client, network, accepted, newer, older }
}

async fn send(client: Client, timeout: Duration) -> Result<Response, Error> {
    let request = Request {
        method: Method::POST,
        url: &"http://m1:2380".parse().unwrap(),
        path: "/leases",
        headers: HeaderMap::new(),
        body: Bytes::from_static(b"$"),
        timeout,
        response_bytes_max: 0,
    };
    client.send(request).await
}

async fn read_request(stream: &mut DuplexStream) {
    let read = async { while stream.read_u8().await.expect("the connection is open") != b'$' {} };
    tokio::time::timeout(DEADLINE, read).await.unwrap();
}

async fn respond(stream: &mut DuplexStream) {
    let response = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
    stream.write_all(response).await.expect("the connection is open");
}

/// Asserts that two concurrent requests use the fixture's two connections.
async fn assert_both_connections_work(Fixture { client, newer, older, .. }: &mut Fixture) {
    let requests = [(); 2].map(|()| tokio::spawn(send(client.clone(), DEADLINE)));
    read_request(newer).await;
    read_request(older).await;

    respond(newer).await;
    respond(older).await;
    for request in requests {
        request.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn timeout_closes_no_connection_while_none_can_be_dialed() {
    let mut fixture = connected().await;
    fixture.network.is_dns_silent.store(true, SeqCst);

    let outcome = send(fixture.client.clone(), SHORT).await;
    assert!(matches!(outcome, Err(Error::Timeout { .. })), "{outcome:?}");
    read_request(&mut fixture.newer).await;
    respond(&mut fixture.newer).await;

    assert_both_connections_work(&mut fixture).await;
}

#[tokio::test]
async fn cancellation_closes_no_connection_while_none_can_be_dialed() {
    let mut fixture = connected().await;
    fixture.network.is_dns_silent.store(true, SeqCst);

    let request = tokio::spawn(send(fixture.client.clone(), DEADLINE));
    read_request(&mut fixture.newer).await;
    request.abort();
    request.await.unwrap_err();
    respond(&mut fixture.newer).await;

    assert_both_connections_work(&mut fixture).await;
}

#[tokio::test]
async fn timeout_replaces_all_connections_once_a_dial_succeeds() {
    let Fixture { client, mut accepted, newer, older, .. } = connected().await;

    send(client.clone(), SHORT).await.unwrap_err();
    for mut stream in [newer, older] {
        let mut unread = Vec::new();
        tokio::time::timeout(DEADLINE, stream.read_to_end(&mut unread)).await.unwrap().unwrap();
    }

    let request = tokio::spawn(send(client, DEADLINE));
    let mut replacement = accepted.recv().await.unwrap();
    read_request(&mut replacement).await;
    respond(&mut replacement).await;
    request.await.unwrap().unwrap();
}
