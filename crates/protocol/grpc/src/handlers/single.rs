//! Calls with a single request message: unary calls and response streams.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use activity::StreamMeter;
use bytes::Bytes;
use prost::{Message, Name};
use proto::error::Status;
use service::dispatch::{AnyRequest, Api, Encode};
use service::stream::Boxed;
use service::{Chunked, Method, Share};

use super::channel::Channel;
use super::reply::{Reply, ReplyFuture, Responses};
use crate::metrics::stats::Stats;
use crate::scope::Scope;
use crate::wire::codec::{PREFIX_BYTES, decode, encode, unreadable};

/// A request that is not decoded yet.
pub(super) struct Request {
    pub(super) method: Method,
    pub(super) scope: Arc<Scope>,
    pub(super) message: Bytes,
}

impl Request {
    /// Serves a unary call without the allocations of [`Self::dispatch`].
    pub(super) fn unary<Q, R>(self, api: Api<Q, service::Reply<R>>) -> Result<ReplyFuture, Status>
    where
        Q: Message + Name + Default + 'static,
        R: Message + 'static,
    {
        let request: Q = decode(self.message.clone())?;
        let stats = Stats::begin(self.scope, self.method, &request, self.message);
        Ok(serve(stats, move |scope| api(scope.service(), &scope.caller, request)))
    }

    /// Serves any unary call or response stream, with its message types erased.
    pub(super) fn dispatch(self) -> Result<ReplyFuture, Status> {
        let Self { method, scope, message } = self;
        match AnyRequest::decode(method, message.clone()).map_err(unreadable)? {
            AnyRequest::Unary(request) => {
                let stats = Stats::begin(scope, method, request.message().as_any(), message);
                Ok(serve(stats, move |scope| request.call(scope.service(), &scope.caller)))
            }
            AnyRequest::ServerStream(request) => {
                StreamMeter::new(&scope.source).received(request.message().as_any(), message.len());
                Ok(Box::pin(async move {
                    if !method.rule().allows_learner() {
                        scope.service().check_stream(&scope.caller)?;
                    }

                    let replies = request.call(scope.service(), &scope.caller).await?;
                    if method.is_endless() {
                        Ok(Reply::stream(scope, replies))
                    } else {
                        Ok(Reply::finite(replies))
                    }
                }))
            }
        }
    }
}

/// Calls the API, and encodes a response that is in memory. A large one is sent while it is read.
///
/// This is a single `async` block, because each nested `async fn` would add copies of its arguments
/// to the future of every call.
fn serve<R: Encode>(
    mut stats: Stats,
    call: impl FnOnce(&Scope) -> Boxed<'_, Result<service::Reply<R>, Status>> + Send + 'static,
) -> ReplyFuture {
    Box::pin(async move {
        let reply = call(&stats.scope).await?;
        match reply {
            service::Reply::Whole(response, share) => {
                stats.replied(response.as_any());
                let framed = encode(response).await?;
                stats.succeed(framed.len() - PREFIX_BYTES);
                Ok(Reply::Message(share.attach(framed)))
            }
            service::Reply::Chunked(message) => {
                stats.replied(&message);
                let progress = Progress::Waiting;
                Ok(Reply::finite(Pieces { message, progress, stats: Some(stats) }))
            }
        }
    })
}

/// One encoded message that arrives in pieces.
struct Pieces {
    message: Chunked,
    progress: Progress,
    /// `None` after the last piece.
    stats: Option<Stats>,
}

enum Progress {
    /// No piece has arrived.
    Waiting,
    /// The message's prefix has been sent.
    Sending,
    /// The message is to be compressed. Its prefix needs the length of the result.
    Collecting { message: Vec<u8>, share: Share },
}

impl Pieces {
    fn begin(&self, channel: &mut Channel<'_>) -> Result<Progress, Status> {
        let len = self.message.bytes;
        if let Some(share) = channel.reserve_compression(len) {
            return Ok(Progress::Collecting { message: Vec::with_capacity(len), share });
        }
        channel.send_prefix(len)?;
        Ok(Progress::Sending)
    }

    fn has_member_failed(&self) -> bool {
        self.stats.as_ref().is_some_and(|stats| stats.scope.service().health().has_failed)
    }
}

impl Responses for Pieces {
    fn poll(
        &mut self,
        channel: &mut Channel<'_>,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Status>> {
        while channel.has_room() {
            let next = ready!(self.message.chunks.poll_next(context)).transpose();
            // A healthy member must not cut off the client's other calls.
            if next.is_err()
                && matches!(self.progress, Progress::Sending)
                && self.has_member_failed()
            {
                channel.abandon_message();
            }
            let next = next?;

            // The prefix waits for the first piece, so that an error there is an ordinary status.
            if matches!(self.progress, Progress::Waiting) {
                self.progress = self.begin(channel)?;
            }

            let Some(piece) = next else {
                if let Progress::Collecting { message, share } = &mut self.progress {
                    channel.compress(std::mem::take(message).into(), std::mem::take(share));
                }
                if let Some(stats) = self.stats.take() {
                    stats.succeed(self.message.bytes);
                }
                return Poll::Ready(Ok(()));
            };
            match &mut self.progress {
                Progress::Collecting { message, .. } => message.extend_from_slice(&piece),
                _ => channel.send_piece(self.message.share.attach(piece)),
            }
        }
        Poll::Pending
    }
}
