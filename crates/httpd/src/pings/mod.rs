//! Keep-alive enforcement: closes an HTTP/2 connection whose client pings too often.
//!
//! hyper acknowledges pings without reporting them, so this module follows the frame headers in the
//! bytes that pass through the connection. It copies no payload, and ignores HTTP/1.

mod frames;
mod strikes;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use self::frames::FrameScanner;
use self::strikes::Strikes;
use crate::first_byte_timeout::PREFACE;

/// How often the clients of a listener may ping.
#[derive(Clone, Copy, Debug)]
pub struct PingPolicy {
    /// The shortest interval between pings while a call is open.
    pub min_time: Duration,
    /// Whether the policy applies to TLS connections too.
    pub includes_tls: bool,
}

/// Wraps a stream so that it sends GOAWAY and fails after too many pings.
pub(crate) struct PingEnforcer<S> {
    stream: S,
    state: State,
}

enum State {
    /// There is no policy, or the connection is not HTTP/2.
    Exempt,
    Monitoring(Monitor),
    /// The client has broken the policy. Holds the unsent part of the GOAWAY frame.
    Closing(Vec<u8>),
}

struct Monitor {
    /// The part of the client's preface that has not arrived yet.
    preface: &'static [u8],
    inbound: FrameScanner,
    outbound: FrameScanner,
    strikes: Strikes,
}

impl State {
    fn received(&mut self, bytes: &[u8]) {
        let Self::Monitoring(Monitor { preface, inbound, outbound, strikes }) = self else {
            return;
        };
        let (start, frames) = bytes.split_at(preface.len().min(bytes.len()));
        let Some(rest) = preface.strip_prefix(start) else {
            *self = Self::Exempt;
            return;
        };
        *preface = rest;
        inbound.scan(frames, |frame| strikes.received(frame, Instant::now));
        if strikes.are_exceeded() {
            // A write stops inside a frame only if the client does not read.
            let goaway =
                outbound.is_between_frames().then(|| frames::too_many_pings(strikes.last_stream()));
            *self = Self::Closing(goaway.unwrap_or_default());
        }
    }

    /// Records that the first `count` bytes of `buffers` were written.
    fn sent(&mut self, buffers: &[io::IoSlice<'_>], mut count: usize) {
        let Self::Monitoring(Monitor { outbound, strikes, .. }) = self else { return };
        for buffer in buffers {
            let written = &buffer[..count.min(buffer.len())];
            count -= written.len();
            outbound.scan(written, |frame| strikes.sent(frame));
        }
    }
}

impl<S: AsyncWrite + Unpin> PingEnforcer<S> {
    pub(crate) fn new(stream: S, policy: Option<PingPolicy>) -> Self {
        let state = policy.map_or(State::Exempt, |policy| {
            State::Monitoring(Monitor {
                preface: PREFACE,
                inbound: FrameScanner::default(),
                outbound: FrameScanner::default(),
                strikes: Strikes::new(policy.min_time),
            })
        });
        Self { stream, state }
    }

    /// Ready at once unless the client has broken the policy. Otherwise sends GOAWAY, shuts the
    /// stream down and fails.
    fn poll_allowed(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let State::Closing(unsent) = &mut self.state else { return Poll::Ready(Ok(())) };
        let mut stream = Pin::new(&mut self.stream);
        while !unsent.is_empty() {
            match ready!(stream.as_mut().poll_write(context, unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => drop(unsent.drain(..written)),
            }
        }
        ready!(stream.poll_shutdown(context))?;
        Poll::Ready(Err(io::Error::other("got too many pings from the client")))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for PingEnforcer<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_allowed(context))?;
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        self.state.received(&buffer.filled()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PingEnforcer<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_allowed(context))?;
        let count = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, buffers))?;
        self.state.sent(buffers, count);
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_allowed(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_allowed(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
