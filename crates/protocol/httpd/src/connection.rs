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
        if !availability.is_in_service() && first_byte(&stream).await.ok()?.is_none() {
            let _ = stream.write_all(OUT_OF_SERVICE).await;
            return None;
        }

        let acceptor = match self {
            Self::Plain => None,
            Self::Tls(acceptor) => Some(acceptor),
            Self::PlainOrTls(acceptor) => {
                let is_tls = first_byte(&stream).await.ok()? == Some(TLS_HANDSHAKE);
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

/// Like [`peek`], but fails after [`FIRST_BYTES_TIMEOUT`].
async fn first_byte(stream: &Stream) -> io::Result<Option<u8>> {
    tokio::time::timeout(FIRST_BYTES_TIMEOUT, peek(stream)).await?
}

/// Waits for the first byte and leaves it unread. Returns `None` at the end of the stream.
async fn peek(stream: &Stream) -> io::Result<Option<u8>> {
    fn peek_socket(socket: impl std::os::fd::AsFd) -> io::Result<Option<u8>> {
        let mut byte = [0];
        let (count, _) = recv(socket, &mut byte, RecvFlags::PEEK)?;
        Ok((count > 0).then_some(byte[0]))
    }
    match stream {
        Stream::Tcp(socket) => socket.async_io(Interest::READABLE, || peek_socket(socket)).await,
        Stream::Unix(socket) => socket.async_io(Interest::READABLE, || peek_socket(socket)).await,
        Stream::Tls(_) => Err(io::ErrorKind::Unsupported.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn zero_byte_is_not_the_end_of_the_stream() {
        for (sent, expected) in [(&[][..], None), (&[0][..], Some(0))] {
            let (mut client, server) = tokio::net::UnixStream::pair().unwrap();
            client.write_all(sent).await.unwrap();
            client.shutdown().await.unwrap();
            assert_eq!(first_byte(&Stream::Unix(server)).await.unwrap(), expected);
        }
    }
}
