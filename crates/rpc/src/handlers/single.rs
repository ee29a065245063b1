//! Calls with a single request message: unary calls and response streams.

use std::any::Any;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use prost::{Message, Name};
use proto::error::Status;
use proto::etcdserverpb::RangeRequest;
use service::stream::Boxed;
use service::{Caller, DynService, RangeReply, Replies};

use super::channel::Channel;
use super::reply::{Reply, ReplyFuture, Responses};
use crate::methods::Method;
use crate::metrics::stats::Stats;
use crate::scope::Scope;
use crate::wire::codec::{decode, encode};

/// A method of the API.
type Api<Q, R> = for<'a> fn(&'a dyn DynService, &'a Caller, Q) -> Boxed<'a, Result<R, Status>>;

/// A request that is not decoded yet.
pub(super) struct Request {
    pub(super) method: Method,
    pub(super) scope: Arc<Scope>,
    pub(super) message: Bytes,
}

impl Request {
    pub(super) fn unary<Q, R>(self, api: Api<Q, R>) -> Result<ReplyFuture, Status>
    where
        Q: Message + Name + Default + 'static,
        R: Message + 'static,
    {
        let request = decode(self.message.clone())?;
        Ok(Box::pin(async move {
            let started_at = Instant::now();
            let result = api(self.scope.service(), &self.scope.caller, request).await;
            self.log::<Q>(started_at, result.as_ref().ok().map(|reply| reply as &dyn Any));
            encode(result?).await.map(Reply::Message)
        }))
    }

    /// Like [`Self::unary`], but a large response is sent while it is read.
    pub(super) fn range(self) -> Result<ReplyFuture, Status> {
        let request = decode(self.message.clone())?;
        Ok(Box::pin(async move {
            let started_at = Instant::now();
            let result = self.scope.service().range_chunked(&self.scope.caller, request).await;
            self.log::<RangeRequest>(
                started_at,
                match &result {
                    Ok(RangeReply::Whole(whole)) => Some(whole),
                    Ok(RangeReply::Chunked(chunked)) => Some(chunked),
                    Err(_) => None,
                },
            );
            match result? {
                RangeReply::Whole(whole) => encode(whole).await.map(Reply::Message),
                RangeReply::Chunked(range) => {
                    Ok(Reply::pieces(Pieces { len: Some(range.bytes), pieces: range.chunks }))
                }
            }
        }))
    }

    pub(super) fn server_stream<Q, R>(self, api: Api<Q, Replies<R>>) -> Result<ReplyFuture, Status>
    where
        Q: Message + Name + Default + 'static,
        R: Message + 'static,
    {
        let Self { method, scope, message } = self;
        let request = decode(message)?;
        Ok(Box::pin(async move {
            // A learner serves snapshots, and no other stream.
            if method != Method::Snapshot {
                scope.service().check_stream(&scope.caller)?;
            }
            let replies = api(scope.service(), &scope.caller, request).await?;
            Ok(Reply::stream(scope, replies))
        }))
    }

    /// Logs a finished call if it is slow. The API has consumed the request, so it is decoded again.
    fn log<Q>(&self, started_at: Instant, reply: Option<&dyn Any>)
    where
        Q: Message + Name + Default + 'static,
    {
        if let Some(stats) = Stats::if_logged(started_at, self.scope.shared.settings.slow_call)
            && let Ok(request) = decode::<Q>(self.message.clone())
        {
            stats.log(self.method.path(), &self.scope.remote, &request, reply);
        }
    }
}

/// One encoded message that arrives in pieces.
struct Pieces {
    /// The message's length, until its prefix is sent.
    len: Option<usize>,
    pieces: Replies<Bytes>,
}

impl Responses for Pieces {
    fn poll(
        &mut self,
        channel: &mut Channel<'_>,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Status>> {
        if let Some(len) = self.len.take() {
            channel.send_prefix(len)?;
        }
        while channel.has_room() {
            match ready!(self.pieces.poll_next(context)) {
                Some(piece) => channel.send_piece(piece?),
                None => return Poll::Ready(Ok(())),
            }
        }
        Poll::Pending
    }
}
