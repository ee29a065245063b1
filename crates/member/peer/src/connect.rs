//! Dials peers and speaks HTTP/1.1 over the connections.

use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use dial::http1::{Connection, Io};
use tokio::net::UnixStream;

use crate::address::{Address, PeerUrl};
use crate::unlisted_source::UnlistedSource;

/// A connection that is being opened.
pub type Connecting<'a> = Pin<Box<dyn Future<Output = io::Result<Box<dyn Io>>> + Send + 'a>>;

/// Opens connections.
pub trait Connector: Send + Sync + 'static {
    /// Opens a connection to a peer. The caller limits how long it may take.
    fn connect<'a>(&'a self, url: &'a PeerUrl) -> Connecting<'a>;
}

/// Opens connections without TLS; fails for `https` and `unixs` URLs.
#[derive(Clone, Copy, Debug)]
pub struct Plain;

impl Connector for Plain {
    fn connect<'a>(&'a self, url: &'a PeerUrl) -> Connecting<'a> {
        Box::pin(async move {
            if url.is_secure() {
                let reason = format!("{url}: no TLS is configured");
                return Err(io::Error::new(io::ErrorKind::Unsupported, reason));
            }
            Ok(open(url.address(), None).await?.io)
        })
    }
}

/// Opens connections with TLS to `https` and `unixs` URLs, and without it to the others.
#[derive(Clone)]
pub struct Secure {
    tls: tls::Connector,
    dial_timeout: Option<Duration>,
    source: Option<IpAddr>,
}

impl Secure {
    /// Dials with the peer certificates. Offers only HTTP/1.1: Go's peer listener would agree to
    /// HTTP/2 and then not speak it.
    #[must_use]
    pub fn new(context: &Arc<tls::Context>) -> Self {
        let tls = tls::Connector::new(context, tls::Protocol::Http1);
        Self { tls, dial_timeout: None, source: None }
    }

    /// Limits the time for connecting. The TLS handshake that follows has its own timeout.
    #[must_use]
    pub fn with_dial_timeout(self, dial_timeout: Option<Duration>) -> Self {
        Self { dial_timeout, ..self }
    }

    /// Dials the peers in the address family of `source` from that address.
    #[must_use]
    pub fn with_source(self, source: Option<IpAddr>) -> Self {
        Self { source, ..self }
    }
}

impl Connector for Secure {
    fn connect<'a>(&'a self, url: &'a PeerUrl) -> Connecting<'a> {
        Box::pin(async move {
            let opening = open(url.address(), self.source);
            let Opened { io, source } = match self.dial_timeout {
                Some(timeout) => tokio::time::timeout(timeout, opening).await??,
                None => opening.await?,
            };
            if !url.is_secure() {
                return Ok(io);
            }

            let handshake = Box::pin(self.tls.connect_until_revoked(url.server_name(), io));
            let io: Box<dyn Io> = Box::new(handshake.await?);
            if let Some(source) = source.filter(|it| self.tls.may_fail_address_check(*it)) {
                return Ok(Box::new(UnlistedSource::new(io, source)));
            }
            Ok(io)
        })
    }
}

struct Opened {
    io: Box<dyn Io>,
    /// `None` for a unix socket.
    source: Option<IpAddr>,
}

async fn open(address: &Address, source: Option<IpAddr>) -> io::Result<Opened> {
    Ok(match address {
        Address::Tcp { host, port } => {
            let stream = dial::race(dial::resolve(host, *port).await?, source).await?;
            Opened { source: stream.source(), io: Box::new(stream) }
        }
        Address::Unix(path) => {
            Opened { io: Box::new(UnixStream::connect(path).await?), source: None }
        }
    })
}

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Dialing failed.
    #[error("dial {url}: {source}")]
    Connect {
        /// The URL that was dialed.
        url: String,
        /// The underlying error.
        source: io::Error,
    },
    /// The connection failed.
    #[error("{}", cause_of(.0))]
    Http(#[from] hyper::Error),
    /// An operation timed out.
    #[error("{action}: i/o timeout")]
    Timeout {
        /// The operation, as a verb phrase in the present tense.
        action: &'static str,
    },
    /// The response body exceeds the size limit or is truncated.
    #[error("read the response body: {0}")]
    Body(Box<dyn std::error::Error + Send + Sync>),
    /// The request could not be built.
    #[error("build a request: {0}")]
    Request(#[from] http::Error),
}

/// Formats a hyper error with its cause, which hyper's `Display` omits.
fn cause_of(error: &hyper::Error) -> String {
    if let Some(tls_error) = tls::describe(error) {
        return tls_error;
    }
    match std::error::Error::source(error) {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

/// Opens a connection within `timeout`.
pub(crate) async fn http(
    connector: &dyn Connector,
    url: &PeerUrl,
    timeout: Duration,
) -> Result<Connection, Error> {
    let connected = tokio::time::timeout(timeout, connector.connect(url)).await;
    let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let io = connected.map_err(|source| Error::Connect { url: url.to_string(), source })?;
    Ok(Connection::new(io).await?)
}
