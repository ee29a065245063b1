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

use crate::begin::Begin;
use crate::connection::{Connection, Security};
use crate::gather::Gathering;
use crate::limits;
use crate::linger::Lingering;
use crate::listener::{Listener, Stream};

/// How long a listener rests after an error that would repeat at once (no file descriptors left).
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// What is decided about connections elsewhere.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Streams that one connection may have open.
    pub concurrent_streams_max: u32,
    /// How long nothing comes over HTTP/2 before the client is pinged.
    pub ping_interval: Duration,
    /// How long it has to answer; else the connection ends.
    pub ping_timeout: Duration,
    /// How many connections there may be; shared by the listeners that count together. Who comes
    /// when all are taken waits in the system's queue.
    pub connections: Option<Arc<Semaphore>>,
    /// How long requests may take to finish after the stop.
    pub drain_timeout: Duration,
}

impl Default for Limits {
    /// What grpc-go does unless it is told otherwise.
    fn default() -> Self {
        Self {
            concurrent_streams_max: u32::MAX,
            ping_interval: Duration::from_secs(7200),
            ping_timeout: Duration::from_secs(20),
            connections: None,
            drain_timeout: limits::DRAIN_TIMEOUT,
        }
    }
}

/// Accepts and serves until `stop` turns true; then lets connections finish what they are at, for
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
    let builder = builder(&settings);
    let shared = Arc::new((security, service));
    let mut connections = JoinSet::new();
    let mut stopped = stop.clone();
    loop {
        tokio::select! {
            biased;
            () = told(&mut stopped) => break,
            Some(_) = connections.join_next() => {}
            (permit, accepted) = accept(&listener, settings.connections.as_ref()) => match accepted {
                Ok(stream) => {
                    let (builder, shared) = (builder.clone(), Arc::clone(&shared));
                    let mut stop = stop.clone();
                    connections.spawn(async move {
                        let (security, service) = &*shared;
                        let established = tokio::select! {
                            established = security.establish(stream) => established,
                            () = told(&mut stop) => None,
                        };
                        if let Some((stream, remote)) = established {
                            let stream = Lingering::new(stream).with_permit(permit);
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
    // What is still open after that is cut when the set is dropped.
    let _ = tokio::time::timeout(settings.drain_timeout, drained).await;
}

/// Accepts a connection once there may be one more.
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
    stream: Lingering<Stream>,
    service: S,
    mut stop: watch::Receiver<bool>,
) where
    S: Service<Request<Incoming>, Response = Response<B>, Error = Infallible>,
    S: Send + 'static,
    S::Future: Send + 'static,
    B: Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let begin = Begin::default();
    let begun = begin.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        begun.done();
        service.call(request)
    });
    let served = builder
        .serve_connection_with_upgrades(TokioIo::new(begin.watch(Gathering::new(stream))), service);
    tokio::pin!(served);
    let ended = tokio::select! {
        ended = served.as_mut() => ended,
        () = begin.missed(limits::FIRST_BYTES_TIMEOUT) => return,
        () = told(&mut stop) => {
            served.as_mut().graceful_shutdown();
            served.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection ended with an error");
    }
}

/// Waits until `stop` turns true, or its sender is gone.
async fn told(stop: &mut watch::Receiver<bool>) {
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
    async fn it_answers_http1_and_stops_when_told() {
        let (address, stop, task) = start().await;
        let mut client = TcpStream::connect(address).await.expect("connect");
        client.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("write");
        let mut answer = vec![0; 4096];
        let mut filled = 0;
        while !answer[..filled].ends_with(b"here") {
            filled += client.read(&mut answer[filled..]).await.expect("read");
        }
        stop.send(true).expect("a receiver");
        assert_eq!(client.read(&mut answer).await.expect("closed"), 0);
        drop(client);
        task.await.expect("no panic");
    }

    /// How a client begins: the preface, and SETTINGS with nothing in it.
    const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

    #[tokio::test]
    async fn a_client_that_answers_no_ping_loses_its_connection() {
        let soon = Duration::from_millis(10);
        let settings = Limits { ping_interval: soon, ping_timeout: soon, ..Limits::default() };
        let (address, _stop, _task) = start_with(settings).await;
        let mut client = TcpStream::connect(address).await.expect("connect");
        client.write_all(HTTP2).await.expect("write");
        let mut frames = Vec::new();
        let end = tokio::time::timeout(Duration::from_secs(5), client.read_to_end(&mut frames));
        end.await.expect("it ends").expect("orderly");
    }

    #[tokio::test]
    async fn it_speaks_http2_with_prior_knowledge() {
        let (address, _stop, _task) = start().await;
        let mut client = TcpStream::connect(address).await.expect("connect");
        client.write_all(HTTP2).await.expect("write");
        let mut frame = [0; 9];
        client.read_exact(&mut frame).await.expect("read");
        assert_eq!(frame[3], 4, "the server's first frame is SETTINGS");
    }
}
