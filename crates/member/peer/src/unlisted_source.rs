//! Names the source address in the error of a connection that a peer has probably rejected for it.
//!
//! A listener checks the caller's address after the TLS handshake, and closes the connection
//! without an alert. Only its own log has the reason.

use std::io::{self, ErrorKind, IoSlice};
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use dial::http1::Io;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A TLS connection from an IP address that the local certificate does not list.
pub(crate) struct UnlistedSource {
    io: Box<dyn Io>,
    source: IpAddr,
    /// The peer has sent data, so it accepts the address.
    is_accepted: bool,
}

impl UnlistedSource {
    pub(crate) fn new(io: Box<dyn Io>, source: IpAddr) -> Self {
        Self { io, source, is_accepted: false }
    }
}

impl AsyncRead for UnlistedSource {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        let result = ready!(Pin::new(&mut self.io).poll_read(context, buffer));
        self.is_accepted |= buffer.remaining() < room;

        let is_closed = match &result {
            Ok(()) => room > 0,
            Err(error) => {
                matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset)
            }
        };
        if self.is_accepted || !is_closed {
            return Poll::Ready(result);
        }

        let reason = format!(
            "EOF after the TLS handshake; the peer may have rejected the source address {}, which \
             this member's peer certificate does not list",
            self.source
        );
        Poll::Ready(Err(io::Error::new(ErrorKind::UnexpectedEof, reason)))
    }
}

impl AsyncWrite for UnlistedSource {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    async fn read_all(sent: &[u8]) -> io::Result<usize> {
        let io = Box::new(io::Cursor::new(sent.to_vec()));
        UnlistedSource::new(io, IpAddr::from([192, 0, 2, 7])).read_to_end(&mut Vec::new()).await
    }

    #[tokio::test]
    async fn only_a_close_before_any_response_names_the_address() {
        assert!(read_all(b"").await.unwrap_err().to_string().contains("address 192.0.2.7"));
        assert_eq!(read_all(b"HTTP").await.unwrap(), 4);
    }
}
