//! Serving connections: HTTP/1 and HTTP/2 (with prior knowledge) on one port.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use http_body::Body;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;

use crate::connection::{Connection, Security};
use crate::first_byte_timeout::FirstByteTimeout;
use crate::limits;
use crate::linger::Lingering;
use crate::listener::{Listener, Stream};
use crate::pings::{PingEnforcer, PingPolicy};
use crate::write_coalescing::Coalescing;

/// The pause after an accept error, which could otherwise repeat immediately (no file descriptors
/// left).
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The connection limits that the caller configures.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Streams that one connection may have open.
    pub concurrent_streams_max: u32,
    /// How long an HTTP/2 connection may be idle before the client is pinged.
    pub ping_interval: Duration,
    /// How long the client has to acknowledge a ping before the connection is closed.
    pub ping_timeout: Duration,
    /// How often clients may ping; `None` sets no limit.
    pub ping_policy: Option<PingPolicy>,
    /// Limits the open connections; listeners may share it. At the limit, new connections wait in
    /// the kernel's backlog.
    pub connections: Option<Arc<Semaphore>>,
    /// How long requests may take to finish after the stop.
    pub drain_timeout: Duration,
}

impl Default for Limits {
    /// grpc-go's defaults, except that clients may ping at any rate.
    fn default() -> Self {
        Self {
            concurrent_streams_max: u32::MAX,
            ping_interval: Duration::from_secs(7200),
            ping_timeout: Duration::from_secs(20),
            ping_policy: None,
            connections: None,
            drain_timeout: limits::DRAIN_TIMEOUT,
        }
    }
}

/// Accepts and serves connections until `stop` turns true, then lets requests in flight finish for
/// at most [`Limits::drain_timeout`]. `service` creates the service of each connection.
pub async fn serve<S, B>(
    listener: Listener,
    security: Security,
    service: impl Fn(Connection) -> S + Send + Sync + 'static,
    settings: Limits,
    stop: watch::Receiver<bool>,
) where
    S: Service<Request<Incoming>, Response = Response<B>, Error = Infallible>,
    S: Send + 'static,
    S::Future: Send + 'static,
    B: Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let (builder, ping_policy) = (builder(&settings), settings.ping_policy);
    let shared = Arc::new((security, service));
    let mut connections = JoinSet::new();
    let mut stopped = stop.clone();
    loop {
        tokio::select! {
            biased;
            () = stop_requested(&mut stopped) => break,
            Some(_) = connections.join_next() => {}
            (permit, accepted) = accept(&listener, settings.connections.as_ref()) => match accepted {
                Ok(stream) => {
                    let (builder, shared) = (builder.clone(), Arc::clone(&shared));
                    let mut stop = stop.clone();
                    connections.spawn(async move {
                        let (security, service) = &*shared;
                        let established = tokio::select! {
                            established = security.establish(stream) => established,
                            () = stop_requested(&mut stop) => None,
                        };
                        if let Some((stream, remote)) = established {
                            let stream = Lingering::new(stream).with_permit(permit);
                            let policy =
                                ping_policy.filter(|policy| policy.includes_tls || !remote.is_tls);
                            let stream = PingEnforcer::new(stream, policy);
                            connection(builder, stream, service(remote), stop).await;
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    let drained = async { while connections.join_next().await.is_some() {} };
    // Connections that are still open are aborted when the set is dropped.
    let _ = tokio::time::timeout(settings.drain_timeout, drained).await;
}

/// Accepts a connection once the connection limit allows it.
async fn accept(
    listener: &Listener,
    connections: Option<&Arc<Semaphore>>,
) -> (Option<OwnedSemaphorePermit>, std::io::Result<Stream>) {
    let permit = match connections {
        // The semaphore is never closed.
        Some(connections) => Arc::clone(connections).acquire_owned().await.ok(),
        None => None,
    };
    (permit, listener.accept().await)
}

fn builder(settings: &Limits) -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        // hyper's header timeout would also close idle keep-alive connections.
        .header_read_timeout(None)
        .max_headers(limits::HTTP1_HEADERS_MAX)
        .max_buf_size(limits::HEADER_BYTES_MAX as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(settings.concurrent_streams_max)
        .keep_alive_interval(settings.ping_interval)
        .keep_alive_timeout(settings.ping_timeout)
        .initial_stream_window_size(limits::STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::CONNECTION_WINDOW_BYTES)
        .max_send_buf_size(limits::SEND_BUFFER_BYTES_MAX)
        .max_header_list_size(limits::HEADER_BYTES_MAX)
        .max_local_error_reset_streams(limits::ERROR_RESETS_MAX)
        .max_pending_accept_reset_streams(limits::PENDING_RESETS_MAX);
    builder
}

async fn connection<S, B>(
    builder: auto::Builder<TokioExecutor>,
    stream: PingEnforcer<Lingering<Stream>>,
    service: S,
    mut stop: watch::Receiver<bool>,
) where
    S: Service<Request<Incoming>, Response = Response<B>, Error = Infallible>,
    S: Send + 'static,
    S::Future: Send + 'static,
    B: Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let timeout = FirstByteTimeout::default();
    let on_request = timeout.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        on_request.cancel();
        service.call(request)
    });
    let served = builder.serve_connection_with_upgrades(
        TokioIo::new(timeout.watch(Coalescing::new(stream))),
        service,
    );
    tokio::pin!(served);
    let result = tokio::select! {
        result = served.as_mut() => result,
        () = timeout.expired(limits::FIRST_BYTES_TIMEOUT) => return,
        () = stop_requested(&mut stop) => {
            served.as_mut().graceful_shutdown();
            served.await
        }
    };
    if let Err(error) = result {
        tracing::debug!(%error, "connection closed with an error");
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
    use hyper::service::service_fn;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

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
                Ok::<_, Infallible>(Response::new(Full::new(bytes::Bytes::from_static(b"here"))))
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
        let end = tokio::time::timeout(Duration::from_secs(5), client.read_to_end(&mut frames));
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
