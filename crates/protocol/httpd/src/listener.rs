//! Listeners and streams for TCP and unix sockets, each behind one type.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};

use crate::limits::{BACKLOG, PROBE_INTERVAL};

/// An address to listen on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Address {
    /// An IP address and port.
    Tcp(SocketAddr),
    /// A unix socket's path.
    Unix(PathBuf),
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => path.display().fmt(f),
        }
    }
}

/// A bound socket.
#[derive(Debug)]
pub enum Listener {
    /// TCP.
    Tcp(TcpListener),
    /// A unix socket; its file is removed when the listener is dropped.
    Unix(UnixListener, PathBuf),
}

impl Listener {
    /// Binds the address. Replaces a stale unix socket file, and fails on any other kind of file.
    ///
    /// # Errors
    /// The operating system's error.
    pub async fn bind(address: &Address) -> io::Result<Self> {
        let reuse_port = false;
        Self::bind_with(address, reuse_port).await
    }

    /// Like [`bind`](Self::bind). With `reuse_port`, a TCP port can be shared with other sockets of
    /// the same user that set `SO_REUSEPORT`.
    ///
    /// # Errors
    /// The operating system's error.
    pub async fn bind_with(address: &Address, reuse_port: bool) -> io::Result<Self> {
        match address {
            Address::Tcp(address) => Ok(Self::Tcp(bind_tcp(*address, reuse_port)?)),
            Address::Unix(path) => {
                remove_stale(path).await?;
                Ok(Self::Unix(UnixListener::bind(path)?, path.clone()))
            }
        }
    }

    /// The bound address, with the actual port if port 0 was requested.
    ///
    /// # Errors
    /// The operating system's error.
    pub fn local(&self) -> io::Result<Address> {
        match self {
            Self::Tcp(listener) => Ok(Address::Tcp(listener.local_addr()?)),
            Self::Unix(_, path) => Ok(Address::Unix(path.clone())),
        }
    }

    /// Accepts the next connection.
    ///
    /// # Errors
    /// The operating system's error. The listener stays usable after any of them.
    pub async fn accept(&self) -> io::Result<Stream> {
        match self {
            Self::Tcp(listener) => {
                let (stream, _) = listener.accept().await?;
                stream.set_nodelay(true)?;
                let probes = TcpKeepalive::new().with_time(PROBE_INTERVAL);
                SockRef::from(&stream).set_tcp_keepalive(&probes.with_interval(PROBE_INTERVAL))?;
                Ok(Stream::Tcp(stream))
            }
            Self::Unix(listener, _) => Ok(Stream::Unix(listener.accept().await?.0)),
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Self::Unix(_, path) = self {
            // The file may already be gone.
            let _ = std::fs::remove_file(path);
        }
    }
}

/// Binds a TCP address. As with Go's `net.Listen`, either wildcard address listens on both IPv4 and
/// IPv6, or on IPv4 alone if the machine has no IPv6. `SO_REUSEADDR` is always set.
fn bind_tcp(address: SocketAddr, reuse_port: bool) -> io::Result<TcpListener> {
    let address = unmap_ipv4(address);
    let (socket, address) = if address.ip().is_unspecified() {
        let port = address.port();
        match dual_stack_socket() {
            Ok(socket) => (socket, SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))),
            Err(_) => (TcpSocket::new_v4()?, SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))),
        }
    } else if address.is_ipv4() {
        (TcpSocket::new_v4()?, address)
    } else {
        (TcpSocket::new_v6()?, address)
    };

    socket.set_reuseaddr(true)?;
    if reuse_port {
        socket.set_reuseport(true)?;
    }
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// A socket for IPv6 and IPv4. Fails if the machine has no IPv6.
fn dual_stack_socket() -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v6()?;
    SockRef::from(&socket).set_only_v6(false)?;
    Ok(socket)
}

/// Converts an IPv4-mapped address, as a dual-stack socket reports it, to plain IPv4.
fn unmap_ipv4(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip @ IpAddr::V4(_) => SocketAddr::new(ip, address.port()),
        IpAddr::V6(_) => address,
    }
}

/// Removes a unix socket file whose server is gone. A socket that accepts connections is kept, and
/// binding then fails with "address in use".
async fn remove_stale(path: &Path) -> io::Result<()> {
    // A connection to any other kind of file is refused too.
    if path.symlink_metadata().is_ok_and(|found| !found.file_type().is_socket()) {
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, "the file is not a socket"));
    }

    match UnixStream::connect(path).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            std::fs::remove_file(path)
        }
        _ => Ok(()),
    }
}

/// A connection.
#[derive(Debug)]
pub enum Stream {
    /// TCP.
    Tcp(TcpStream),
    /// A unix socket.
    Unix(UnixStream),
    /// TLS over TCP or a unix socket.
    Tls(Box<tls::ServerStream<Self>>),
}

impl Stream {
    /// The client's address; `None` on a unix socket.
    ///
    /// # Errors
    /// If the client has already reset the connection.
    pub fn remote(&self) -> io::Result<Option<SocketAddr>> {
        match self {
            Self::Tcp(stream) => Ok(Some(unmap_ipv4(stream.peer_addr()?))),
            Self::Unix(_) => Ok(None),
            Self::Tls(stream) => stream.get_ref().0.remote(),
        }
    }

