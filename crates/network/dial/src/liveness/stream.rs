//! A connection that reports its input to the monitor, and fails when its member hangs.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::liveness::Member;

/// The cause of the I/O error of a connection that [`Member::for_one_connection`] does not allow.
#[derive(Debug)]
pub struct Reconnected;

impl std::fmt::Display for Reconnected {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("the connection to the member was closed")
    }
}

impl std::error::Error for Reconnected {}

/// A connection to a member. Once the member has hung, an operation that would block fails with
/// [`io::ErrorKind::TimedOut`]. One task must drive both directions.
pub struct Monitored<S> {
    stream: S,
    member: Arc<Member>,
    is_refused: bool,
    /// `None` once it has resolved.
    hung: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl<S> Monitored<S> {
    /// The member counts as used until the result is dropped.
    pub fn new(stream: S, member: Arc<Member>) -> Self {
        member.state.connections.fetch_add(1, Ordering::Relaxed);
        let watched = Arc::clone(&member);
        let is_refused = match &member.has_connected {
            // Takes the handle's only connection, unless an earlier one has.
            Some(has_connected) => has_connected.swap(true, Ordering::Relaxed),
            None => false,
        };
        Self {
            stream,
            member,
            is_refused,
            hung: Some(Box::pin(async move { watched.hung().await })),
        }
    }

    fn check_allowed(&self) -> io::Result<()> {
        if self.is_refused { Err(io::Error::other(Reconnected)) } else { Ok(()) }
    }

    fn unless_hung<T>(
        &mut self,
        polled: Poll<io::Result<T>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            return polled;
        }
        if let Some(hung) = &mut self.hung {
            ready!(hung.as_mut().poll(context));
            self.hung = None;
        }
        let text = format!("{} has stopped responding", self.member.state.endpoint);
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, text)))
    }
}

impl<S> Drop for Monitored<S> {
    fn drop(&mut self) {
        self.member.state.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Monitored<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        if buffer.filled().len() > filled {
            self.member.state.record_input();
        }
        self.unless_hung(polled, context)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Monitored<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_allowed()?;
        let polled = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.unless_hung(polled, context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_allowed()?;
        let polled = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.unless_hung(polled, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_flush(context);
        self.unless_hung(polled, context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_shutdown(context);
        self.unless_hung(polled, context)
    }
}
