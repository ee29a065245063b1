//! A connection to a single endpoint, and the metadata that every request on it carries.
//!
//! Failover, authentication and retries are in `client.rs`.

use std::io;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use http1::Io;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use liveness::{Member, Monitored};
use proto::grpc::health::v1::HealthCheckRequest;
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::watch;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Endpoint, Uri};
use tonic::{Request, Status};
use tower::{BoxError, ServiceExt};

use crate::Error;
use crate::secure::Tls;
use crate::target::{Security, Target};

/// The default dial timeout (the same as etcdctl's).
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The minimum keepalive interval. More frequent pings make Go's server close the connection with
/// `too_many_pings`; gRPC's Go client enforces the same minimum.
const KEEPALIVE_TIME_MIN: Duration = Duration::from_secs(10);

/// How long a TLS dial waits for the server's first bytes before it sends a request.
const PROMPT_DELAY: Duration = Duration::from_millis(200);

/// HTTP/2 flow control windows, in bytes. Large range responses and snapshots need more than the
/// protocol's default of 64 KiB.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// The settings of a connection that depend on its use.
#[derive(Clone, Debug)]
pub(crate) struct Tuning {
    /// The connection's flow control window.
    pub window_bytes: u32,
    /// Sends keepalive pings also while no call is active.
    pub pings_while_idle: bool,
    /// The connection fails when this member hangs.
    pub member: Option<Arc<Member>>,
}

impl Tuning {
    pub(crate) const DEFAULT: Self =
        Self { window_bytes: CONNECTION_WINDOW_BYTES, pings_while_idle: false, member: None };

    fn monitor(&self, socket: Box<dyn Io>) -> Box<dyn Io> {
        match &self.member {
            Some(member) => Box::new(Monitored::new(socket, Arc::clone(member))),
            None => socket,
        }
    }
}

/// A connection to a member that adds the auth token to each request.
pub type Channel = InterceptedService<tonic::transport::Channel, Credentials>;

/// Connection options.
#[derive(Clone, Debug)]
pub struct Options {
    /// How long to wait for a connection.
    pub dial_timeout: Duration,
    /// An auth token, as returned by `Authenticate`.
    pub token: Option<String>,
    /// Idle time after which a connection with active calls is pinged. Values below 10 s are raised
    /// to 10 s.
    pub keepalive_time: Duration,
    /// How long to wait for the response to a ping.
    pub keepalive_timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            dial_timeout: DIAL_TIMEOUT,
            token: None,
            keepalive_time: KEEPALIVE_TIME_MIN,
            keepalive_timeout: Duration::from_secs(6),
        }
    }
}

/// Adds the auth token and the API version to a request's metadata. Clones share the token, so a
/// renewed token takes effect on existing connections.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    token: Arc<RwLock<Option<MetadataValue<Ascii>>>>,
}

impl Credentials {
    /// Replaces the token.
    ///
    /// # Errors
    /// [`Error::Token`] if the token is not a valid metadata value.
    pub fn set(&self, token: Option<&str>) -> Result<(), Error> {
        let token = match token {
            Some(text) => Some(text.parse().map_err(|_| Error::Token)?),
            None => None,
        };
        *self.token.write().unwrap_or_else(PoisonError::into_inner) = token;
        Ok(())
    }
}

