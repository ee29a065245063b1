//! The two directions of a stream, independent of the transport: bounded queues with backpressure.

use tokio::sync::mpsc;

use crate::Error;

/// The number of messages that a stream buffers before its sender waits. The producer of a message
/// bounds its size.
pub const STREAM_MESSAGES_MAX: usize = 16;

/// The sending half of a request stream, held by the transport.
#[derive(Debug)]
pub struct Requests<T>(mpsc::Sender<T>);

impl<T> Requests<T> {
    /// Sends a request, waiting for capacity. Returns `false` if the stream is closed.
    pub async fn send(&self, request: T) -> bool {
        self.0.send(request).await.is_ok()
    }

    /// Resolves when the stream is closed.
    pub async fn closed(&self) {
        self.0.closed().await;
    }
}

/// The receiving half of a response stream, held by the transport. An error is the last item.
#[derive(Debug)]
pub struct Replies<T>(mpsc::Receiver<Result<T, Error>>);

impl<T> Replies<T> {
    /// The next response; `None` once the stream is closed.
    pub async fn next(&mut self) -> Option<Result<T, Error>> {
        self.0.recv().await
    }

    /// Polls for the next response, like `Stream::poll_next`.
    pub fn poll_next(
        &mut self,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Result<T, Error>>> {
        self.0.poll_recv(context)
    }
}

/// Creates a request queue. Returns the transport's half and the server's half.
#[must_use]
pub fn requests<T>() -> (Requests<T>, mpsc::Receiver<T>) {
    let (sender, receiver) = mpsc::channel(STREAM_MESSAGES_MAX);
    (Requests(sender), receiver)
}

/// Creates a response queue. Returns the server's half and the transport's half.
#[must_use]
pub fn replies<T>() -> (mpsc::Sender<Result<T, Error>>, Replies<T>) {
    replies_of(STREAM_MESSAGES_MAX)
}

/// Like [`replies`], with a smaller capacity for large messages.
#[must_use]
pub fn replies_of<T>(messages_max: usize) -> (mpsc::Sender<Result<T, Error>>, Replies<T>) {
    let (sender, receiver) = mpsc::channel(messages_max);
    (sender, Replies(receiver))
}
