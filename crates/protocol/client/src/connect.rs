//! A connection to a single endpoint, and the metadata that every request on it carries.
//!
//! Failover, authentication and retries are in `client.rs`.

use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use dial::http1::Io;
use dial::liveness::{Member, Monitored};
use futures_util::FutureExt;
use hyper_util::rt::TokioIo;
use proto::grpc::health::v1::HealthCheckRequest;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Endpoint, Uri};
use tonic::{Request, Status};

use crate::Error;
use crate::route::{Failures, Route};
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
/// Both windows of a connection for one download. A stream moves at most a window per round trip.
const DOWNLOAD_WINDOW_BYTES: u32 = 16 << 20;

/// The settings of a connection that depend on its use.
#[derive(Clone, Debug)]
pub(crate) struct Tuning {
    /// The connection's flow control window.
    pub window_bytes: u32,
    /// Each stream's window, which bounds the memory of a stream that is not read.
    pub stream_window_bytes: u32,
    /// Sends keepalive pings also while no call is active.
    pub pings_while_idle: bool,
    /// The connection fails when this member hangs.
    pub member: Option<Arc<Member>>,
    /// Whether tonic may replace a closed connection to `member`.
    pub reconnects: bool,
}

impl Tuning {
    pub(crate) const DEFAULT: Self = Self {
        window_bytes: CONNECTION_WINDOW_BYTES,
        stream_window_bytes: STREAM_WINDOW_BYTES,
        pings_while_idle: false,
        member: None,
        reconnects: true,
    };

    pub(crate) fn for_download() -> Self {
        Self {
            window_bytes: DOWNLOAD_WINDOW_BYTES,
            stream_window_bytes: DOWNLOAD_WINDOW_BYTES,
            ..Self::DEFAULT
        }
    }

    /// The settings for one route, whose connection must not count against another's.
    fn for_route(&self) -> Self {
        let member = match &self.member {
            Some(member) if !self.reconnects => Some(member.for_one_connection()),
            member => member.clone(),
        };
        Self { member, ..*self }
    }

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
#[derive(Clone)]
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

/// Omits the token.
impl std::fmt::Debug for Options {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Options")
            .field("dial_timeout", &self.dial_timeout)
            .field("keepalive_time", &self.keepalive_time)
            .field("keepalive_timeout", &self.keepalive_timeout)
            .finish_non_exhaustive()
    }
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
#[derive(Clone, Default)]
pub struct Credentials {
    token: Arc<RwLock<Option<MetadataValue<Ascii>>>>,
}

/// Omits the token.
impl std::fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Credentials").finish_non_exhaustive()
    }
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
/// Cancel safe.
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

/// As [`connect`], with TLS for every endpoint but an `http://` one. Cancel safe.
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
    let unavailable = |cause| Status::unavailable(format!("connect to {endpoint}: {cause}"));
    let attempt = |route| dial(route, options, tuning.for_route(), tls).boxed();
    let dialed = Route::try_each(target, tls.is_some(), options.dial_timeout, attempt).await;

    let dialed = match dialed {
        Ok(channel) => Ok(channel),
        Err(Failures { direct: DialError::Plain(source), proxied: None }) => {
            return Err(Error::Connect { endpoint: endpoint.to_owned(), source });
        }
        Err(Failures { direct, proxied: None }) => Err(direct.to_string()),
        Err(Failures { direct, proxied: Some(proxied) }) => {
            Err(format!("{direct}; through HTTPS_PROXY: {proxied}"))
        }
    };

    // A client redials until its deadline, so the cause is kept for `Tls::failures`.
    if let Some(tls) = tls {
        tls.record(endpoint, dialed.as_ref().err());
    }
    Ok(InterceptedService::new(dialed.map_err(unavailable)?, credentials))
}

