//! Dials peers and speaks HTTP/1.1 over the connections.

use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use http1::{Connection, Io};
use rustix::net::sockopt;
use tokio::net::{TcpSocket, TcpStream, UnixStream};
use tokio::task::JoinSet;

use crate::address::{Address, PeerUrl};
use crate::lookup::LOOKUPS;

/// The idle time after which TCP keep-alive probes start.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// How long a dial may be pending before the next address is dialed in parallel.
const DIAL_STAGGER: Duration = Duration::from_millis(250);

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
            open(url.address(), None).await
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
            let io = match self.dial_timeout {
                Some(timeout) => tokio::time::timeout(timeout, opening).await??,
                None => opening.await?,
            };
            if !url.is_secure() {
                return Ok(io);
            }
            let handshake = Box::pin(self.tls.connect(url.server_name(), io));
            let io: Box<dyn Io> = Box::new(handshake.await?);
            Ok(io)
        })
    }
}

async fn open(address: &Address, source: Option<IpAddr>) -> io::Result<Box<dyn Io>> {
    Ok(match address {
        Address::Tcp { host, port } => {
            let stream = dial(resolve(host, *port).await?, source).await?;
            set_options(&stream)?;
            Box::new(stream)
        }
        Address::Unix(path) => Box::new(UnixStream::connect(path).await?),
    })
}

/// The addresses of a host name or IP address.
///
/// # Errors
/// If the lookup fails.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    match host.parse::<IpAddr>() {
        Ok(address) => Ok(vec![SocketAddr::new(address, port)]),
        Err(_) => LOOKUPS.find(host, port).await,
    }
}

/// Dials the addresses with staggered starts, and returns the first connection that succeeds.
async fn dial(addresses: Vec<SocketAddr>, source: Option<IpAddr>) -> io::Result<TcpStream> {
    if let [address] = addresses[..] {
        return connect_from(source, address).await;
    }
    let (mut addresses, mut attempts) = (addresses.into_iter(), JoinSet::new());
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "no such host");
    loop {
        if let Some(address) = addresses.next() {
            attempts.spawn(connect_from(source, address));
        }
        let Ok(attempt) = tokio::time::timeout(DIAL_STAGGER, attempts.join_next()).await else {
            continue;
        };
        match attempt.map(|attempt| attempt.map_err(io::Error::other).flatten()) {
            Some(Ok(stream)) => return Ok(stream),
            Some(Err(error)) => failure = error,
            None => return Err(failure),
        }
    }
}

async fn connect_from(source: Option<IpAddr>, address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if let Some(source) = source.filter(|source| source.is_ipv4() == address.is_ipv4()) {
        socket.bind(SocketAddr::new(source, 0))?;
    }
    socket.connect(address).await
}

fn set_options(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_IDLE)?;
    Ok(sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?)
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

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn dial_uses_the_first_reachable_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = listener.local_addr().unwrap();
        let addresses = resolve("localhost", open.port()).await.unwrap();
        assert!(addresses.contains(&open), "{addresses:?}");
        let reserved = harness::Port::take().unwrap();
        let closed = SocketAddr::from(([127, 0, 0, 1], reserved.number()));
        let source = IpAddr::from([127, 0, 0, 2]);
        let stream = dial(vec![closed, open], Some(source)).await.unwrap();
        assert_eq!(stream.local_addr().unwrap().ip(), source);
        assert_eq!(stream.peer_addr().unwrap(), open);
        let refused = dial(vec![closed, closed], None).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(dial(Vec::new(), None).await.unwrap_err().kind(), io::ErrorKind::NotFound);
        let zoned = resolve("::1", 1).await.unwrap();
        assert_eq!(zoned, ["[::1]:1".parse().unwrap()]);
    }
}
