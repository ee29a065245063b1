//! `Lease.LeaseKeepAlive`. A client sends all its leases on one stream, and each renewal needs a
//! round of raft messages or a request to the leader. The requests that have arrived are therefore
//! renewed as one batch, which shares that round.
//!
//! Invariants: responses, and the error of a request that cannot be read, are in request order; a
//! batch runs to its end even if the client does not read, because it holds resources that other
//! renewals need. Further requests wait in the stream's flow-control window.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use proto::error::Status;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use service::Caller;
use service::stream::Boxed;

use super::channel::Channel;
use super::reply::{Reply, Responses};
use crate::scope::Scope;

/// The most renewals in a batch.
const BATCH_MAX: usize = 1024;

pub(super) async fn open(scope: Arc<Scope>) -> Result<Reply, Status> {
    let caller = Arc::new(scope.caller.for_stream());
    scope.service().check_stream(&caller)?;
    let responses =
        KeepAlives { scope: Arc::clone(&scope), caller, batch: None, batch_len: 0, end: None };
    Ok(Reply::stream(scope, responses))
}

struct KeepAlives {
    scope: Arc<Scope>,
    caller: Arc<Caller>,
    batch: Option<Boxed<'static, Vec<Result<LeaseKeepAliveResponse, Status>>>>,
    /// The number of requests in the latest batch.
    batch_len: usize,
    /// How the request stream has ended, which is the call's status after the last batch.
    end: Option<Result<(), Status>>,
}

impl KeepAlives {
    fn take_requests(&mut self, channel: &mut Channel<'_>) -> Vec<LeaseKeepAliveRequest> {
        let mut requests = Vec::new();
        while self.end.is_none() && requests.len() < BATCH_MAX {
            match channel.next_request("lease-keepalive") {
                Poll::Ready(Some(Ok(request))) => requests.push(request),
                Poll::Ready(Some(Err(status))) => self.end = Some(Err(status)),
                Poll::Ready(None) => self.end = Some(Ok(())),
                Poll::Pending => break,
            }
        }
        requests
    }
}

impl Responses for KeepAlives {
    fn poll(
        &mut self,
        channel: &mut Channel<'_>,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Status>> {
        loop {
            if let Some(batch) = &mut self.batch {
                for renewed in ready!(batch.as_mut().poll(context)) {
                    channel.send(&renewed?)?;
                }
                self.batch = None;
            }

            // Only the start of a batch waits for the client to read. A running batch is always
            // polled.
            if !channel.has_room() {
                return Poll::Pending;
            }

            let requests = self.take_requests(channel);
            if requests.is_empty() {
                return match self.end.take() {
                    Some(status) => Poll::Ready(status),
                    None => Poll::Pending,
                };
            }

            let scope = Arc::clone(&self.scope);
            let caller = Arc::clone(&self.caller);
            self.batch_len = requests.len();
            self.batch = Some(Box::pin(async move {
                scope.service().lease_keep_alives(&caller, requests).await
            }));
        }
    }

    fn is_brief(&self) -> bool {
        self.batch_len <= 1
    }
}
