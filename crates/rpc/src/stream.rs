//! Response streams, which are aborted if the caller requires a leader and there is none for too
//! long.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use service::{Caller, DynService, Replies};
use tokio::sync::oneshot;
use tokio_stream::Stream;
use tonic::Status;

use crate::calls::Call;
use crate::status::status;

type AbortFuture = Pin<Box<dyn Future<Output = Status> + Send>>;

/// The stream of responses that tonic polls.
pub(crate) struct ReplyStream<T> {
    replies: Replies<T>,
    aborted: Option<AbortFuture>,
    call: Call,
}

impl<T> ReplyStream<T> {
    /// Wraps the API's responses for one call.
    pub(crate) fn new(
        replies: Replies<T>,
        service: &Arc<dyn DynService>,
        caller: Caller,
        call: Call,
    ) -> Self {
        Self { replies, aborted: Some(aborted(service, caller)), call }
    }

    /// Also aborts the stream when the caller's request stream fails.
    pub(crate) fn or_broken(mut self, broken: oneshot::Receiver<Status>) -> Self {
        if let Some(aborted) = self.aborted.take() {
            self.aborted = Some(Box::pin(async move {
                tokio::select! {
                    status = aborted => status,
                    Ok(status) = broken => status,
                }
            }));
        }
        self
    }
}

/// Resolves with the status that aborts this caller's streams.
pub(crate) fn aborted(service: &Arc<dyn DynService>, caller: Caller) -> AbortFuture {
    let service = Arc::clone(service);
    Box::pin(async move { status(service.stream_aborted(&caller).await) })
}

impl<T> Stream for ReplyStream<T> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // Responses that are ready are sent before the abort.
        if let Poll::Ready(next) = self.replies.poll_next(context) {
            return Poll::Ready(match next {
                Some(Ok(reply)) => {
                    self.call.sent();
                    Some(Ok(reply))
                }
                Some(Err(error)) => Some(Err(self.call.failed(error))),
                None => {
                    self.call.succeeded();
                    None
                }
            });
        }
        let Some(aborted) = &mut self.aborted else { return Poll::Ready(None) };
        aborted.as_mut().poll(context).map(|status| {
            self.aborted = None;
            Some(Err(self.call.refused(status)))
        })
    }
}
