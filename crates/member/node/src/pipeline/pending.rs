//! Requests that wait for a result from the raft or apply thread.

use std::sync::Arc;

use apply::Response;
use jobs::Job;
use proto::error::Error as EtcdError;
use proto::raftpb::Entry;
use types::{Index, MemberId};

use crate::state::Context;
use crate::sync::Waiters;

/// The result of an applied request.
#[derive(Debug)]
pub struct ApplyResult {
    /// The index of the request's entry.
    pub index: Index,
    /// The store's revision after the entry.
    pub revision: i64,
    /// The response to the request.
    pub response: Response,
}

/// What became of a proposal.
#[derive(Debug)]
pub(crate) enum ProposalOutcome {
    /// Its entry was applied, successfully or not.
    Applied(Result<ApplyResult, EtcdError>),
    /// It will never be applied, so it may be proposed again: raft dropped it, or it was bound to a
    /// term that has ended without it.
    Dropped,
    /// It went to an earlier leader and is not in the new leader's log. It may have been applied, or
    /// still be, so it must not be proposed again.
    Orphaned,
    /// The request timeout has passed. It may still be applied.
    TimedOut,
}

/// The waiting callers by request ID: proposals, and the three queries that raft serves.
#[derive(Default)]
pub(crate) struct PendingRequests {
    proposals: Waiters<ProposalOutcome>,
    progress: Waiters<Option<Vec<(MemberId, Index)>>>,
    status_json: Waiters<String>,
    entries: Waiters<Option<Entry>>,
}

impl PendingRequests {
    /// Times proposals out, with one timer for all. They have the same timeout, so a new one is
    /// never due before the timer.
    pub(crate) async fn expire_proposals(self: Arc<Self>, context: Arc<Context>, job: Job) {
        loop {
            let now = context.now();
            let next = self.proposals.expire(now, || ProposalOutcome::TimedOut);
            let next = next.unwrap_or(now + context.settings().request_timeout);
            job.succeeded();
            context.sleep(next.since(context.now())).await;
        }
    }

    pub(crate) const fn proposals(&self) -> &Waiters<ProposalOutcome> {
        &self.proposals
    }

    pub(crate) const fn progress(&self) -> &Waiters<Option<Vec<(MemberId, Index)>>> {
        &self.progress
    }

    pub(crate) const fn status_json(&self) -> &Waiters<String> {
        &self.status_json
    }

    pub(crate) const fn entries(&self) -> &Waiters<Option<Entry>> {
        &self.entries
    }
}
