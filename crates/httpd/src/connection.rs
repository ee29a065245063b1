//! From an accepted socket to a connection: the TLS handshake, and the identity of the client.

use std::io;
use std::net::SocketAddr;

use rustix::net::{RecvFlags, recv};
use tls::{Acceptor, Certificate};
use tokio::io::{AsyncWriteExt, Interest};

use crate::availability::{Availability, OUT_OF_SERVICE};
use crate::limits::{FIRST_BYTES_TIMEOUT, TLS_BUFFER_BYTES_MAX};
use crate::listener::Stream;

/// The first byte of a TLS handshake record. No HTTP request starts with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// The remote end of a connection.
#[derive(Clone, Debug)]
pub struct Connection {
    /// `None` on a unix socket. IPv4 addresses are never in their IPv6-mapped form.
    pub address: Option<SocketAddr>,
    /// The connection is encrypted.
    pub is_tls: bool,
    /// The client's certificate, if the listener verified one.
    pub certificate: Option<Certificate>,
}

impl Connection {
    /// The address as Go prints it; a client on a unix socket is `@`.
    #[must_use]
    pub fn remote_text(&self) -> String {
        self.address.map_or_else(|| "@".to_owned(), |address| address.to_string())
    }
}

/// Whether a listener uses TLS.
#[derive(Clone)]
pub enum Security {
    /// Plain text only.
    Plain,
    /// TLS only.
    Tls(Acceptor),
    /// Either, as the client's first byte shows.
    PlainOrTls(Acceptor),
}

impl Security {
    /// Completes the handshake, if there is one. `None` if the client is refused or gone.
    pub(crate) async fn establish(
        &self,
        mut stream: Stream,
        availability: &Availability,
    ) -> Option<(Stream, Connection)> {
        let address = stream.remote().ok()?;

        // A client that half-closes without sending anything is the TCP gateway's probe.
        if !availability.is_in_service() && first_byte(&stream).await? == 0 {
            let _ = stream.write_all(OUT_OF_SERVICE).await;
            return None;
        }

        let acceptor = match self {
            Self::Plain => None,
            Self::Tls(acceptor) => Some(acceptor),
            Self::PlainOrTls(acceptor) => {
                let is_tls = first_byte(&stream).await? == TLS_HANDSHAKE;
                is_tls.then_some(acceptor)
            }
        };
        let Some(acceptor) = acceptor else {
            return Some((stream, Connection { address, is_tls: false, certificate: None }));
        };

        // Boxed, so that an open connection does not keep the memory of its handshake.
        let (mut stream, certificate) = Box::pin(acceptor.accept(stream, address)).await?;
        let (_, session) = stream.get_mut();
        session.set_buffer_limit(Some(TLS_BUFFER_BYTES_MAX));
        Some((Stream::Tls(Box::new(stream)), Connection { address, is_tls: true, certificate }))
    }
}

/// Like [`peek`], but `None` after an error or [`FIRST_BYTES_TIMEOUT`].
async fn first_byte(stream: &Stream) -> Option<u8> {
    tokio::time::timeout(FIRST_BYTES_TIMEOUT, peek(stream)).await.ok()?.ok()
}

/// Waits for the first byte and leaves it unread. Returns 0 at the end of the stream.
async fn peek(stream: &Stream) -> io::Result<u8> {
    fn peek_socket(socket: impl std::os::fd::AsFd) -> io::Result<u8> {
        let mut byte = [0];
        recv(socket, &mut byte, RecvFlags::PEEK)?;
        Ok(byte[0])
    }
    match stream {
        Stream::Tcp(socket) => socket.async_io(Interest::READABLE, || peek_socket(socket)).await,
        Stream::Unix(socket) => socket.async_io(Interest::READABLE, || peek_socket(socket)).await,
        Stream::Tls(_) => Err(io::ErrorKind::Unsupported.into()),
    }
}
