//! Write coalescing: a stream that yields to the other ready tasks before it writes, so that their
//! output goes out in the same system call.
//!
//! Does not know what is written. The writer must flush after each batch.
//!
//! Invariant: the first write after a flush yields to the scheduler once; later writes pass through
//! until the next flush.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Wraps a stream so that its first write after each flush yields once.
pub(crate) struct Coalescing<S> {
    stream: S,
    state: State,
}

enum State {
    /// The next write yields.
    Flushed,
    /// A write has yielded and will be polled again.
    Yielded,
    /// Writes pass through.
    Writing,
}

impl<S> Coalescing<S> {
    pub(crate) const fn new(stream: S) -> Self {
        Self { stream, state: State::Flushed }
    }

    /// Ready once the other tasks have run: a task that wakes itself is queued after them.
    fn poll_yield(&mut self, context: &Context<'_>) -> Poll<()> {
        match self.state {
            State::Writing => Poll::Ready(()),
            State::Yielded => {
                self.state = State::Writing;
                Poll::Ready(())
            }
            State::Flushed => {
                self.state = State::Yielded;
                context.waker().wake_by_ref();
                Poll::Pending
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Coalescing<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalescing<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        std::task::ready!(this.poll_yield(context));
        Pin::new(&mut this.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        std::task::ready!(this.poll_yield(context));
        Pin::new(&mut this.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        std::task::ready!(Pin::new(&mut this.stream).poll_flush(context))?;
        this.state = State::Flushed;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use tokio::io::AsyncWriteExt as _;

    /// Records each write.
    #[derive(Default)]
    struct Writes(Vec<Vec<u8>>);

    impl AsyncWrite for Writes {
        fn poll_write(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.get_mut().0.push(bytes.to_vec());
            Poll::Ready(Ok(bytes.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[test]
    fn first_write_after_a_flush_yields_once() {
        let mut stream = Coalescing::new(Writes::default());
        let waker = std::task::Waker::noop();
        let mut context = Context::from_waker(waker);
        for _ in 0..2 {
            assert!(Pin::new(&mut stream).poll_write(&mut context, b"a").is_pending());
            assert!(Pin::new(&mut stream).poll_write(&mut context, b"a").is_ready());
            assert!(Pin::new(&mut stream).poll_write(&mut context, b"b").is_ready());
            assert!(Pin::new(&mut stream).poll_flush(&mut context).is_ready());
        }
        assert_eq!(stream.stream.0.len(), 4);
    }

    #[tokio::test]
    async fn written_bytes_reach_the_inner_stream() {
        let mut stream = Coalescing::new(Writes::default());
        stream.write_all(b"first").await.unwrap();
        stream.flush().await.unwrap();
        stream.write_all(b"second").await.unwrap();
        assert_eq!(stream.stream.0, [b"first".to_vec(), b"second".to_vec()]);
    }
}
