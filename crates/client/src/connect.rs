//! One connection to one endpoint, and what every call over it carries.
//!
//! Knows nothing of several endpoints, of users, or of trying again.

use std::io;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::watch;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Endpoint, Uri};
use tonic::{Request, Status};

use crate::Error;
use crate::secure::Tls;
use crate::target::{Security, Target};

/// How long to wait for a connection unless told otherwise (etcdctl's default).
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Pings more often than this make Go's server close the connection with `too_many_pings`; gRPC's
/// Go client raises shorter times to it as well.
const KEEPALIVE_TIME_MIN: Duration = Duration::from_secs(10);

/// Windows for HTTP/2 flow control, in bytes; large lists and snapshots need more than the
/// protocol's 64 KiB.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// A connection to a member, which adds the token to each call.
pub type Channel = InterceptedService<tonic::transport::Channel, Credentials>;

/// How to connect.
#[derive(Clone, Debug)]
pub struct Options {
    /// How long to wait for a connection.
    pub dial_timeout: Duration,
    /// The token that `Authenticate` gave.
    pub token: Option<String>,
    /// How long a connection with calls on it may be silent before it is pinged. Raised to 10 s.
    pub keepalive_time: Duration,
    /// How long the answer to a ping may take.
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

/// Adds the token and the version of the API to the metadata of a call. Clones share the token, so
/// that a renewed one reaches the connections that exist.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    token: Arc<RwLock<Option<MetadataValue<Ascii>>>>,
}

impl Credentials {
    /// Replaces the token.
    ///
    /// # Errors
    /// [`Error::Token`] if it can't be put into metadata.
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

/// Connects to one endpoint: `host:port`, `:port`, `http://host:port`, `unix://path` or `unix:path`.
/// With `https` or `unixs` in their place it uses TLS and trusts the system's roots.
///
/// # Errors
/// [`Error::Endpoint`] for what is no address, [`Error::Connect`] when nobody answers in time,
/// [`Error::Token`] for a token that can't be sent. With TLS, as [`connect_tls`].
pub async fn connect(endpoint: &str, options: &Options) -> Result<Channel, Error> {
    let credentials = Credentials::default();
    credentials.set(options.token.as_deref())?;
    let tls = system_tls([endpoint])?;
    connect_as(endpoint, options, tls.as_ref(), credentials).await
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
    connect_as(endpoint, options, tls, credentials).await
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
    tls: Option<&Tls>,
    credentials: Credentials,
) -> Result<Channel, Error> {
    let target = Target::parse(endpoint).map_err(|reason| invalid(endpoint, &reason))?;
    let channel = match tls {
        Some(tls) => {
            let dialed = tokio::time::timeout(options.dial_timeout, dial_tls(target, options, tls));
            let dialed = dialed.await.unwrap_or_else(|_| Err("the dial timed out".to_owned()));
            tls.record(endpoint, dialed.as_ref().err());
            dialed
                .map_err(|cause| Status::unavailable(format!("connect to {endpoint}: {cause}")))?
        }
        None => {
            let dialed = dial_plain(target, options).await;
            dialed.map_err(|source| Error::Connect { endpoint: endpoint.to_owned(), source })?
        }
    };
    Ok(InterceptedService::new(channel, credentials))
}

fn invalid(endpoint: &str, reason: &dyn std::fmt::Display) -> Error {
    Error::Endpoint { endpoint: endpoint.to_owned(), reason: reason.to_string() }
}

async fn dial_plain(
    target: Target,
    options: &Options,
) -> Result<tonic::transport::Channel, tonic::transport::Error> {
    match target {
        Target::Tcp(uri) => configure(uri.into(), options).connect().await,
        Target::Unix(path) => {
            let connector = tower::service_fn(move |_: Uri| {
                let path = path.clone();
                async move { UnixStream::connect(path).await.map(TokioIo::new) }
            });
            let endpoint = configure(Endpoint::from_static("http://localhost"), options);
            endpoint.connect_with_connector(connector).await
        }
    }
}

/// Returns once the server has accepted the connection; the error is the cause of the failure.
async fn dial_tls(
    target: Target,
    options: &Options,
    tls: &Tls,
) -> Result<tonic::transport::Channel, String> {
    let authority = match &target {
        Target::Tcp(uri) => uri.authority().map_or("localhost", |authority| authority.as_str()),
        Target::Unix(_) => "localhost",
    };
    let endpoint = Endpoint::from_shared(format!("https://{authority}"));
    let endpoint = configure(endpoint.map_err(|error| error.to_string())?, options);
    let (sender, mut verdict) = watch::channel(None);
    let tls = tls.clone();
    let connector = tower::service_fn(move |_: Uri| {
        let (target, tls, sender) = (target.clone(), tls.clone(), sender.clone());
        async move {
            let stream = open(&target).await.inspect_err(|error| {
                sender.send_replace(Some(Err(error.to_string())));
            })?;
            tls.handshake(target.host(), stream, sender).await.map(TokioIo::new)
        }
    });
    let channel = endpoint.connect_with_connector(connector).await;
    if channel.is_ok() {
        let _ = verdict.wait_for(Option::is_some).await;
    }
    let verdict = verdict.borrow().clone();
    verdict.transpose()?;
    channel.map_err(|error| tls::describe(&error).unwrap_or_else(|| error.to_string()))
}

/// A TCP or Unix socket.
trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

async fn open(target: &Target) -> io::Result<Box<dyn Socket>> {
    match target {
        Target::Unix(path) => Ok(Box::new(UnixStream::connect(path).await?)),
        Target::Tcp(uri) => {
            let stream = TcpStream::connect((target.host(), uri.port_u16().unwrap_or(443))).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream))
        }
    }
}

fn configure(endpoint: Endpoint, options: &Options) -> Endpoint {
    endpoint
        .connect_timeout(options.dial_timeout)
        .http2_keep_alive_interval(options.keepalive_time.max(KEEPALIVE_TIME_MIN))
        .keep_alive_timeout(options.keepalive_timeout)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .tcp_nodelay(true)
}
