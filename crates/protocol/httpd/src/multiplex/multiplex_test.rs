//! HTTP requests from an independent HTTP/2 client.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, SendStream};
use http::{Method, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::service::service_fn;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};

use super::RequestBody;
use crate::limits::{STREAM_WINDOW_BYTES, UNSENT_BYTES_MAX};
use crate::{Address, Limits, Listener, Security, serve};

const LARGE_BYTES: usize = UNSENT_BYTES_MAX / 16;

/// The state of the service.
struct Handlers {
    /// Gains a permit for each request that starts.
    started: Semaphore,
    /// A request to `/wait` holds the only permit until it is dropped.
    waiting: Semaphore,
    large: Bytes,
}

impl Handlers {
    async fn respond(&self, request: Request<RequestBody>) -> Bytes {
        self.started.add_permits(1);
        match request.uri().path() {
            "/echo" => request.into_body().collect().await.unwrap().to_bytes(),
            "/large" => self.large.clone(),
            "/wait" => {
                let _permit = self.waiting.acquire().await;
                std::future::pending().await
            }
            path => panic!("a fault in the handler of {path}"),
        }
    }
}

async fn bind() -> (Listener, SocketAddr) {
    let any = Address::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    let listener = Listener::bind(&any).await.unwrap();
    let Address::Tcp(address) = listener.local().unwrap() else { panic!("no TCP address") };
    (listener, address)
}

