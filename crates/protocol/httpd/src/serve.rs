//! Serving connections: HTTP/1 and HTTP/2 (with prior knowledge) on one port.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Context;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONNECTION;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body::Body;
use http_body_util::BodyExt;
use http2::{Exchange, Head, Keepalive};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use lend::Lendable;
use service::Outage;
use service::stream::Boxed;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::availability::{ACCEPT_REFUSAL, Availability, Reception};
use crate::connection::{Connection, Security};
use crate::descriptors::{Descriptors, Occupancy};
use crate::limits;
use crate::linger::{Lingering, Permits, RequestEnd, Reset};
use crate::listener::{Listener, Stream};
use crate::multiplex::{BoxError, Driver, HttpService, RequestBody, ResponseFuture, Signals};
use crate::preface::{self, Protocol, Rewound};

/// The pause after an accept error, which could otherwise repeat immediately (no file descriptors
/// left).
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How often the clients of a listener may ping.
#[derive(Clone, Copy, Debug)]
pub struct PingPolicy {
    /// The shortest interval between pings while a call is open.
    pub min_time: Duration,
    /// Whether the policy applies to TLS connections too.
    pub includes_tls: bool,
}

/// The connection limits that the caller configures.
#[derive(Clone, Debug)]
pub struct Limits {
    /// If false, a connection without TLS is closed after the HTTP/2 preface.
    pub allows_plain_http2: bool,
    /// Whether HTTP/1 connections are [lent](lend) too. Set it only if no handler that a borrower
    /// can wake takes long. On HTTP/2, each [`Exchange`] decides for itself.
    pub lends_http1: bool,
    /// Streams that one connection may have open.
    pub concurrent_streams_max: u32,
    /// The bytes of a request body that a client may send ahead of the server's reading.
    pub stream_window: u32,
    /// How long an HTTP/2 connection may be idle before the client is pinged.
    pub ping_interval: Duration,
    /// How long the client has to acknowledge a ping before the connection is closed.
    pub ping_timeout: Duration,
    /// How often clients may ping; `None` sets no limit.
    pub ping_policy: Option<PingPolicy>,
    /// Limits the open connections; listeners may share it. At the limit, new connections wait in
    /// the kernel's backlog, unless `descriptors` has a reserve for probes.
    pub connections: Option<Arc<Semaphore>>,
    /// Limits them further, together with those of other kinds of listeners.
    pub descriptors: Option<Descriptors>,
    /// How long requests may take to finish after the stop.
    pub drain_timeout: Duration,
    /// While the server is out of service, its clients are sent to other members.
    pub availability: Availability,
}

impl Default for Limits {
    /// grpc-go's defaults, except that clients may ping at any rate.
    fn default() -> Self {
        Self {
            allows_plain_http2: true,
            lends_http1: false,
            concurrent_streams_max: u32::MAX,
            stream_window: limits::STREAM_WINDOW_BYTES,
            ping_interval: Duration::from_secs(7200),
            ping_timeout: Duration::from_secs(20),
            ping_policy: None,
            connections: None,
            descriptors: None,
            drain_timeout: limits::DRAIN_TIMEOUT,
            availability: Availability::default(),
        }
    }
}

impl Limits {
    /// The settings of an HTTP/2 connection. Its windows and buffers scale with `stream_window`.
    fn http2(&self, is_tls: bool) -> http2::Config {
        let ping_policy = self.ping_policy.filter(|policy| policy.includes_tls || !is_tls);
        let times = |factor| self.stream_window.saturating_mul(factor);
        http2::Config {
            max_concurrent_streams: self.concurrent_streams_max,
            stream_window: self.stream_window,
            wide_stream_window: times(limits::WIDENING).min(limits::STREAM_WINDOW_BYTES),
            connection_window: times(limits::CONNECTION_WINDOW_STREAMS)
                .min(limits::CONNECTION_WINDOW_BYTES),
            header_bytes_max: limits::HEADER_BYTES_MAX,
            send_buffer_bytes: times(limits::SEND_BUFFER_WINDOWS).min(limits::SEND_BUFFER_BYTES_MAX)
                as usize,
            ping_min_time: ping_policy.map(|policy| policy.min_time),
            keepalive: Some(Keepalive { interval: self.ping_interval, timeout: self.ping_timeout }),
        }
    }
}

