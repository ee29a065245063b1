//! Charges a WebSocket's incomplete message, which the library buffers, to the budget for requests.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use flow::{Allotment, SMALL_REQUEST_BYTES};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The header and the mask of a client's control frame.
const CONTROL_HEADER_BYTES: usize = 6;

/// A socket whose reads fail once the budget refuses their bytes.
pub(crate) struct Metered<S> {
    socket: S,
    allotment: Allotment,
    /// The bytes read since the last whole message.
    buffered: usize,
}

impl<S> Metered<S> {
    pub(crate) const fn new(socket: S, allotment: Allotment) -> Self {
        Self { socket, allotment, buffered: 0 }
    }

    /// Records that a message has been passed on.
    pub(crate) fn release(&mut self) {
        self.buffered = 0;
        self.allotment.release();
    }

    /// Records that a ping or pong with this payload has been handled. It may interrupt a message.
    pub(crate) const fn discount(&mut self, payload: usize) {
        self.buffered = self.buffered.saturating_sub(CONTROL_HEADER_BYTES + payload);
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { socket, allotment, buffered } = self.get_mut();
        let before = buffer.filled().len();
        let read = Pin::new(socket).poll_read(context, buffer);
        *buffered += buffer.filled().len() - before;

        allotment.hold(*buffered).map_err(io::Error::other)?;
        if read.is_pending() && *buffered > SMALL_REQUEST_BYTES {
            allotment.watch_upload(context).map_err(io::Error::other)?;
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