async fn connect(address: SocketAddr) -> SendRequest<Bytes> {
    let stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let mut builder = h2::client::Builder::new();
    let handshake = builder.initial_connection_window_size(1 << 30).handshake(stream);
    let (client, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    client
}

/// A server with one connection.
struct Fixture {
    handlers: Arc<Handlers>,
    client: SendRequest<Bytes>,
    _stop: watch::Sender<bool>,
}

impl Fixture {
    async fn start() -> Self {
        let (listener, address) = bind().await;
        let started = Semaphore::new(0);
        let waiting = Semaphore::new(1);
        let handlers = Arc::new(Handlers { started, waiting, large: vec![0; LARGE_BYTES].into() });
        let shared = Arc::clone(&handlers);
        let service = move |_| {
            let shared = Arc::clone(&shared);
            service_fn(move |request| {
                let handlers = Arc::clone(&shared);
                async move {
                    Ok::<_, Infallible>(Response::new(Full::new(handlers.respond(request).await)))
                }
            })
        };
        let (stop, stopped) = watch::channel(false);
        tokio::spawn(serve(listener, Security::Plain, service, Limits::default(), stopped));
        Self { handlers, client: connect(address).await, _stop: stop }
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> (ResponseFuture, SendStream<Bytes>) {
        let request = Request::builder().method(method).uri(format!("http://host{path}"));
        let mut client = self.client.clone().ready().await.unwrap();
        let (response, mut stream) = client.send_request(request.body(()).unwrap(), false).unwrap();
        stream.send_data(body, true).unwrap();
        (response, stream)
    }

    async fn get(&self, path: &str) -> (ResponseFuture, SendStream<Bytes>) {
        self.send(Method::GET, path, Bytes::new()).await
    }

    async fn assert_echoes(&self, body: Bytes) {
        let response = self.send(Method::POST, "/echo", body.clone()).await.0.await.unwrap();
        assert_eq!(response.headers()["content-length"], body.len().to_string());
        assert!(response.headers().contains_key("date"));
        let mut stream = response.into_body();
        let mut echoed = Vec::new();
        while let Some(data) = stream.data().await {
            let data = data.unwrap();
            stream.flow_control().release_capacity(data.len()).unwrap();
            echoed.extend_from_slice(&data);
        }
        assert!(echoed == body);
    }
}

async fn with_fixture(test: impl AsyncFnOnce(Fixture)) {
    let test = async { test(Fixture::start().await).await };
    tokio::time::timeout(Duration::from_secs(60), test).await.expect("the test finishes in time");
}

#[tokio::test]
async fn bodies_larger_than_the_windows_pass_in_both_directions() {
    with_fixture(async |fixture| {
        let pattern: Vec<u8> = (0..251).collect();
        fixture.assert_echoes(pattern.repeat(STREAM_WINDOW_BYTES as usize / 100).into()).await;
    })
    .await;
}

#[tokio::test]
async fn client_that_expects_100_continue_gets_it_before_it_sends_the_body() {
    with_fixture(async |fixture| {
        let request = Request::post("http://host/echo").header("expect", "100-Continue");
        let mut client = fixture.client.clone().ready().await.unwrap();
        let (mut response, mut stream) =
            client.send_request(request.body(()).unwrap(), false).unwrap();

        let interim = std::future::poll_fn(|context| response.poll_informational(context)).await;
        assert_eq!(interim.unwrap().unwrap().status(), 100);

        stream.send_data("body".into(), true).unwrap();
        let echoed = response.await.unwrap().into_body().data().await;
        assert_eq!(echoed.unwrap().unwrap(), "body");
    })
    .await;
}

#[tokio::test]
async fn request_without_a_body_also_gets_100_continue() {
    with_fixture(async |fixture| {
        let request = Request::post("http://host/echo").header("expect", "100-continue");
        let mut client = fixture.client.clone().ready().await.unwrap();
        let (mut response, _stream) = client.send_request(request.body(()).unwrap(), true).unwrap();

        let interim = std::future::poll_fn(|context| response.poll_informational(context)).await;
        assert_eq!(interim.unwrap().unwrap().status(), 100);
        assert_eq!(response.await.unwrap().status(), 200);
    })
    .await;
}

#[tokio::test]
async fn each_part_of_a_body_has_its_own_frame() {
    const LINES: [&str; 3] = ["one\n", "two\n", "three\n"];
    let service = |_| {
        service_fn(|_| async {
            let lines = LINES.map(|line| Ok::<_, Infallible>(Frame::data(Bytes::from(line))));
            Ok::<_, Infallible>(Response::new(StreamBody::new(futures_util::stream::iter(lines))))
        })
    };
    let (listener, address) = bind().await;
    let (_stop, stopped) = watch::channel(false);
    tokio::spawn(serve(listener, Security::Plain, service, Limits::default(), stopped));

    let request = Request::get("http://host/").body(()).unwrap();
    let (response, _) = connect(address).await.send_request(request, true).unwrap();
    let mut body = response.await.unwrap().into_body();
    for line in LINES {
        assert_eq!(body.data().await.unwrap().unwrap(), line);
    }
}

#[tokio::test]
async fn response_to_head_has_a_length_and_no_body() {
    with_fixture(async |fixture| {
        let response = fixture.send(Method::HEAD, "/large", Bytes::new()).await.0.await.unwrap();
        assert_eq!(response.headers()["content-length"], LARGE_BYTES.to_string());
        assert!(response.into_body().data().await.is_none());
    })
    .await;
}

#[tokio::test]
async fn reset_and_panic_end_only_their_own_request() {
    with_fixture(async |fixture| {
        let (_response, mut stream) = fixture.get("/wait").await;
        let _started = fixture.handlers.started.acquire().await;
        assert_eq!(fixture.handlers.waiting.available_permits(), 0);
        stream.send_reset(Reason::CANCEL);
        let _dropped = fixture.handlers.waiting.acquire().await;
        let error = fixture.get("/panic").await.0.await.unwrap_err();
        assert_eq!(error.reason(), Some(Reason::INTERNAL_ERROR));
        fixture.assert_echoes("still here".into()).await;
    })
    .await;
}

#[tokio::test]
async fn unread_responses_delay_new_requests_only_above_the_limit() {
    with_fixture(async |fixture| {
        let mut unread = Vec::new();
        for _ in 0..UNSENT_BYTES_MAX / LARGE_BYTES {
            let (response, stream) = fixture.get("/large").await;
            unread.push((response.await.unwrap(), stream));
        }
        fixture.assert_echoes("not delayed".into()).await;
        let before = fixture.handlers.started.available_permits();
        // The first exceeds the limit. The second is sent with it, so the server has seen both.
        let (first, _first_stream) = fixture.get("/large").await;
        let (second, _second_stream) = fixture.get("/large").await;
        let _first = first.await.unwrap();
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert_eq!(fixture.handlers.started.available_permits(), before + 1);
        unread[0].1.send_reset(Reason::CANCEL);
        second.await.unwrap();
    })
    .await;
}
