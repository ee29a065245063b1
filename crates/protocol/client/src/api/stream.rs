//! The stream type of methods with many responses.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{BoxStream, Stream, StreamExt};

use crate::error::Error;

/// A [`Stream`] of responses. It finishes after its first error, and dropping it cancels the call.
/// Waiting for the next response is cancel safe.
#[must_use = "a stream does nothing unless it is polled"]
pub struct ResponseStream<T>(BoxStream<'static, Result<T, Error>>);

impl<T: 'static> ResponseStream<T> {
    /// A stream that calls `next` for each response, with the state that the last call returned.
    pub(crate) fn unfold<S, F>(state: S, next: impl FnMut(S) -> F + Send + 'static) -> Self
    where
        S: Send + 'static,
        F: Future<Output = Result<Option<(T, S)>, Error>> + Send + 'static,
    {
        Self(futures_util::stream::try_unfold(state, next).fuse().boxed())
    }
}

impl<T> Stream for ResponseStream<T> {
    type Item = Result<T, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

impl<T> fmt::Debug for ResponseStream<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ResponseStream").finish_non_exhaustive()
    }
}