/// Accepts and serves connections until `stop` turns true, then lets requests in flight finish for
/// at most [`Limits::drain_timeout`]. `service` creates the service of each connection.
pub async fn serve<S, B>(
    listener: impl Into<Arc<Listener>>,
    security: Security,
    service: impl Fn(Connection) -> S + Send + Sync + 'static,
    settings: Limits,
    stop: watch::Receiver<bool>,
) where
    S: Service<Request<RequestBody>, Response = Response<B>, Error = Infallible>,
    S: Send + 'static,
    S::Future: Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    let handlers = move |connection| (erase(service(connection)), NoExchange::driver());
    listen(listener.into(), security, Box::new(handlers), settings, stop).await;
}

/// Like [`serve`], with a second handler for each connection. It sees the head of each HTTP/2
/// request first, and either returns the exchange that serves it or leaves it to the service.
pub async fn serve_with_exchanges<S, B, O, E>(
    listener: impl Into<Arc<Listener>>,
    security: Security,
    handlers: impl Fn(Connection) -> (S, O) + Send + Sync + 'static,
    settings: Limits,
    stop: watch::Receiver<bool>,
) where
    S: Service<Request<RequestBody>, Response = Response<B>, Error = Infallible>,
    S: Send + 'static,
    S::Future: Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
    O: FnMut(Head<'_, E::Meaning>) -> Option<E> + Send + 'static,
    E: Exchange,
{
    let handlers = move |connection| {
        let (service, open) = handlers(connection);
        (erase(service), driver(open))
    };
    listen(listener.into(), security, Box::new(handlers), settings, stop).await;
}

/// Runs an HTTP/2 connection, until it closes or has drained after the stop.
type Http2Driver = Box<dyn FnOnce(Lingering, http2::Config, HttpService, Signals) -> Served + Send>;
type Served = Boxed<'static, io::Result<()>>;
/// Creates the handlers of a connection.
type Handlers = Box<dyn Fn(Connection) -> (HttpService, Http2Driver) + Send + Sync>;

/// Hides the type of the exchanges from all but the HTTP/2 driver, which stores them unboxed.
fn driver<E: Exchange>(
    open: impl FnMut(Head<'_, E::Meaning>) -> Option<E> + Send + 'static,
) -> Http2Driver {
    Box::new(move |stream, config, service, signals| {
        Box::pin(Box::new(Driver::new(stream, config, (service, Box::new(open)), signals)).run())
    })
}

/// Boxed, because a future is compiled in each crate that awaits it, and this one includes hyper
/// and the TLS handshake.
fn listen(
    listener: Arc<Listener>,
    security: Security,
    handlers: Handlers,
    settings: Limits,
    stop: watch::Receiver<bool>,
) -> Boxed<'static, ()> {
    Box::pin(accept_until_stopped(listener, security, handlers, settings, stop))
}

async fn accept_until_stopped(
    listener: Arc<Listener>,
    security: Security,
    handlers: Handlers,
    settings: Limits,
    mut stop: watch::Receiver<bool>,
) {
    let shared = Arc::new(Shared { security, handlers, settings: settings.clone() });
    let mut connections = JoinSet::new();
    // Stops the connections that were accepted so far. It is replaced each time the listener frees
    // descriptors that way, so that later connections stay open.
    let mut closing = watch::Sender::new(false);
    // Outlives each `accept`, which the other branches below cancel.
    let mut occupancy = Occupancy::HasRoom;

    loop {
        let next = accept(&listener, &settings, &mut closing, &mut occupancy);
        tokio::select! {
            biased;
            () = stop_requested(&mut stop) => break,
            () = Descriptors::reclaimed(settings.descriptors.as_ref(), connections.len()) => {
                stop_accepted(&mut closing);
            }
            // Finished tasks are removed, so that `connections` counts only the open ones.
            Some(_) = connections.join_next() => {}
            Accepted { stream, permits, is_probe } = next => match stream {
                Ok(stream) if is_probe => {
                    connections.spawn(serve_probe(Arc::clone(&shared), stream, permits));
                }
                Ok(stream) => {
                    let shared = Arc::clone(&shared);
                    let stop = closing.subscribe();
                    let availability = settings.availability.clone();
                    connections.spawn(serve_socket(shared, stream, permits, availability, stop));
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }

    // Unless the caller still holds the listener, this closes it, so that new clients do not wait
    // in its backlog during the drain.
    drop(listener);
    closing.send_replace(true);
    let drained = async { while connections.join_next().await.is_some() {} };
    // Connections that are still open are aborted when the set is dropped.
    let _ = tokio::time::timeout(settings.drain_timeout, drained).await;
}

/// Stops the connections that have subscribed to `closing`, and replaces it for later ones.
fn stop_accepted(closing: &mut watch::Sender<bool>) {
    std::mem::take(closing).send_replace(true);
}

/// The result of [`accept`].
struct Accepted {
    stream: io::Result<Stream>,
    permits: Permits,
    /// The descriptor is from a full listener's reserve, so the connection may serve only probes.
    is_probe: bool,
}

/// Accepts a connection once the limits allow it.
async fn accept(
    listener: &Listener,
    settings: &Limits,
    closing: &mut watch::Sender<bool>,
    occupancy: &mut Occupancy,
) -> Accepted {
    let permits = async {
        let connection = match &settings.connections {
            // The semaphore is never closed.
            Some(connections) => Arc::clone(connections).acquire_owned().await.ok(),
            None => None,
        };
        let close_idle = || stop_accepted(closing);
        match &settings.descriptors {
            Some(descriptors) => [connection, descriptors.acquire(close_idle).await],
            None => [connection, None],
        }
    };

    let probe = async {
        let permit = settings.descriptors.as_ref()?.acquire_for_probe(occupancy).await?;
        let permits = [None, Some(permit)];
        Some(Accepted { stream: listener.accept().await, permits, is_probe: true })
    };

    // The permits come before the accept, so that clients above the limit wait in the backlog.
    let permits = tokio::select! {
        biased;
        permits = permits => permits,
        Some(accepted) = probe => return accepted,
    };
    *occupancy = Occupancy::HasRoom;
    Accepted { stream: listener.accept().await, permits, is_probe: false }
}

/// What the connections of a listener share.
struct Shared {
    security: Security,
    handlers: Handlers,
    settings: Limits,
}

/// Serves a connection to a full listener, briefly.
async fn serve_probe(shared: Arc<Shared>, stream: Stream, permits: Permits) {
    let (stop, stopped) = watch::channel(false);
    // The connection is first stopped gracefully, and dropped if its responses take too long.
    let expired = async {
        tokio::time::sleep(limits::PROBE_REQUEST_TIMEOUT).await;
        stop.send_replace(true);
        tokio::time::sleep(limits::PROBE_RESPONSE_TIMEOUT).await;
    };

    tokio::select! {
        biased;
        () = serve_socket(shared, stream, permits, Availability::FULL, stopped) => {}
        () = expired => {}
    }
}

/// Serves an accepted socket, from its TLS handshake to its close.
async fn serve_socket(
    shared: Arc<Shared>,
    stream: Stream,
    permits: Permits,
    availability: Availability,
    mut stop: watch::Receiver<bool>,
) {
    let Shared { security, handlers, settings } = &*shared;
    let established = tokio::select! {
        established = security.establish(stream, &availability) => established,
        () = stop_requested(&mut stop) => None,
    };
    let Some((stream, remote)) = established else { return };

    let mut stream = Lingering::new(stream).with_permits(permits);
    let descriptors = settings.descriptors.as_ref();
    if availability.is_full() || descriptors.is_some_and(Descriptors::are_scarce) {
        // The next probe may be waiting for the descriptor.
        stream.timeout = Duration::ZERO;
    }

    let config = settings.http2(remote.is_tls);
    let allows_http2 = remote.is_tls || settings.allows_plain_http2;
    let (service, http2) = handlers(remote);
    let handlers = (service, allows_http2.then_some(http2));

    let served = connection(stream, config, handlers, settings.lends_http1, &availability, stop);
    if let Err(error) = served.await {
        tracing::debug!(%error, "connection closed with an error");
    }
}

/// Hides a service's type, so that the code of a connection is not compiled for each service.
fn erase<S, B>(service: S) -> HttpService
where
    S: Service<Request<RequestBody>, Response = Response<B>, Error = Infallible>,
    S: Send + 'static,
    S::Future: Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    Box::new(move |request| {
        let response = service.call(request);
        Box::pin(async move {
            let Ok(response) = response.await;
            response.map(|body| body.map_err(Into::into).boxed_unsync())
        })
    })
}

/// Serves a connection with the version of HTTP that its first bytes show.
async fn connection(
    mut stream: Lingering,
    config: http2::Config,
    (service, serve_http2): (HttpService, Option<Http2Driver>),
    lends_http1: bool,
    availability: &Availability,
    mut stop: watch::Receiver<bool>,
) -> io::Result<()> {
    let deadline = Instant::now() + limits::FIRST_BYTES_TIMEOUT;
    let protocol = tokio::select! {
        protocol = timeout_at(deadline, preface::detect(&mut stream)) => protocol??,
        () = stop_requested(&mut stop) => return Ok(()),
    };

    stream.get_ref().shorten_send_queue();
    match protocol {
        Protocol::Http1(first) => {
            let reset = stream.reset.clone();
            let request_end = stream.request_end.clone();
            let service = stream.half_close.track(service);

            let stream = preface::rewind(first, stream, config.stream_window as usize);
            let availability = availability.clone();
            let served =
                serve_http1(stream, reset, request_end, service, deadline, availability, stop);
            let served = Box::pin(served);
            if lends_http1 {
                Lendable::new(Box::pin(async { served.await.map_err(io::Error::other) })).await
            } else {
                served.await.map_err(io::Error::other)
            }
        }
        Protocol::Http2 => {
            let serve_http2 =
                serve_http2.ok_or_else(|| io::Error::other("HTTP/2 is not served"))?;
            let stop = Box::pin(async move { stop_requested(&mut stop).await });
            let signals = Signals { availability: availability.clone(), stop };
            Lendable::new(serve_http2(stream, config, service, signals)).await
        }
        Protocol::Unknown => Err(io::Error::other("the client speaks neither HTTP/1 nor HTTP/2")),
    }
}

/// The response to a request that reaches no handler, because the server is out of service.
fn refusal(availability: &Availability) -> ResponseFuture {
    let outage = availability.outage().unwrap_or(Outage::NotReady);
    let reply = crate::reply::out_of_service(&outage.into());
    Box::pin(std::future::ready(reply.map(|body| body.map_err(Into::into).boxed_unsync())))
}

/// Serves HTTP/1. The head of the first request must arrive before `deadline`.
async fn serve_http1(
    stream: Rewound<Lingering>,
    reset: Reset,
    request_end: RequestEnd,
    service: HttpService,
    deadline: Instant,
    availability: Availability,
    mut stop: watch::Receiver<bool>,
) -> hyper::Result<()> {
    let has_request = Arc::new(AtomicBool::new(false));
    let keeps_alive = !availability.is_full();
    let on_request = Arc::clone(&has_request);

    let service = service_fn(move |request: Request<Incoming>| {
        on_request.store(true, Ordering::Relaxed);
        let reception = availability.admit(request.uri().path().as_bytes());
        let is_refused =
            reception != Reception::Serve && request.headers().contains_key(ACCEPT_REFUSAL);
        let waiting = (reception == Reception::Wait).then(|| (availability.clone(), reset.clone()));

        // hyper drops the stream without a response if its service fails.
        let response = if is_refused {
            request_end.set(false);
            Ok(refusal(&availability))
        } else if reception == Reception::Reset {
            Err(reset.arm())
        } else {
            Ok(service(request.map(|body| RequestBody::http1(body, request_end.clone()))))
        };

        let is_in_service = availability.is_in_service();
        async move {
            let mut response = match (response?, waiting) {
                (response, None) => response.await,
                (response, Some((availability, reset))) => tokio::select! {
                    response = response => response,
                    () = Box::pin(availability.start_timeout()) => return Err(reset.arm()),
                },
            };

            // The close sends the client to another member for its next request.
            if !is_in_service && response.status() == StatusCode::SERVICE_UNAVAILABLE {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, io::Error>(response)
        }
    });

    let served = http1::Builder::new()
        // hyper's header timeout would also close idle keep-alive connections.
        .header_read_timeout(None)
        .keep_alive(keeps_alive)
        // Go's spelling. Clients in C search the response for such bytes as `X-Etcd-Index`.
        .title_case_headers(true)
        .max_headers(limits::HTTP1_HEADERS_MAX)
        .max_buf_size(limits::HEADER_BYTES_MAX as usize)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();

    let stayed_silent = async {
        sleep_until(deadline).await;
        !has_request.load(Ordering::Relaxed)
    };
    tokio::pin!(served);
    tokio::select! {
        result = served.as_mut() => result,
        true = stayed_silent => Ok(()),
        () = stop_requested(&mut stop) => {
            served.as_mut().graceful_shutdown();
            served.await
        }
    }
}

/// The exchange of a listener that leaves all requests to its service.
enum NoExchange {}

impl NoExchange {
    fn driver() -> Http2Driver {
        driver::<Self>(|_| None)
    }
}

impl Exchange for NoExchange {
    type Meaning = ();

    fn receive(&mut self, _: &[u8], _: bool) {}

    fn poll(&mut self, _: &mut http2::Connection<()>, _: http2::Stream, _: &mut Context<'_>) {}

    fn has_started(&self) -> bool {
        match *self {}
    }
}

/// Waits until `stop` turns true or its sender is dropped.
async fn stop_requested(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use http_body_util::Full;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpStream, UnixStream};

    use super::*;
    use crate::listener::Address;

    async fn start() -> (SocketAddr, watch::Sender<bool>, tokio::task::JoinHandle<()>) {
        start_with(Limits::default()).await
    }

    async fn start_with(
        settings: Limits,
    ) -> (SocketAddr, watch::Sender<bool>, tokio::task::JoinHandle<()>) {
        let any = Address::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        let listener = Listener::bind(&any).await.expect("bind");
        let Address::Tcp(address) = listener.local().expect("address") else {
            panic!("not a TCP address")
        };
        let (stop, stopped) = watch::channel(false);
        let service = |_| {
            service_fn(|_| async {
                Ok::<_, Infallible>(Response::new(Full::new(Bytes::from_static(b"here"))))
            })
        };
        (address, stop, tokio::spawn(serve(listener, Security::Plain, service, settings, stopped)))
    }

    #[tokio::test]
    async fn serves_http1_and_stops_on_request() {
        let (address, stop, task) = start().await;
        let mut client = TcpStream::connect(address).await.expect("connect");
        client.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("write");
        let mut response = vec![0; 4096];
        let mut filled = 0;
        while !response[..filled].ends_with(b"here") {
            filled += client.read(&mut response[filled..]).await.expect("read");
        }
        stop.send(true).expect("a receiver");
        assert_eq!(client.read(&mut response).await.expect("closed"), 0);
        drop(client);
        task.await.expect("no panic");
    }

    /// Serves one connection that lingers without a time limit, until `request` has its response
    /// and the stop has closed the server's side.
    async fn stop_after(request: &str) -> (UnixStream, tokio::task::JoinHandle<io::Result<()>>) {
        let (mut client, socket) = UnixStream::pair().expect("a pair");
        let mut stream = Lingering::new(Stream::Unix(socket));
        stream.timeout = Duration::from_hours(24);
        let service = erase(service_fn(|request: Request<RequestBody>| async {
            if request.uri() == "/read" {
                request.into_body().collect().await.expect("a body");
            }
            Ok::<_, Infallible>(Response::new(Full::new(Bytes::from_static(b"here"))))
        }));
        let (stop, stopped) = watch::channel(false);
        let served = tokio::spawn(async move {
            let config = Limits::default().http2(false);
            let availability = Availability::default();
            connection(stream, config, (service, None), false, &availability, stopped).await
        });

        client.write_all(request.as_bytes()).await.expect("write");
        let mut response = Vec::new();
        while !response.ends_with(b"here") {
            response.push(client.read_u8().await.expect("read"));
        }
        stop.send_replace(true);
        client.read_to_end(&mut response).await.expect("a clean close");
        (client, served)
    }

    #[tokio::test]
    async fn stop_does_not_wait_for_an_idle_http1_client_to_close() {
        for request in [
            "GET / HTTP/1.1\r\n\r\n",
            "POST /read HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}",
            "POST /read HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n",
        ] {
            let (_open, served) = stop_after(request).await;
            let served = tokio::time::timeout(Duration::from_secs(60), served).await;
            served.expect(request).expect("no panic").expect("no error");
        }
    }

    #[tokio::test]
    async fn http1_client_can_finish_its_upload_after_an_early_response() {
        let (mut client, served) =
            stop_after("POST / HTTP/1.1\r\nContent-Length: 4000000\r\n\r\n").await;
        client.write_all(&vec![0; 4_000_000]).await.expect("the server still reads");
        drop(client);
        served.await.expect("no panic").expect("no error");
    }

    /// A client's first bytes: the preface and an empty SETTINGS frame.
    const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

    #[tokio::test]
    async fn unacknowledged_ping_closes_the_connection() {
        let soon = Duration::from_millis(10);
        let settings = Limits { ping_interval: soon, ping_timeout: soon, ..Limits::default() };
        let (address, _stop, _task) = start_with(settings).await;
        let mut client = TcpStream::connect(address).await.expect("connect");
        client.write_all(HTTP2).await.expect("write");
        let mut frames = Vec::new();
        let end = tokio::time::timeout(Duration::from_secs(60), client.read_to_end(&mut frames));
        end.await.expect("the connection closes").expect("a clean close");
    }

    #[tokio::test]
    async fn serves_http2_with_prior_knowledge() {
        let (address, _stop, _task) = start().await;
        let mut client = TcpStream::connect(address).await.expect("connect");
        client.write_all(HTTP2).await.expect("write");
        let mut frame = [0; 9];
        client.read_exact(&mut frame).await.expect("read");
        assert_eq!(frame[3], 4, "the server's first frame is SETTINGS");
    }
}
