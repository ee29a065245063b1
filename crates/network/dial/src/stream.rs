//! A TCP connection that fails within 30 s after the other host has stopped acknowledging it.
//!
//! TCP keep-alive covers a connection with an empty send queue. With queued data, Linux retransmits
//! for 15 minutes instead, so the stream checks its queue after it has written. `TCP_USER_TIMEOUT`
//! does not fit: it also closes a connection whose receiver is alive, but does not read.

use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use crate::send_queue::SendQueue;

/// Gives up after 26 s. With this many probes, packet loss rarely closes a connection.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(10))
    .with_interval(Duration::from_secs(2))
    .with_retries(8);

/// How long queued data may wait without any acknowledgement.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// Silence alone shows nothing: a full receive window is probed as rarely as every two minutes.
const RETRIES_MIN: u8 = 3;
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A dialed connection. Once it is dead, an operation that would block fails with
/// [`io::ErrorKind::TimedOut`]. One task must drive both directions.
#[derive(Debug)]
pub struct Stream {
    socket: TcpStream,
    /// `None` if nothing was written since a check found the send queue empty.
    next_check: Option<Pin<Box<Sleep>>>,
}

impl Stream {
    pub(crate) fn new(socket: TcpStream) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE)?;
        Ok(Self { socket, next_check: None })
    }

    /// The local address of the connection.
    #[must_use]
    pub fn source(&self) -> Option<IpAddr> {
        self.socket.local_addr().ok().map(|address| address.ip())
    }

    /// Checks the send queue if that is due, and has the task woken for the next check.
    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while self.next_check.as_mut().is_some_and(|due| due.as_mut().poll(context).is_ready()) {
            let queue = SendQueue::of(&self.socket).filter(|queue| queue.bytes > 0);
            if queue.as_ref().is_some_and(is_dead) {
                // The kernel must not deliver the queued requests after they have failed.
                SockRef::from(&self.socket).set_linger(Some(Duration::ZERO))?;
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.next_check = queue.map(|_| Box::pin(sleep(CHECK_INTERVAL)));
        }
        Ok(())
    }

    fn after_write(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_pending() || self.next_check.is_none() {
            self.next_check.get_or_insert_with(|| Box::pin(sleep(SILENCE_MAX)));
            self.check(context)?;
        }
        written
    }
}

fn is_dead(queue: &SendQueue) -> bool {
    queue.retries >= RETRIES_MIN && queue.silence >= SILENCE_MAX
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.socket).poll_read(context, buffer);
        if read.is_pending() {
            self.check(context)?;
        }
        read
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(context, bytes);
        self.after_write(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(context, slices);
        self.after_write(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use harness::poll::until_async;
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn receiver_that_does_not_read_is_not_dead() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut stream = crate::connect("127.0.0.1", port).await.unwrap();
        assert_eq!(SendQueue::of(&stream.socket).unwrap().bytes, 0);
        stream.write_all(b"first").await.unwrap();
        while stream.socket.try_write(&[0; 1 << 16]).is_ok() {}
        // The interval between window probes doubles from 0.2 s, so three have been sent by then.
        let queue = until_async("window probes are rare", async || {
            SendQueue::of(&stream.socket).filter(|queue| queue.silence >= Duration::from_secs(1))
        })
        .await;
        assert!(queue.bytes > 0 && !is_dead(&SendQueue { silence: SILENCE_MAX, ..queue }));
    }
}
