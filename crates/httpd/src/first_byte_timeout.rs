//! The deadline for a new connection: it must send HTTP/2's preface or a whole request head.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Whether a connection has met its deadline.
#[derive(Clone, Debug, Default)]
pub(crate) struct FirstByteTimeout(Arc<AtomicBool>);

impl FirstByteTimeout {
    /// Records that a request or the preface has arrived.
    pub(crate) fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Resolves after `limit` if neither has arrived by then, else never.
    pub(crate) async fn expired(&self, limit: Duration) {
        tokio::time::sleep(limit).await;
        if self.0.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
    }

    /// Wraps the stream to look for the preface.
    pub(crate) fn watch<T>(&self, inner: T) -> PrefaceDetector<T> {
        PrefaceDetector { inner, timeout: self.clone(), expected: Some(PREFACE) }
    }
}

/// A connection whose first bytes are compared with the preface.
#[derive(Debug)]
pub(crate) struct PrefaceDetector<T> {
    inner: T,
    timeout: FirstByteTimeout,
    /// The rest of the preface; `None` once the comparison is over.
    expected: Option<&'static [u8]>,
}

impl<T: AsyncRead + Unpin> AsyncRead for PrefaceDetector<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.inner).poll_read(context, buffer);
        if let Some(expected) = self.expected {
            let read = &buffer.filled()[before..];
            if read.starts_with(expected) {
                self.timeout.cancel();
            }
            self.expected = expected.strip_prefix(read);
        }
        polled
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for PrefaceDetector<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