/// Why a dial on one route failed.
#[derive(Debug, thiserror::Error)]
enum DialError {
    #[error("{}", crate::error::root_cause(.0))]
    Plain(#[from] tonic::transport::Error),
    #[error("{0}")]
    Tls(String),
    #[error("the dial timed out")]
    Timeout(#[from] tokio::time::error::Elapsed),
    #[error("the tunnel does not reach a gRPC server")]
    BrokenTunnel,
}

async fn dial(
    route: Route,
    options: &Options,
    tuning: Tuning,
    tls: Option<&Tls>,
) -> Result<tonic::transport::Channel, DialError> {
    if let Some(tls) = tls {
        let dialed = timeout(options.dial_timeout, dial_tls(route, options, tuning, tls));
        return dialed.await?.map_err(DialError::Tls);
    }

    let has_proxy = route.has_proxy();
    let channel = dial_plain(route, options, tuning).await?;
    // Some proxies confirm a tunnel before they dial, or pass on only TLS.
    if has_proxy {
        let probed = InterceptedService::new(channel.clone(), Credentials::default());
        if !timeout(options.dial_timeout, responds(probed)).await? {
            return Err(DialError::BrokenTunnel);
        }
    }
    Ok(channel)
}

/// Sends a health check. Any status from the member counts as a response.
pub(crate) async fn responds(channel: Channel) -> bool {
    let response = crate::unary::send_once(channel, &HealthCheckRequest::default()).await;
    !response.is_err_and(|status| Error::from(status).is_from_transport())
}

pub(crate) fn invalid(endpoint: &str, reason: &dyn std::fmt::Display) -> Error {
    Error::Endpoint { endpoint: endpoint.to_owned(), reason: reason.to_string() }
}

async fn dial_plain(
    route: Route,
    options: &Options,
    tuning: Tuning,
) -> Result<tonic::transport::Channel, tonic::transport::Error> {
    let endpoint = match &route.target {
        Target::Tcp { uri, .. } => uri.clone().into(),
        Target::Unix(_) => Endpoint::from_shared(format!("http://{}", route.target.authority()))?,
    };
    let endpoint = configure(endpoint, options, &tuning);

    let dial_timeout = options.dial_timeout;
    let connector = tower::service_fn(move |_: Uri| {
        let route = route.clone();
        let tuning = tuning.clone();
        async move { route.open(dial_timeout).await.map(|it| TokioIo::new(tuning.monitor(it))) }
    });
    endpoint.connect_with_connector(connector).await
}

/// Returns once the server has accepted the connection; the error is the cause of the failure.
async fn dial_tls(
    route: Route,
    options: &Options,
    tuning: Tuning,
    tls: &Tls,
) -> Result<tonic::transport::Channel, String> {
    let endpoint = Endpoint::from_shared(format!("https://{}", route.target.authority()));
    let endpoint = configure(endpoint.map_err(|error| error.to_string())?, options, &tuning);
    let endpoint = endpoint.connect_timeout(options.dial_timeout);

    // tonic hides the connector's stream, so the stream reports its outcome through this channel.
    let (sender, mut verdict) = watch::channel(None);
    let tls = tls.clone();
    let connector = tower::service_fn(move |_: Uri| {
        let route = route.clone();
        let tls = tls.clone();
        let sender = sender.clone();
        let tuning = tuning.clone();
        async move {
            let stream = route.open(Duration::MAX).await.inspect_err(|error| {
                sender.send_replace(Some(Err(go_format::go_error_text(error))));
            })?;
            tls.handshake(route.target.host(), tuning.monitor(stream), sender)
                .await
                .map(TokioIo::new)
        }
    });
    let channel = endpoint.connect_with_connector(connector).await;

    // In TLS 1.3, the server rejects a client's certificate only after the client's handshake has
    // finished. The first read shows that.
    if let Ok(channel) = &channel {
        tokio::select! {
            _ = verdict.wait_for(Option::is_some) => {}
            never = prompt(channel.clone()) => match never {},
        }
    }

    let verdict = verdict.borrow().clone();
    if let Some(Err(cause)) = verdict {
        return Err(cause);
    }
    channel.map_err(|error| tls::describe(&error).unwrap_or_else(|| error.to_string()))
}

/// Sends a health check to a silent server. A member that is not ready sends nothing before the
/// first request, but does serve its status.
async fn prompt(channel: tonic::transport::Channel) -> std::convert::Infallible {
    tokio::time::sleep(PROMPT_DELAY).await;
    responds(InterceptedService::new(channel, Credentials::default())).await;
    std::future::pending().await
}

fn configure(endpoint: Endpoint, options: &Options, tuning: &Tuning) -> Endpoint {
    endpoint
        .http2_keep_alive_interval(options.keepalive_time.max(KEEPALIVE_TIME_MIN))
        .keep_alive_timeout(options.keepalive_timeout)
        .initial_stream_window_size(tuning.stream_window_bytes)
        .initial_connection_window_size(tuning.window_bytes)
        .keep_alive_while_idle(tuning.pings_while_idle)
        // h2 counts each response to a canceled call as an error, and by default closes the
        // connection after 1,024. That would fail the calls of all other callers.
        .http2_max_local_error_reset_streams(None)
}
