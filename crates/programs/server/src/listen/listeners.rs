//! Binds the listeners and serves them.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use config::{Config, SocketOptions};
use httpd::{Address, Descriptors, Limits, Listener, PingPolicy, Security};
use membership::Url;
use node::Job;
use tls::ListenerKind;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use crate::listen::descriptors;
use crate::listen::peers::PeerService;
use crate::listen::router::{Routes, Traffic};
use crate::listen::transport_security::TransportSecurity;
use crate::{Error, StartCause, go_error_text};

/// How long client connections stay in the backlog of a member that is not ready. Most starts take
/// less, so a script's first health check succeeds, as with Go etcd.
pub const START_GRACE: Duration = Duration::from_secs(1);

/// A bound socket.
#[derive(Clone)]
pub struct Bound {
    /// Two if a client address is listed with and without TLS.
    pub urls: Vec<Url>,
    pub listener: Arc<Listener>,
    pub security: Security,
}

impl Bound {
    /// Whether only this host can connect. A host name counts as the address that it resolved to.
    pub fn is_local(&self) -> bool {
        match self.listener.local() {
            Ok(Address::Tcp(address)) => address.ip().to_canonical().is_loopback(),
            Ok(Address::Unix(_)) => true,
            Err(_) => false,
        }
    }
}

/// The sockets of one `--listen-*-urls` flag.
#[derive(Clone)]
pub struct Listeners(pub Vec<Bound>);

impl Listeners {
    /// Binds `--listen-peer-urls`.
    pub async fn for_peers(config: &Config, security: &TransportSecurity) -> Result<Self, Error> {
        let SocketOptions { reuse_address, reuse_port } = config.sockets;
        if reuse_address || reuse_port {
            tracing::info!(
                "reuse-address" = reuse_address,
                "reuse-port" = reuse_port,
                "configuring socket options"
            );
        }
        Self::bind(&config.listen_peer_urls, ListenerKind::Peer, config.sockets, security).await
    }

    /// Binds `--listen-client-urls` for a v2 proxy.
    pub async fn for_proxy(config: &Config, security: &TransportSecurity) -> Result<Self, Error> {
        Self::bind(&config.listen_client_urls, ListenerKind::Client, config.sockets, security).await
    }

    /// Binds `--listen-metrics-urls`.
    pub async fn for_metrics(config: &Config, security: &TransportSecurity) -> Result<Self, Error> {
        Self::bind(&config.listen_metrics_urls, ListenerKind::Metrics, config.sockets, security)
            .await
    }

    async fn bind(
        urls: &[Url],
        kind: ListenerKind,
        options: SocketOptions,
        security: &TransportSecurity,
    ) -> Result<Self, Error> {
        let mut sockets: Vec<Bound> = Vec::new();
        for url in urls {
            let acceptor = security.acceptor(kind, url)?;

            // As in Go, `http://` and `https://` can share a client address.
            let shared = sockets.iter_mut().find(|bound| {
                matches!(kind, ListenerKind::Client) && is_same_socket(&bound.urls[0], url)
            });
            let Some(bound) = shared else {
                let security = acceptor.map_or(Security::Plain, Security::Tls);
                sockets.push(Bound {
                    urls: vec![url.clone()],
                    listener: Arc::new(bind(url, options).await?),
                    security,
                });
                continue;
            };

            // The socket serves both if exactly one of the two URLs has TLS.
            if let (Security::Plain, Some(acceptor)) | (Security::Tls(acceptor), None) =
                (bound.security.clone(), acceptor)
            {
                bound.security = Security::PlainOrTls(acceptor);
                bound.urls.push(url.clone());
            }
        }
        Ok(Self(sockets))
    }

    /// Logs the addresses of peer listeners.
    pub fn log_peer_addresses(&self) {
        for bound in &self.0 {
            tracing::info!(address = %bound.urls[0], "serving peer traffic");
        }
    }

    /// Serves peers until `stop` turns true.
    pub async fn serve_peers(
        self,
        service: PeerService,
        limits: Limits,
        stop: watch::Receiver<bool>,
        job: Job,
    ) {
        let limits = Limits { descriptors: Some(self.descriptors(ListenerKind::Peer)), ..limits };
        let mut tasks = JoinSet::new();
        for Bound { listener, security, .. } in self.0 {
            let service = service.clone();
            let service = move |connection| service.for_connection(connection);
            let limits = limits.clone();
            tasks.spawn(keep_serving(job.clone(), stop.clone(), move |stop| {
                httpd::serve(
                    Arc::clone(&listener),
                    security.clone(),
                    service.clone(),
                    limits.clone(),
                    stop,
                )
            }));
        }

        while tasks.join_next().await.is_some() {}
    }

    /// Serves metrics and health until `stop` turns true.
    pub async fn serve_metrics(
        self,
        routes: Routes,
        limits: Limits,
        stop: watch::Receiver<bool>,
        job: Job,
    ) {
        let limits =
            Limits { descriptors: Some(self.descriptors(ListenerKind::Metrics)), ..limits };
        self.serve(Traffic::Metrics, routes, limits, stop, job).await;
    }

