//! Lingering close, so that the client can read the last bytes of a stream.
//!
//! Closing a socket that has unread data, or that receives data later, resets the connection. The
//! client may then lose what it has not read yet: responses, and the GOAWAY frame that says which
//! requests were not processed. So after the last write, incoming data is read and discarded until
//! the client closes too. A [`Reset`] does the opposite.
//!
//! Invariant: this takes at most [`limits::LINGER_TIMEOUT`].

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Sleep;

use crate::limits;
use crate::listener::Stream;

/// Makes a stream close with a TCP reset, also while hyper owns it.
#[derive(Clone, Default)]
pub(crate) struct Reset(Arc<AtomicBool>);

impl Reset {
    /// Takes effect when the stream is dropped. Returns the error that stops its connection.
    pub(crate) fn arm(&self) -> io::Error {
        self.0.store(true, Ordering::Relaxed);
        io::Error::other("the member is out of service")
    }
}

/// Wraps a stream so that its shutdown waits for the client to close.
pub(crate) struct Lingering {
    stream: Stream,
    pub(crate) reset: Reset,
    /// The linger deadline, set when the write side is shut down.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Counts the socket against the connection limit, also after an HTTP upgrade has moved it.
    permit: Option<OwnedSemaphorePermit>,
}

impl Lingering {
    pub(crate) fn new(stream: Stream) -> Self {
        Self { stream, reset: Reset::default(), deadline: None, permit: None }
    }

    pub(crate) const fn get_ref(&self) -> &Stream {
        &self.stream
    }

    /// Holds `permit` until the stream is dropped.
    pub(crate) fn with_permit(mut self, permit: Option<OwnedSemaphorePermit>) -> Self {
        self.permit = permit;
        self
    }
}

impl Drop for Lingering {
    fn drop(&mut self) {
        if self.reset.0.load(Ordering::Relaxed) {
            self.stream.reset_on_close();
        }
    }
}

impl AsyncRead for Lingering {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Lingering {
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
