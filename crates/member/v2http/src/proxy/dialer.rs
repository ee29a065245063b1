//! Connections to members, with read and write timeouts.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use dial::liveness::{Member, Monitored};
use hyper_util::client::legacy::connect::{Connected, Connection};
use peer::{Connector, Io, PeerUrl};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// The timeouts of a connection to a member. Zero disables one.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// For the next byte from the member, counted from the last byte sent or received.
    pub read: Duration,
    /// For a write that the member does not accept.
    pub write: Duration,
}

/// Adds timeouts to a connector.
#[derive(Clone)]
pub struct Dialer {
    /// Opens the connections, with or without TLS, and limits how long that takes.
    pub connector: Arc<dyn Connector>,
    /// The timeouts of each connection.
    pub timeouts: Timeouts,
}

impl Dialer {
    pub(super) async fn dial(&self, url: &PeerUrl) -> io::Result<TimedIo> {
        let Timeouts { read, write } = self.timeouts;
        let io = self.connector.connect(url).await?;
        Ok(TimedIo { io, read: Timer::new(read), write: Timer::new(write) })
    }
}

impl Connector for Dialer {
    fn connect<'a>(
        &'a self,
        url: &'a PeerUrl,
    ) -> Pin<Box<dyn Future<Output = io::Result<Box<dyn Io>>> + Send + 'a>> {
        Box::pin(async move { Ok(Box::new(self.dial(url).await?) as Box<dyn Io>) })
    }
}

/// Times one direction of a connection.
struct Timer {
    timeout: Duration,
    /// Present while an operation is pending.
    running: Option<Pin<Box<Sleep>>>,
}

impl Timer {
    const fn new(timeout: Duration) -> Self {
        Self { timeout, running: None }
    }

    /// Passes on the result of a poll, or fails an operation that has been pending for too long.
    fn limit<T>(
        &mut self,
        context: &mut Context<'_>,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if polled.is_ready() || self.timeout.is_zero() {
            self.running = None;
            return polled;
        }
        let running = self.running.get_or_insert_with(|| Box::pin(sleep(self.timeout)));
        ready!(running.as_mut().poll(context));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "i/o timeout")))
    }

    /// Gives a pending operation the whole timeout again.
    fn restart(&mut self) {
        if let Some(running) = &mut self.running {
            running.as_mut().reset(sleep(self.timeout).deadline());
        }
    }
}

/// A connection whose reads and writes time out.
pub(super) struct TimedIo {
    io: Box<dyn Io>,
    read: Timer,
    write: Timer,
}

impl TimedIo {
    /// Makes the connection fail also when `member` hangs.
    pub(super) fn monitored(self, member: Arc<Member>) -> Self {
        Self { io: Box::new(Monitored::new(self.io, member)), ..self }
    }
}

impl AsyncRead for TimedIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.io).poll_read(context, buffer);
        self.read.limit(context, polled)
    }
}

impl AsyncWrite for TimedIo {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        // A read is already pending on an idle connection; its idle time must not count.
        self.read.restart();
        let polled = Pin::new(&mut self.io).poll_write(context, bytes);
        self.write.limit(context, polled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.io).poll_flush(context);
        self.write.limit(context, polled)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.io).poll_shutdown(context);
        self.write.limit(context, polled)
    }
}

impl Connection for TimedIo {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    const SHORT: Duration = Duration::from_millis(20);

    #[tokio::test]
    async fn a_stalled_member_fails_reads_and_writes() {
        let (io, mut member) = tokio::io::duplex(4);
        let mut io =
            TimedIo { io: Box::new(io), read: Timer::new(SHORT), write: Timer::new(SHORT) };
        member.write_u8(7).await.unwrap();
        assert_eq!(io.read_u8().await.unwrap(), 7);
        assert_eq!(io.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(io.write_all(&[0; 5]).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn a_zero_timeout_never_expires() {
        let (io, _member) = tokio::io::duplex(4);
        let never = || Timer::new(Duration::ZERO);
        let mut io = TimedIo { io: Box::new(io), read: never(), write: never() };
        assert!(tokio::time::timeout(SHORT, io.read_u8()).await.is_err());
    }
}