    pub fn descriptors(&self, kind: ListenerKind) -> Descriptors {
        Descriptors::new(descriptors::shared(), kind, self.0.len())
    }

    async fn serve(
        self,
        traffic: Traffic,
        routes: Routes,
        limits: Limits,
        stop: watch::Receiver<bool>,
        job: Job,
    ) {
        let mut tasks = JoinSet::new();
        let mut all_urls = Vec::new();
        for Bound { urls, listener, security } in self.0 {
            all_urls.extend(urls);
            let routes = routes.clone();
            let handlers = move |connection| routes.handlers(traffic, connection);
            let limits = limits.clone();
            tasks.spawn(keep_serving(job.clone(), stop.clone(), move |stop| {
                httpd::serve_with_exchanges(
                    Arc::clone(&listener),
                    security.clone(),
                    handlers.clone(),
                    limits.clone(),
                    stop,
                )
            }));
        }

        // Tools take these lines for a sign of readiness.
        if unless_stopped(stop, limits.availability.in_service()).await {
            for url in &all_urls {
                log_serving(traffic, url);
            }
        }
        while tasks.join_next().await.is_some() {}
    }
}

/// The sockets for clients, which share one limit on connections.
#[derive(Clone)]
pub struct ClientListeners {
    grpc: Listeners,
    /// `--listen-client-http-urls`. Without any, `grpc` serves HTTP too.
    http: Listeners,
    connections_max: usize,
    ping_min_time: Duration,
}

impl ClientListeners {
    /// Binds `--listen-client-urls` and `--listen-client-http-urls`.
    pub async fn bind(config: &Config, security: &TransportSecurity) -> Result<Self, Error> {
        let bind = |urls| Listeners::bind(urls, ListenerKind::Client, config.sockets, security);
        Ok(Self {
            connections_max: descriptors::client_connections_max()?,
            ping_min_time: config.ping_min_time,
            grpc: bind(&config.listen_client_urls).await?,
            http: bind(&config.listen_client_http_urls).await?,
        })
    }

    pub fn sockets(&self) -> impl Iterator<Item = &Bound> {
        self.grpc.0.iter().chain(&self.http.0)
    }

    pub fn descriptors(&self) -> Descriptors {
        Descriptors::new(descriptors::shared(), ListenerKind::Client, self.sockets().count())
    }

    /// Serves clients until `stop` turns true.
    pub async fn serve(
        self,
        routes: Routes,
        limits: Limits,
        stop: watch::Receiver<bool>,
        job: Job,
    ) {
        let permits = u32::try_from(self.connections_max).unwrap_or(u32::MAX);
        let connections = Arc::new(Semaphore::new(permits as usize));
        let stream_window = routes.stream_window();
        let limits = Limits {
            connections: Some(Arc::clone(&connections)),
            descriptors: Some(self.descriptors()),
            stream_window,
            ..limits
        };

        // A WebSocket outlives the task of its connection, but keeps its permit. So all WebSockets
        // have closed once all permits are free.
        let mut stopped = stop.clone();
        let drain_timeout = limits.drain_timeout;
        let websockets_closed = async move {
            let _ = stopped.wait_for(|stop| *stop).await;
            let _ = tokio::time::timeout(drain_timeout, connections.acquire_many(permits)).await;
        };

        let traffic = if self.http.0.is_empty() { Traffic::GrpcAndHttp } else { Traffic::Grpc };
        // In Go, `net/http` serves the TLS connections of a shared listener, and allows all pings.
        let includes_tls = traffic == Traffic::Grpc;
        let ping_policy = Some(PingPolicy { min_time: self.ping_min_time, includes_tls });
        let grpc_limits = Limits { ping_policy, ..limits.clone() };

        tokio::join!(
            self.grpc.serve(traffic, routes.clone(), grpc_limits, stop.clone(), job.clone()),
            self.http.serve(Traffic::Http, routes, limits, stop, job),
            websockets_closed,
        );
    }
}

/// Runs a socket's accept loop until `stop` turns true. A panic in that loop closes the socket's
/// connections, and new ones wait in the backlog for its restart.
async fn keep_serving<F: Future<Output = ()>>(
    job: Job,
    stop: watch::Receiver<bool>,
    serve: impl Fn(watch::Receiver<bool>) -> F,
) {
    loop {
        let mut attempt = pin!(job.attempt(serve(stop.clone())));
        let result = tokio::select! {
            biased;
            result = &mut attempt => result,
            _ = unless_stopped(stop.clone(), std::future::pending::<()>()) => {
                // `serve` holds the socket, which must close before the connections have drained.
                drop(serve);
                let _ = attempt.await;
                return;
            }
        };

        let Err(panic) = result else { return };
        if !unless_stopped(stop.clone(), tokio::time::sleep(panic.pause)).await {
            return;
        }
    }
}

