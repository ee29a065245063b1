//! What a handler returns: one message, or a stream of them.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use proto::error::Status;
use service::Replies;
use service::dispatch::Encode;
use service::stream::Boxed;

use super::channel::Channel;
use crate::scope::Scope;

/// A call of the API in progress.
pub(crate) type ReplyFuture = Boxed<'static, Result<Reply, Status>>;

pub(crate) enum Reply {
    /// An encoded message with its prefix.
    Message(Bytes),
    Stream(ResponseStream),
}

/// Produces the responses of a streaming call.
pub(super) trait Responses: Send {
    /// Sends responses while the channel has room. Ready when there are no more.
    fn poll(
        &mut self,
        channel: &mut Channel<'_>,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Status>>;

    /// See [`http2::Exchange::is_brief`]. No request is waiting to be read.
    fn is_brief(&self) -> bool {
        false
    }
}

/// The responses of a call, and the event that cuts them short.
pub(crate) struct ResponseStream {
    responses: Box<dyn Responses>,
    aborted: Option<Boxed<'static, Status>>,
}

impl Reply {
    /// A stream that is aborted when the server stops, or if the caller requires a leader and there
    /// is none for too long.
    pub(super) fn stream(scope: Arc<Scope>, responses: impl Responses + 'static) -> Self {
        let aborted = Box::pin(async move { scope.service().stream_aborted(&scope.caller).await });
        Self::Stream(ResponseStream { responses: Box::new(responses), aborted: Some(aborted) })
    }

    /// The pieces of one message, or a stream that finishes by itself. It is sent to its end.
    pub(super) fn finite(responses: impl Responses + 'static) -> Self {
        Self::Stream(ResponseStream { responses: Box::new(responses), aborted: None })
    }
}

impl ResponseStream {
    /// A single encoded message with its prefix, which may yet be compressed.
    pub(crate) fn of_message(framed: Bytes) -> Self {
        Self { responses: Box::new(Encoded(framed)), aborted: None }
    }

    pub(crate) fn is_brief(&self) -> bool {
        self.responses.is_brief()
    }

    pub(crate) fn poll(
        &mut self,
        channel: &mut Channel<'_>,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Status>> {
        loop {
            ready!(channel.poll_compression(context))?;
            let outcome = self.poll_responses(channel, context);
            if !channel.is_compressing() {
                return outcome;
            }

            // The status must follow the last message.
            if let Poll::Ready(status) = outcome {
                self.responses = Box::new(Finished(status));
            }
        }
    }

    fn poll_responses(
        &mut self,
        channel: &mut Channel<'_>,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Status>> {
        match (self.responses.poll(channel, context), &mut self.aborted) {
            // Responses that are ready are sent before the abort.
            (Poll::Pending, Some(aborted)) if channel.has_room() => {
                aborted.as_mut().poll(context).map(Err)
            }
            (outcome, _) => outcome,
        }
    }
}

/// The only message of a call.
struct Encoded(Bytes);

impl Responses for Encoded {
    fn poll(&mut self, channel: &mut Channel<'_>, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        channel.send_encoded(std::mem::take(&mut self.0));
        Poll::Ready(Ok(()))
    }
}

/// The status of a call that has no further message.
struct Finished(Result<(), Status>);

impl Responses for Finished {
    fn poll(&mut self, _: &mut Channel<'_>, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(self.0.clone())
    }
}

impl<T: Encode> Responses for Replies<T> {
    fn poll(
        &mut self,
        channel: &mut Channel<'_>,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Status>> {
        while channel.has_room() {
            let Some(reply) = ready!(self.poll_next(context)) else { return Poll::Ready(Ok(())) };
            channel.send(&reply?)?;
            if let Some(share) = self.take_share() {
                channel.keep_until_sent(&share);
            }
        }
        Poll::Pending
    }
}