    /// Makes the close send a TCP reset. If that fails, or on a unix socket, it is an ordinary
    /// close.
    pub(crate) fn reset_on_close(&self) {
        match self {
            Self::Tcp(stream) => _ = SockRef::from(stream).set_linger(Some(Duration::ZERO)),
            Self::Tls(stream) => stream.get_ref().0.reset_on_close(),
            Self::Unix(_) => {}
        }
    }

    /// Keeps the kernel's queue of unsent data short. On a slow link it would grow to megabytes,
    /// which a small response on the same connection has to wait for, and during which a raft
    /// stream seems blocked.
    pub(crate) fn shorten_send_queue(&self) {
        match self {
            Self::Tcp(stream) => {
                env::os::limit_unsent_bytes(stream.as_fd(), crate::limits::KERNEL_UNSENT_BYTES_MAX);
            }
            Self::Tls(stream) => stream.get_ref().0.shorten_send_queue(),
            _ => {}
        }
    }
}

macro_rules! forward {
    ($self:expr, $method:ident($($argument:expr),*)) => {
        match $self.get_mut() {
            Stream::Tcp(stream) => Pin::new(stream).$method($($argument),*),
            Stream::Unix(stream) => Pin::new(stream).$method($($argument),*),
            Stream::Tls(stream) => Pin::new(stream).$method($($argument),*),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        forward!(self, poll_read(context, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        forward!(self, poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        forward!(self, poll_write_vectored(context, buffers))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        forward!(self, poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        forward!(self, poll_shutdown(context))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn bind(ip: impl Into<IpAddr>, port: u16) -> io::Result<Listener> {
        Listener::bind(&Address::Tcp(SocketAddr::new(ip.into(), port))).await
    }

    fn port(listener: &Listener) -> u16 {
        let Address::Tcp(address) = listener.local().expect("address") else {
            panic!("not a TCP address")
        };
        address.port()
    }

    #[tokio::test]
    async fn only_a_stale_socket_is_replaced() {
        let path = std::env::temp_dir().join(format!("httpd-stale-{}", std::process::id()));
        let address = Address::Unix(path.clone());
        std::fs::write(&path, "data").expect("write");
        let refused = Listener::bind(&address).await.expect_err("a regular file");
        assert_eq!(refused.to_string(), "the file is not a socket");
        assert_eq!(std::fs::read(&path).expect("the file is kept"), b"data");
        std::fs::remove_file(&path).expect("remove");

        drop(UnixListener::bind(&path).expect("bind"));
        let _listener = Listener::bind(&address).await.expect("a stale socket");
        let refused = Listener::bind(&address).await.expect_err("a live socket");
        assert_eq!(refused.kind(), io::ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn accepted_connections_have_tcp_keepalive() {
        let listener = bind(Ipv4Addr::LOCALHOST, 0).await.expect("bind");
        let address = (Ipv4Addr::LOCALHOST, port(&listener));
        let _client = TcpStream::connect(address).await.expect("connect");
        let Stream::Tcp(accepted) = listener.accept().await.expect("accept") else {
            panic!("not a TCP connection")
        };
        let socket = SockRef::from(&accepted);
        assert!(socket.keepalive().expect("an option"));
        assert_eq!(socket.tcp_keepalive_time().expect("an option"), PROBE_INTERVAL);
        assert_eq!(socket.tcp_keepalive_interval().expect("an option"), PROBE_INTERVAL);
    }

    #[tokio::test]
    async fn wildcard_address_accepts_ipv4_and_ipv6() {
        let mut ways =
            vec![(IpAddr::from(Ipv4Addr::UNSPECIFIED), IpAddr::from(Ipv4Addr::LOCALHOST))];
        // Not every machine has IPv6.
        if bind(Ipv6Addr::LOCALHOST, 0).await.is_ok() {
            ways.push((Ipv6Addr::UNSPECIFIED.into(), Ipv6Addr::LOCALHOST.into()));
        }
        for (all, _) in &ways {
            let listener = bind(*all, 0).await.expect("bind");
            for (_, one) in &ways {
                let client = TcpStream::connect((*one, port(&listener))).await.expect("connect");
                let accepted = listener.accept().await.expect("accept");
                let address = client.local_addr().expect("address");
                assert_eq!(accepted.remote().expect("connected"), Some(address));
            }
        }
    }

    #[tokio::test]
    async fn wildcard_and_specific_addresses_conflict() {
        let pairs = [
            (Ipv4Addr::LOCALHOST, Ipv4Addr::UNSPECIFIED),
            (Ipv4Addr::UNSPECIFIED, Ipv4Addr::LOCALHOST),
            (Ipv4Addr::UNSPECIFIED, Ipv4Addr::UNSPECIFIED),
        ];
        for (first, second) in pairs {
            let listener = bind(first, 0).await.expect("bind");
            let refused = bind(second, port(&listener)).await.expect_err("the address is in use");
            assert_eq!(refused.kind(), io::ErrorKind::AddrInUse);
        }
    }
}
