//! Lingering close, so that the client can read the last bytes of a stream.
//!
//! Closing a socket that has unread data, or that receives data later, resets the connection. The
//! client may then lose what it has not read yet: responses, and the GOAWAY frame that says which
//! requests were not processed. So after the last write, incoming data is read and discarded until
//! the client closes too.
//!
//! Invariant: this takes at most [`limits::LINGER_TIMEOUT`].

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Sleep;

use crate::limits;

/// Wraps a stream so that its shutdown waits for the client to close.
pub(crate) struct Lingering<S> {
    stream: S,
    /// The linger deadline, set when the write side is shut down.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Counts the socket against the connection limit, also after an HTTP upgrade has moved it.
    permit: Option<OwnedSemaphorePermit>,
}

impl<S> Lingering<S> {
    pub(crate) const fn new(stream: S) -> Self {
        Self { stream, deadline: None, permit: None }
    }

    pub(crate) const fn get_ref(&self) -> &S {
        &self.stream
    }

    /// Holds `permit` until the stream is dropped.
    pub(crate) fn with_permit(mut self, permit: Option<OwnedSemaphorePermit>) -> Self {
        self.permit = permit;
        self
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Lingering<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Lingering<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.deadline.is_none() {
            ready!(Pin::new(&mut this.stream).poll_shutdown(context))?;
        }
        let deadline = this
            .deadline
            .get_or_insert_with(|| Box::pin(tokio::time::sleep(limits::LINGER_TIMEOUT)));
        while deadline.as_mut().poll(context).is_pending() {
            let mut bytes = [0; 4096];
            let mut dropped = ReadBuf::new(&mut bytes);
            // A read error also finishes the wait.
            let read = ready!(Pin::new(&mut this.stream).poll_read(context, &mut dropped));
            if read.is_err() || dropped.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}
