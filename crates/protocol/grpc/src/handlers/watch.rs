//! `Watch.Watch`.

use std::sync::Arc;
use std::task::{Context, Poll};

use proto::error::Status;
use proto::etcdserverpb::WatchRequest;
use proto::raw::WatchResponse;
use service::stream::Boxed;
use service::{Replies, Requests};

use super::channel::Channel;
use super::reply::{Reply, Responses};
use crate::scope::Scope;

pub(super) async fn open(scope: Arc<Scope>) -> Result<Reply, Status> {
    scope.service().check_stream(&scope.caller)?;
    let (requests, replies) = scope.service().watch(&scope.caller).await?;
    Ok(Reply::stream(
        scope,
        Watch { requests: Arc::new(requests), inbound: Inbound::Idle, replies },
    ))
}

struct Watch {
    /// Stays open if the caller half-closes the stream, so that its watches continue.
    requests: Arc<Requests<WatchRequest>>,
    inbound: Inbound,
    replies: Replies<WatchResponse>,
}

enum Inbound {
    Idle,
    /// The API is taking a request. Returns whether it takes more.
    Forwarding(Boxed<'static, bool>),
    Closed,
    /// A request could not be read.
    Failed(Status),
}

impl Watch {
    /// Passes requests to the API, one at a time.
    fn forward(&mut self, channel: &mut Channel<'_>, context: &mut Context<'_>) {
        loop {
            self.inbound = match &mut self.inbound {
                Inbound::Idle => match channel.next_request("watch") {
                    Poll::Ready(Some(Ok(request))) => {
                        let requests = Arc::clone(&self.requests);
                        Inbound::Forwarding(Box::pin(async move { requests.send(request).await }))
                    }
                    Poll::Ready(Some(Err(status))) => Inbound::Failed(status),
                    Poll::Ready(None) => Inbound::Closed,
                    Poll::Pending => return,
                },
                Inbound::Forwarding(sending) => match sending.as_mut().poll(context) {
                    Poll::Ready(true) => Inbound::Idle,
                    Poll::Ready(false) => Inbound::Closed,
                    Poll::Pending => return,
                },
                Inbound::Closed | Inbound::Failed(_) => return,
            };
        }
    }
}

impl Responses for Watch {
    fn poll(
        &mut self,
        channel: &mut Channel<'_>,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Status>> {
        self.forward(channel, context);
        match (self.replies.poll(channel, context), &self.inbound) {
            // Responses that are ready are sent before the error.
            (Poll::Pending, Inbound::Failed(status)) if channel.has_room() => {
                Poll::Ready(Err(status.clone()))
            }
            (outcome, _) => outcome,
        }
    }

    /// The API counts each response against the budget of a borrowed poll.
    fn is_brief(&self) -> bool {
        !matches!(self.inbound, Inbound::Forwarding(_))
    }
}
