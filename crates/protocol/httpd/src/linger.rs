//! Lingering close, so that the client can read the last bytes of a stream.
//!
//! Closing a socket that has unread data, or that receives data later, resets the connection. The
//! client may then lose what it has not read yet: responses, and the GOAWAY frame that says which
//! requests were not processed. So after the last write, incoming data is read and discarded until
//! the client closes too. A [`Reset`] does the opposite.
//!
//! An HTTP/1 client that has sent its whole request sends nothing more before it has read the
//! response. Its pool may notice the close only at the next request, so it is not waited for.
//!
//! Invariants: this takes at most [`limits::LINGER_TIMEOUT`]; a [borrowed](lend) poll reads nothing,
//! so it begins no request, and it writes only within its budget.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Sleep;

use crate::half_close::HalfClose;
use crate::limits;
use crate::listener::Stream;

/// A socket's share of the limit on connections, and of that on descriptors.
pub(crate) type Permits = [Option<OwnedSemaphorePermit>; 2];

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

/// Whether the last HTTP/1 request of a connection was read to its end.
#[derive(Clone, Default, Debug)]
pub(crate) struct RequestEnd(Arc<AtomicBool>);

impl RequestEnd {
    pub(crate) fn set(&self, is_read: bool) {
        self.0.store(is_read, Ordering::Relaxed);
    }

    fn is_read(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Wraps a stream so that its shutdown waits for the client to close.
pub(crate) struct Lingering {
    stream: Stream,
    pub(crate) reset: Reset,
    pub(crate) half_close: HalfClose,
    pub(crate) request_end: RequestEnd,
    /// How long a shutdown waits for the client.
    pub(crate) timeout: Duration,
    /// The linger deadline, set when the write side is shut down.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Counts the socket against the limits, also after an HTTP upgrade has moved it.
    permits: Permits,
    /// The last read has left its waker with the socket.
    is_read_pending: bool,
}

impl Lingering {
    pub(crate) fn new(stream: Stream) -> Self {
        let reset = Reset::default();
        let half_close = HalfClose::default();
        Self {
            stream,
            reset,
            half_close,
            request_end: RequestEnd::default(),
            timeout: limits::LINGER_TIMEOUT,
            deadline: None,
            permits: [None, None],
            is_read_pending: false,
        }
    }

    pub(crate) const fn get_ref(&self) -> &Stream {
        &self.stream
    }

    /// Holds `permits` until the stream is dropped.
    pub(crate) fn with_permits(mut self, permits: Permits) -> Self {
        self.permits = permits;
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
        if self.is_read_pending && lend::is_borrowed() {
            return Poll::Pending;
        }
        ready!(lend::poll_leave(context));

        let filled = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.is_read_pending = read.is_pending();
        let read = ready!(read);

        // TLS reports an end without `close_notify` as an error. Later reads repeat either result.
        let is_end = match &read {
            Ok(()) => buffer.filled().len() == filled,
            Err(error) => error.kind() == io::ErrorKind::UnexpectedEof,
        };
        if is_end {
            ready!(self.half_close.poll_release(context));
        } else {
            // hyper rejects a malformed request without passing it on.
            self.request_end.set(false);
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for Lingering {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(lend::poll_spend(context, bytes.len()));
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(lend::poll_spend(context, buffers.iter().map(|buffer| buffer.len()).sum()));
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = ready!(Pin::new(&mut self.stream).poll_flush(context));
        self.half_close.on_flushed(context);
        Poll::Ready(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(lend::poll_leave(context));
        let this = &mut *self;
        if this.deadline.is_none() {
            ready!(Pin::new(&mut this.stream).poll_shutdown(context))?;
        }

        let deadline =
            this.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(this.timeout)));
        while deadline.as_mut().poll(context).is_pending() {
            let mut bytes = [0; 4096];
            let mut dropped = ReadBuf::new(&mut bytes);
            match Pin::new(&mut this.stream).poll_read(context, &mut dropped) {
                Poll::Pending if this.request_end.is_read() => break,
                Poll::Pending => return Poll::Pending,
                // A further request has begun.
                Poll::Ready(Ok(())) if !dropped.filled().is_empty() => this.request_end.set(false),
                // The client has closed the connection, or it has failed.
                Poll::Ready(_) => break,
            }
        }
        Poll::Ready(Ok(()))
    }
}