impl Interceptor for Credentials {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let version = MetadataValue::from_static(proto::version::API);
        request.metadata_mut().insert("client-api-version", version);
        let token = self.token.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(token) = token.as_ref() {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

/// Connects to one endpoint: `host:port`, `:port`, `http://host:port`, `unix://path` or
/// `unix:path`. With the scheme `https` or `unixs` it uses TLS and trusts the system's roots.
///
/// # Errors
/// [`Error::Endpoint`] for an invalid address, [`Error::Connect`] if the dial fails or times out,
/// [`Error::Token`] for a token that cannot be sent. With TLS, as [`connect_tls`].
pub async fn connect(endpoint: &str, options: &Options) -> Result<Channel, Error> {
    let credentials = Credentials::default();
    credentials.set(options.token.as_deref())?;
    let tls = system_tls([endpoint])?;
    connect_as(endpoint, options, Tuning::DEFAULT, tls.as_ref(), credentials).await
}

/// As [`connect`], with TLS for every endpoint but an `http://` one.
///
/// # Errors
/// As [`connect`], except that a failed TLS dial is an [`Error::Status`] with the code
/// `Unavailable` and the cause, as in clientv3.
pub async fn connect_tls(endpoint: &str, options: &Options, tls: &Tls) -> Result<Channel, Error> {
    let credentials = Credentials::default();
    credentials.set(options.token.as_deref())?;
    let tls = (Security::of(endpoint) != Security::Off).then_some(tls);
    connect_as(endpoint, options, Tuning::DEFAULT, tls, credentials).await
}

/// The default TLS settings, if one of the endpoints requires TLS.
pub(crate) fn system_tls<'a>(
    endpoints: impl IntoIterator<Item = &'a str>,
) -> Result<Option<Tls>, Error> {
    let secure =
        endpoints.into_iter().find(|endpoint| Security::of(endpoint) == Security::Required);
    let Some(endpoint) = secure else { return Ok(None) };
    let tls = Tls::load(tls::Options::default()).map_err(|error| invalid(endpoint, &error))?;
    Ok(Some(tls))
}

/// Connects, with TLS if `tls` is given, and with a token that may change later.
pub(crate) async fn connect_as(
    endpoint: &str,
    options: &Options,
    tuning: Tuning,
    tls: Option<&Tls>,
    credentials: Credentials,
) -> Result<Channel, Error> {
    let target = Target::parse(endpoint).map_err(|reason| invalid(endpoint, &reason))?;
    let channel = match tls {
        Some(tls) => {
            let dialed =
                tokio::time::timeout(options.dial_timeout, dial_tls(target, options, tuning, tls));
            let dialed = dialed.await.unwrap_or_else(|_| Err("the dial timed out".to_owned()));
            tls.record(endpoint, dialed.as_ref().err());
            dialed
                .map_err(|cause| Status::unavailable(format!("connect to {endpoint}: {cause}")))?
        }
        None => {
            let dialed = dial_plain(target, options, tuning).await;
            dialed.map_err(|source| Error::Connect { endpoint: endpoint.to_owned(), source })?
        }
    };
    Ok(InterceptedService::new(channel, credentials))
}

pub(crate) fn invalid(endpoint: &str, reason: &dyn std::fmt::Display) -> Error {
    Error::Endpoint { endpoint: endpoint.to_owned(), reason: reason.to_string() }
}

async fn dial_plain(
    target: Target,
    options: &Options,
    tuning: Tuning,
) -> Result<tonic::transport::Channel, tonic::transport::Error> {
    let endpoint = match &target {
        Target::Tcp(uri) => uri.clone().into(),
        Target::Unix(_) => Endpoint::from_shared(format!("http://{}", target.authority()))?,
    };
    let endpoint = configure(endpoint, options, &tuning);
    // It shares the timeout among a host's addresses. A Unix socket connects or fails at once.
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(options.dial_timeout));
    let connector = tower::service_fn(move |_: Uri| {
        let (target, tcp, tuning) = (target.clone(), tcp.clone(), tuning.clone());
        async move {
            let socket: Box<dyn Io> = match target {
                Target::Tcp(uri) => Box::new(tcp.oneshot(uri).await?.into_inner()),
                Target::Unix(path) => Box::new(UnixStream::connect(path).await?),
            };
            Ok::<_, BoxError>(TokioIo::new(tuning.monitor(socket)))
        }
    });
    endpoint.connect_with_connector(connector).await
}

/// Returns once the server has accepted the connection; the error is the cause of the failure.
async fn dial_tls(
    target: Target,
    options: &Options,
    tuning: Tuning,
    tls: &Tls,
) -> Result<tonic::transport::Channel, String> {
    let endpoint = Endpoint::from_shared(format!("https://{}", target.authority()));
    let endpoint = configure(endpoint.map_err(|error| error.to_string())?, options, &tuning);
    let endpoint = endpoint.connect_timeout(options.dial_timeout);
    let (sender, mut verdict) = watch::channel(None);
    let tls = tls.clone();
    let connector = tower::service_fn(move |_: Uri| {
        let (target, tls, sender) = (target.clone(), tls.clone(), sender.clone());
        let tuning = tuning.clone();
        async move {
            let stream = open(&target, 443).await.inspect_err(|error| {
                sender.send_replace(Some(Err(go_format::go_error_text(error))));
            })?;
            tls.handshake(target.host(), tuning.monitor(stream), sender).await.map(TokioIo::new)
        }
    });
    let channel = endpoint.connect_with_connector(connector).await;
    if let Ok(channel) = &channel {
        tokio::select! {
            _ = verdict.wait_for(Option::is_some) => {}
            never = prompt(channel.clone()) => match never {},
        }
    }
    let verdict = verdict.borrow().clone();
    verdict.transpose()?;
    channel.map_err(|error| tls::describe(&error).unwrap_or_else(|| error.to_string()))
}

/// Sends a health check to a silent server. A member that is not ready sends nothing before the
/// first request, but does serve its status.
async fn prompt(channel: tonic::transport::Channel) -> std::convert::Infallible {
    tokio::time::sleep(PROMPT_DELAY).await;
    let channel = InterceptedService::new(channel, Credentials::default());
    let _ = crate::unary::send_once(channel, &HealthCheckRequest::default()).await;
    std::future::pending().await
}

pub(crate) async fn open(target: &Target, default_port: u16) -> io::Result<Box<dyn Io>> {
    match target {
        Target::Unix(path) => Ok(Box::new(UnixStream::connect(path).await?)),
        Target::Tcp(uri) => {
            let stream =
                TcpStream::connect((target.host(), uri.port_u16().unwrap_or(default_port))).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream))
        }
    }
}

fn configure(endpoint: Endpoint, options: &Options, tuning: &Tuning) -> Endpoint {
    endpoint
        .http2_keep_alive_interval(options.keepalive_time.max(KEEPALIVE_TIME_MIN))
        .keep_alive_timeout(options.keepalive_timeout)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(tuning.window_bytes)
        .keep_alive_while_idle(tuning.pings_while_idle)
}
