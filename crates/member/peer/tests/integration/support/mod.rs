//! Test members that consist only of a transport and a loopback listener.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use env::{RealClock, RealDisk};
use harness::poll::{DEADLINE, until_async};
use harness::{Folder, Port};
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use peer::client::{Client, Request, Response};
use peer::{Event, Inbound, Options, PeerUrl, Transport};
use proto::raftpb::{Entry, Message, MessageType};
use snap::Snapshots;
use telemetry::Registry;
use tokio::net::{TcpListener, UnixListener};
use tokio::task::{JoinHandle, JoinSet};
use types::{ClusterId, MemberId};

pub const CLUSTER: ClusterId = ClusterId(0xc1);

/// The response head of a stream.
pub const STREAM_HEAD: &[u8] =
    b"HTTP/1.1 200 OK\r\nX-Server-Version: 3.5.16\r\nTransfer-Encoding: chunked\r\n\r\n";

pub type Served = Arc<Mutex<Vec<String>>>;

/// A transport with its listener.
pub struct Member {
    pub id: MemberId,
    pub transport: Transport,
    pub inbound: Inbound,
    pub registry: Registry,
    pub folder: Folder,
    pub address: SocketAddr,
    /// The paths that got a successful response, in order.
    pub served: Served,
    listener: Option<JoinHandle<()>>,
    /// Keeps the address reserved while the listener is closed.
    _port: Port,
}

impl Member {
    pub async fn start(id: u64) -> Self {
        Self::start_with(id, |_| {}).await
    }

    pub async fn start_with(id: u64, change: impl FnOnce(&mut Options)) -> Self {
        let folder = Folder::new("peer").unwrap();
        let clock = Arc::new(RealClock::new());
        let snapshots = Snapshots::new(Arc::new(RealDisk), Arc::clone(&clock) as _, folder.path());
        let registry = Registry::new();
        let id = MemberId(id);
        let mut options = Options::new(id, CLUSTER, snapshots, clock, registry.clone());
        let port = Port::take().unwrap();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port.number())).await.unwrap();
        let address = listener.local_addr().unwrap();
        options.advertised = vec![format!("http://{address}")];
        // The timeouts of requests scale with this one.
        options.dial_timeout = DEADLINE;
        change(&mut options);
        let (transport, inbound) = Transport::start(options);
        let served = Served::default();
        let task = tokio::spawn(serve_tcp(listener, transport.clone(), Arc::clone(&served)));
        let listener = Some(task);
        Self { id, transport, inbound, registry, folder, address, served, listener, _port: port }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub fn urls(&self) -> Vec<String> {
        vec![self.url()]
    }

    /// Closes the listener and all its connections.
    pub async fn stop_listening(&mut self) {
        if let Some(task) = self.listener.take() {
            task.abort();
            let _ = task.await;
        }
        self.served.lock().unwrap().clear();
    }

    /// The number of successful responses for a path.
    pub fn served(&self, path: &str) -> usize {
        self.served.lock().unwrap().iter().filter(|served| *served == path).count()
    }

    /// Listens on the previous address again.
    pub async fn listen_again(&mut self) {
        let listener = TcpListener::bind(self.address).await.unwrap();
        let served = Arc::clone(&self.served);
        self.listener = Some(tokio::spawn(serve_tcp(listener, self.transport.clone(), served)));
    }

    /// Waits for the next event.
    pub async fn next(&mut self) -> Event {
        let event = tokio::time::timeout(DEADLINE, self.inbound.next()).await;
        event.expect("an event in time").expect("the transport is not stopped")
    }

    /// Waits for the next message, skipping reports.
    pub async fn next_message(&mut self) -> Message {
        loop {
            if let Event::Message(message) = self.next().await {
                return message;
            }
        }
    }

    /// Waits for this event, skipping others.
    pub async fn wait_for(&mut self, wanted: &Event) {
        while self.next().await != *wanted {}
    }

    /// A metric's value.
    pub fn metric(&self, name: &str) -> Option<f64> {
        let text = self.registry.render();
        let mut lines = text.lines();
        lines.find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.transport.stop();
        if let Some(task) = &self.listener {
            task.abort();
        }
    }
}

/// Makes members peers of each other.
pub async fn connect(members: &[&Member]) {
    for one in members {
        for other in members {
            if one.id != other.id {
                one.transport.add_peer(other.id, &other.urls());
            }
        }
    }
    for one in members {
        for other in members {
            if one.id != other.id {
                until_async("both streams", async || has_streams(one, other.id)).await;
                until_async("an active peer", async || {
                    one.transport.active_since(other.id).is_some()
                })
                .await;
            }
        }
    }
}

/// Whether `peer` has opened both of its streams from `member`.
pub fn has_streams(member: &Member, peer: MemberId) -> bool {
    let kinds = ["msgapp", "message"];
    kinds.iter().all(|kind| member.served(&format!("/raft/stream/{kind}/{peer}")) > 0)
}

async fn serve_tcp(listener: TcpListener, transport: Transport, served: Served) {
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        connections.spawn(serve_connection(stream, transport.clone(), Arc::clone(&served)));
    }
}

/// Serves a transport on a unix socket.
pub async fn serve_unix(listener: UnixListener, transport: Transport) {
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        connections.spawn(serve_connection(stream, transport.clone(), Served::default()));
    }
}

async fn serve_connection(
    stream: impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
    transport: Transport,
    served: Served,
) {
    let service = service_fn(move |request: http::Request<hyper::body::Incoming>| {
        let (transport, served) = (transport.clone(), Arc::clone(&served));
        let path = request.uri().path().to_owned();
        async move {
            let response = transport.serve(request).await;
            if response.status().is_success() {
                served.lock().unwrap().push(path);
            }
            Ok::<_, Infallible>(response)
        }
    });
    let connection = hyper::server::conn::http1::Builder::new();
    // Tests observe connection errors from the client side.
    let _ = connection.serve_connection(TokioIo::new(stream), service).await;
}

/// An empty message in term 1.
pub fn message(kind: MessageType, from: MemberId, to: MemberId) -> Message {
    Message { message_type: kind, from: from.get(), to: to.get(), term: 1, ..Message::default() }
}

/// An append of one entry.
pub fn append(from: MemberId, to: MemberId, index: u64, size: usize) -> Message {
    let data = Bytes::from(vec![index as u8; size]);
    let entries = vec![Entry { term: 1, index, data, ..Entry::default() }];
    let (log_term, index) = (1, index - 1);
    Message { log_term, index, entries, ..message(MessageType::App, from, to) }
}

/// The headers that a member of the cluster sends.
pub fn headers(from: MemberId) -> HeaderMap {
    let mut headers = HeaderMap::new();
    set(&mut headers, "x-server-from", &from.to_string());
    set(&mut headers, "x-server-version", "3.7.1");
    set(&mut headers, "x-min-cluster-version", "3.0.0");
    set(&mut headers, "x-etcd-cluster-id", &CLUSTER.to_string());
    headers
}

pub fn set(headers: &mut HeaderMap, name: &'static str, value: &str) {
    headers.insert(HeaderName::from_static(name), HeaderValue::from_str(value).unwrap());
}

/// Sends a request to a member and returns the response.
pub async fn send_request(
    member: &Member,
    method: Method,
    path: &str,
    headers: HeaderMap,
    body: impl Into<Bytes>,
) -> Response {
    let url: PeerUrl = member.url().parse().unwrap();
    let (body, timeout, response_bytes_max) = (body.into(), DEADLINE, 1 << 20);
    let request = Request { method, url: &url, path, headers, body, timeout, response_bytes_max };
    Client::default().send(request).await.unwrap()
}
