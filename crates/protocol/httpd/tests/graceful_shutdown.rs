//! The frames that an HTTP/2 client reads during a graceful shutdown.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use http::Response;
use http_body_util::Full;
use httpd::{Address, Availability, Limits, Listener, Security, serve};
use hyper::service::service_fn;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

#[derive(Debug)]
struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
    payload: Vec<u8>,
}

/// A server in which each request waits for a permit.
struct Slow {
    address: SocketAddr,
    started: Arc<Semaphore>,
    permits: Arc<Semaphore>,
    stop: watch::Sender<bool>,
    task: tokio::task::JoinHandle<()>,
}

impl Slow {
    async fn start() -> Self {
        Self::with_limits(Limits::default()).await
    }

    async fn with_limits(limits: Limits) -> Self {
        let any = Address::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        let listener = Listener::bind(&any).await.unwrap();
        let Address::Tcp(address) = listener.local().unwrap() else { panic!("no TCP address") };
        let (stop, stopped) = watch::channel(false);
        let (started, permits) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
        let (has_started, permitted) = (Arc::clone(&started), Arc::clone(&permits));
        let service = move |_| {
            let (has_started, permitted) = (Arc::clone(&has_started), Arc::clone(&permitted));
            service_fn(move |_| {
                has_started.add_permits(1);
                let permitted = Arc::clone(&permitted);
                async move {
                    permitted.acquire().await.unwrap().forget();
                    let body = Full::new(bytes::Bytes::from_static(b"here"));
                    Ok::<_, Infallible>(Response::new(body))
                }
            })
        };
        let task = serve(listener, Security::Plain, service, limits, stopped);
        Self { address, started, permits, stop, task: tokio::spawn(task) }
    }
}

/// A client that reads and writes raw frames.
struct Client {
    stream: TcpStream,
}

impl Client {
    async fn connect(address: SocketAddr) -> Self {
        let mut client = Self { stream: TcpStream::connect(address).await.unwrap() };
        client.stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        client.send(SETTINGS, 0, 0, &[]).await;
        client
    }

    async fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let mut frame = (payload.len() as u32).to_be_bytes()[1..].to_vec();
        frame.extend([kind, flags]);
        frame.extend(stream.to_be_bytes());
        frame.extend(payload);
        self.stream.write_all(&frame).await.unwrap();
    }

    /// Sends `GET http:///`, using only HPACK's static table.
    async fn request(&mut self, stream: u32) {
        self.send(HEADERS, END_STREAM | END_HEADERS, stream, &[0x82, 0x86, 0x84]).await;
    }

    /// The next frame; `None` if the connection was closed cleanly.
    async fn read(&mut self) -> Option<Frame> {
        let mut head = [0; 9];
        match self.stream.read_exact(&mut head).await {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return None,
            Err(error) => panic!("the connection is broken: {error}"),
        }
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        self.stream.read_exact(&mut payload).await.unwrap();
        let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
        Some(Frame { kind: head[3], flags: head[4], stream, payload })
    }

    async fn read_until(&mut self, kind: u8, flags: u8) -> Frame {
        loop {
            let frame = self.read().await.expect("more frames");
            if (frame.kind, frame.flags) == (kind, flags) {
                return frame;
            }
        }
    }

    /// Waits until the server has shut down its write side, without reading.
    async fn wait_for_close(&self) {
        while !self.stream.ready(Interest::READABLE).await.unwrap().is_read_closed() {
            tokio::task::yield_now().await;
        }
    }
}

/// The last stream ID and the error code of a GOAWAY frame.
fn goaway(frame: &Frame) -> (u32, u32) {
    let number = |at: usize| u32::from_be_bytes(frame.payload[at..at + 4].try_into().unwrap());
    (number(0), number(4))
}

async fn within<T>(test: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), test).await.expect("the test finishes in time")
}

#[tokio::test]
async fn requests_that_race_with_shutdown_complete_without_a_reset() {
    within(async {
        let server = Slow::start().await;
        let mut client = Client::connect(server.address).await;
        client.read_until(SETTINGS, ACK).await;
        client.request(1).await;
        server.started.acquire().await.unwrap().forget();

        server.stop.send(true).unwrap();
        // The first GOAWAY excludes no stream, but forbids new ones.
        assert_eq!(goaway(&client.read_until(GOAWAY, 0).await), (u32::MAX >> 1, 0));
        let ping = client.read_until(PING, 0).await;
        // A request that was sent before the client read the GOAWAY.
        client.request(3).await;
        client.send(PING, ACK, 0, &ping.payload).await;
        server.started.acquire().await.unwrap().forget();
        assert_eq!(goaway(&client.read_until(GOAWAY, 0).await), (3, 0));

        server.permits.add_permits(2);
        client.wait_for_close().await;
        // Frames that the client sends before it has read the responses; the server discards them.
        for _ in 0..3 {
            client.send(WINDOW_UPDATE, 0, 0, &[0, 0, 0, 1]).await;
        }
        let mut completed = Vec::new();
        while let Some(frame) = client.read().await {
            if frame.kind == DATA && frame.flags & END_STREAM != 0 {
                completed.push(frame.stream);
            }
        }
        completed.sort_unstable();
        assert_eq!(completed, [1, 3]);
        drop(client);
        server.task.await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn client_that_never_closes_does_not_block_shutdown() {
    within(async {
        let server = Slow::start().await;
        let mut client = Client::connect(server.address).await;
        client.read_until(SETTINGS, ACK).await;
        server.stop.send(true).unwrap();
        let ping = client.read_until(PING, 0).await;
        client.send(PING, ACK, 0, &ping.payload).await;
        client.wait_for_close().await;
        server.task.await.unwrap();
    })
    .await;
}

/// All tasks share one thread, so the connection's task is asleep whenever the client has read its
/// output.
#[tokio::test]
async fn idle_connection_gets_goaway_when_the_member_leaves_service() {
    within(async {
        let (outage, receiver) = watch::channel(None);
        let availability = Availability::new(receiver, |_| true);
        let server = Slow::with_limits(Limits { availability, ..Limits::default() }).await;
        let mut client = Client::connect(server.address).await;
        client.read_until(SETTINGS, ACK).await;

        outage.send_replace(Some(service::Outage::Diverged));
        assert_eq!(goaway(&client.read_until(GOAWAY, 0).await), (u32::MAX >> 1, 0));
    })
    .await;
}
