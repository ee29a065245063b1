//! The two directions of a stream, independent of the transport: bounded queues with backpressure.
//!
//! A server that has queues of its own implements [`RequestSink`] and [`ReplySource`] on them, and
//! needs no task to move the messages.

use std::fmt;
use std::task::{Context, Poll};

use tokio::sync::mpsc;

pub use crate::service::Boxed;
use crate::{Error, Share};

/// The number of messages that a stream buffers before its sender waits. The producer of a message
/// bounds its size.
pub const STREAM_MESSAGES_MAX: usize = 16;

/// The server's end of [`Requests`].
pub trait RequestSink<T>: Send + Sync {
    /// See [`Requests::send`].
    fn send(&self, request: T) -> Boxed<'_, bool>;

    /// See [`Requests::closed`].
    fn closed(&self) -> Boxed<'_, ()>;
}

impl<T: Send> RequestSink<T> for mpsc::Sender<T> {
    fn send(&self, request: T) -> Boxed<'_, bool> {
        Box::pin(async { Self::send(self, request).await.is_ok() })
    }

    fn closed(&self) -> Boxed<'_, ()> {
        Box::pin(Self::closed(self))
    }
}

/// The server's end of [`Replies`].
pub trait ReplySource<T>: Send + Sync {
    /// See [`Replies::poll_next`].
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<T, Error>>>;

    /// See [`Replies::take_share`].
    fn take_share(&mut self) -> Option<Share> {
        None
    }
}

impl<T: Send> ReplySource<T> for mpsc::Receiver<Result<T, Error>> {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<T, Error>>> {
        self.poll_recv(context)
    }
}

/// The sending half of a request stream, held by the transport.
pub struct Requests<T>(Box<dyn RequestSink<T>>);

impl<T> fmt::Debug for Requests<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Requests").finish_non_exhaustive()
    }
}

impl<T> Requests<T> {
    /// A stream whose requests go directly to `sink`.
    pub fn new(sink: impl RequestSink<T> + 'static) -> Self {
        Self(Box::new(sink))
    }

    /// Sends a request, waiting for capacity. Returns `false` if the stream is closed.
    pub async fn send(&self, request: T) -> bool {
        self.0.send(request).await
    }

    /// Resolves when the stream is closed.
    pub async fn closed(&self) {
        self.0.closed().await;
    }
}

/// The receiving half of a response stream, held by the transport. An error is the last item.
pub struct Replies<T>(Box<dyn ReplySource<T>>);

impl<T> fmt::Debug for Replies<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Replies").finish_non_exhaustive()
    }
}

impl<T> Replies<T> {
    /// A stream whose responses come directly from `source`.
    pub fn new(source: impl ReplySource<T> + 'static) -> Self {
        Self(Box::new(source))
    }

    /// The next response; `None` once the stream is closed.
    pub async fn next(&mut self) -> Option<Result<T, Error>> {
        std::future::poll_fn(|context| self.poll_next(context)).await
    }

    /// Polls for the next response, like `Stream::poll_next`.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<T, Error>>> {
        self.0.poll_next(context)
    }

    /// The share of a budget that covers the responses so far. A transport keeps it until it has
    /// sent them. If it is not taken, the next poll returns it to the budget.
    pub fn take_share(&mut self) -> Option<Share> {
        self.0.take_share()
    }
}

/// Creates a request queue. Returns the transport's half and the server's half.
#[must_use]
pub fn requests<T: Send + 'static>() -> (Requests<T>, mpsc::Receiver<T>) {
    let (sender, receiver) = mpsc::channel(STREAM_MESSAGES_MAX);
    (Requests::new(sender), receiver)
}

/// Creates a response queue. Returns the server's half and the transport's half.
#[must_use]
pub fn replies<T: Send + 'static>() -> (mpsc::Sender<Result<T, Error>>, Replies<T>) {
    replies_of(STREAM_MESSAGES_MAX)
}

/// Like [`replies`], with a smaller capacity for large messages.
#[must_use]
pub fn replies_of<T: Send + 'static>(
    messages_max: usize,
) -> (mpsc::Sender<Result<T, Error>>, Replies<T>) {
    let (sender, receiver) = mpsc::channel(messages_max);
    (sender, Replies::new(receiver))
}

#[cfg(test)]
mod tests {
    use futures_util::stream::FuturesUnordered;
    use futures_util::{FutureExt, StreamExt};

    use super::*;

    #[test]
    fn close_by_the_server_wakes_every_wait_of_the_transport() {
        let (requests, received) = requests();
        let (sender, mut replies) = replies::<()>();
        while requests.send(()).now_or_never().is_some() {}

        // This set polls a future again only if its waker was called.
        let mut waiters = FuturesUnordered::from_iter([
            async { assert!(!requests.send(()).await) }.boxed(),
            requests.closed().boxed(),
            async { assert!(replies.next().await.is_none()) }.boxed(),
        ]);
        assert_eq!(waiters.next().now_or_never(), None);

        drop(received);
        drop(sender);
        assert_eq!(waiters.count().now_or_never(), Some(3));
    }
}