/// Waits for `event`. Returns `false` if `stop` turns true first, or loses its sender.
pub async fn unless_stopped(mut stop: watch::Receiver<bool>, event: impl Future) -> bool {
    tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop) => false,
        _ = event => true,
    }
}

/// The connection limits that the flags set.
pub fn limits(config: &Config) -> Limits {
    Limits {
        concurrent_streams_max: match config.max_concurrent_streams {
            0 => u32::MAX,
            streams => streams,
        },
        ping_interval: config.client_pings.interval,
        ping_timeout: config.client_pings.timeout,
        ..Limits::default()
    }
}

fn log_serving(traffic: Traffic, url: &Url) {
    if traffic == Traffic::Metrics {
        tracing::info!(address = %url, "serving metrics");
    } else if url.is_tls() {
        tracing::info!(traffic = traffic.name(), address = %url, "serving client traffic securely");
    } else {
        tracing::info!(traffic = traffic.name(), address = %url,
            "serving client traffic insecurely; this is strongly discouraged!");
    }
}

fn is_same_socket(one: &Url, other: &Url) -> bool {
    one.host() == other.host() && one.socket_path() == other.socket_path()
}

/// Binds the address of a URL. Errors have Go's texts.
async fn bind(url: &Url, options: SocketOptions) -> Result<Listener, Error> {
    let address = address(url).await?;
    let network = if url.is_unix() { "unix" } else { "tcp" };
    Listener::bind_with(&address, options.reuse_port).await.map_err(|error| {
        let is_taken = error.kind() == io::ErrorKind::AddrInUse;
        let cause = if is_taken { StartCause::AddressInUse } else { StartCause::Bind };
        cause.of(format!("listen {network} {address}: bind: {}", go_error_text(&error)))
    })
}

/// The address to listen on. A host name is resolved here, once.
async fn address(url: &Url) -> Result<Address, Error> {
    if let Some(path) = url.socket_path() {
        return Ok(Address::Unix(PathBuf::from(path)));
    }
    let host = url.hostname();
    let port = port(url)?;
    let fail =
        |error| Error::Start(format!("listen tcp: lookup {host}: {}", go_error_text(&error)));
    let found = dial::resolve(host, port).await.map_err(fail)?;
    let missing = || fail(io::Error::new(io::ErrorKind::NotFound, "no such host"));
    choose(found.into_iter()).map(Address::Tcp).ok_or_else(missing)
}

/// The port of a TCP listener.
pub fn port(url: &Url) -> Result<u16, Error> {
    match url.port() {
        "" => Ok(0),
        port => port
            .parse()
            .map_err(|_| Error::Start(format!("listen tcp: address {port}: invalid port"))),
    }
}

/// The URLs of all listeners.
pub fn urls(config: &Config) -> impl Iterator<Item = &Url> {
    let clients = config.listen_client_urls.iter().chain(&config.listen_client_http_urls);
    config.listen_peer_urls.iter().chain(clients).chain(&config.listen_metrics_urls)
}

/// Chooses the address to listen on as Go does: the first IPv4 address, or else the first address.
/// Clients without a configured endpoint connect to 127.0.0.1.
fn choose(found: impl Iterator<Item = SocketAddr>) -> Option<SocketAddr> {
    found.min_by_key(SocketAddr::is_ipv6)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture_test::Asleep;

    #[test]
    fn stop_and_a_dropped_sender_both_wake_a_waiting_task() {
        let (stop, stopped) = watch::channel(false);
        let mut waiting = Asleep::new(unless_stopped(stopped, std::future::pending::<()>()));
        stop.send_replace(true);
        assert_eq!(waiting.output(), Some(false));

        let (stop, stopped) = watch::channel(false);
        let mut waiting = Asleep::new(unless_stopped(stopped, std::future::pending::<()>()));
        drop(stop);
        assert_eq!(waiting.output(), Some(false));
    }

    #[test]
    fn flag_limits_the_streams_of_a_connection() {
        let with = |flag: &str| limits(&config::from_flags([flag]).unwrap());
        assert_eq!(with("--max-concurrent-streams=7").concurrent_streams_max, 7);
        assert_eq!(with("--max-concurrent-streams=0").concurrent_streams_max, u32::MAX);
    }

    #[test]
    fn first_ipv4_address_of_a_name_is_preferred() {
        let choose = |found: &[&str]| {
            let found = found.iter().map(|address| address.parse().unwrap());
            choose(found).map(|address| address.to_string())
        };
        let taken = choose(&["[::1]:2379", "127.0.0.1:2379", "127.0.0.2:2379"]);
        assert_eq!(taken.as_deref(), Some("127.0.0.1:2379"));
        assert_eq!(choose(&["[::1]:2379", "[::2]:2379"]).as_deref(), Some("[::1]:2379"));
        assert_eq!(choose(&[]), None);
    }
}
