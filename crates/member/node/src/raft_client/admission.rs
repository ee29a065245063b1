//! Takes a proposal through the window of the [`flow::Controller`], and runs the timers for it.
//!
//! Invariant: while nothing is applied, a queued proposal fails when and as it would have in raft.

use std::sync::Arc;
use std::time::Duration;

use activity::{Cause, Outcome};
use bytes::Bytes;
use flow::{Admission, Demand, Permit, Turn};
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::InternalRaftRequest;
use service::Caller;
use telemetry::OnAbandon;

use super::RaftClient;
use crate::pipeline::ApplyResult;
use crate::pipeline::raft::RaftEvent;

/// A proposal is refused after this many request timeouts in a queue that moves.
const QUEUE_TIMEOUTS: u32 = 4;
/// The time for an abandoned proposal to reach the raft log.
const APPEND_DELAY: Duration = Duration::from_millis(10);

/// An encoded request.
pub(super) struct Proposal {
    pub(super) id: u64,
    pub(super) data: Bytes,
    pub(super) has_priority: bool,
    pub(super) audit: Option<audit::Call>,
}

impl Proposal {
    const fn demand(&self) -> Demand {
        Demand { bytes: self.data.len(), has_priority: self.has_priority }
    }
}

/// Whether a request must get through an overload. Renewals can need a checkpoint, and health
/// checks list the alarms.
pub(super) const fn has_priority(request: &InternalRaftRequest) -> bool {
    request.lease_revoke.is_some() || request.lease_checkpoint.is_some() || request.alarm.is_some()
}

impl RaftClient {
    /// Submits a proposal once it is the caller's turn, and waits for its result.
    pub(super) async fn submit_in_turn(
        &self,
        caller: &Caller,
        proposal: &Proposal,
    ) -> Result<ApplyResult, Status> {
        self.context.disk_space().check_not_paused()?;
        let now = self.context.now();
        let applied = self.state.applied().get();
        let gap = self.state.raft_status().committed.get().saturating_sub(applied);

        let _pending = self.context.metrics().requests.begin();
        match self.context.controller().admit(now, caller.connection, proposal.demand(), gap) {
            Admission::Admitted(permit) => self.submit_admitted(proposal, permit).await,
            // Boxed, so that the futures of other proposals do not grow.
            Admission::Queued(turn) => Box::pin(self.submit_queued(caller, proposal, turn)).await,
            Admission::Refused => Err(refuse(caller)),
        }
    }

    async fn submit_admitted(
        &self,
        proposal: &Proposal,
        permit: Permit,
    ) -> Result<ApplyResult, Status> {
        let mut permit = Some(permit);
        let abandoned = OnAbandon::new(|| {
            if let Some(permit) = permit.take() {
                self.keep_until_applied(permit, proposal);
            }
        });
        if let Some(call) = &proposal.audit {
            call.proposed(proposal.id);
        }
        let event = |id| Ok(RaftEvent::Propose { id, data: proposal.data.clone() });
        let result = self.submit(proposal.id, event).await;
        abandoned.disarm();

        // While the watches lag, the controller keeps the permit until a timer returns it.
        let now = self.context.now();
        let controller = self.context.controller();
        if let Some(permit) = permit
            && let Some(due) = controller.release(now, proposal.demand(), permit)
        {
            let context = Arc::clone(&self.context);
            self.context.tasks().spawn(Box::pin(async move {
                context.sleep(due.since(now)).await;
                context.controller().on_timer(due);
            }));
        }
        result
    }

    /// The request timeout runs only while the queue does not move.
    async fn submit_queued(
        &self,
        caller: &Caller,
        proposal: &Proposal,
        mut turn: Turn,
    ) -> Result<ApplyResult, Status> {
        let start = self.context.now();
        let had_leader = self.state.has_leader();
        let timeout = self.context.settings().request_timeout;
        let time_left = || {
            let deadline = start.max(self.context.controller().progress()) + timeout;
            deadline.since(self.context.now())
        };
        let timed_out = || {
            if had_leader || self.state.has_leader() {
                Status::from(self.timed_out(start))
            } else {
                EtcdError::ContextDeadlineExceeded.into()
            }
        };

        caller.hold_back(Cause::Proposals, Outcome::Delayed);
        let record = |admitted| caller.source.iter().for_each(|source| source.admitted(admitted));
        let left_in_queue = OnAbandon::new(|| record(self.context.now()));
        let failed = OnAbandon::new(|| self.context.metrics().requests.gave_up());
        let permit = loop {
            if let Ok(permit) = self.context.timeout(time_left(), &mut turn).await {
                break permit;
            }
            // The deadline has moved if another queued proposal was applied meanwhile.
            if time_left().is_zero() {
                return Err(timed_out());
            }
            let waited = self.context.now().since(start);
            if !proposal.has_priority && waited >= timeout * QUEUE_TIMEOUTS {
                return Err(refuse(caller));
            }
        };
        if time_left().is_zero() {
            return Err(timed_out());
        }

        // From here on, `submit` counts a failure.
        failed.disarm();
        left_in_queue.disarm();
        let admitted = self.context.now();
        // The source gets the time only when the call is about to finish, in whichever way.
        let _finishing = OnAbandon::new(|| record(admitted));
        let submitted = self.context.timeout(time_left(), self.submit_admitted(proposal, permit));
        let result = submitted.await.map_err(|_| timed_out())??;
        self.context.controller().on_applied(self.context.now(), proposal.demand(), admitted);
        Ok(result)
    }

    /// Keeps the permit of a proposal whose caller has left until the current log is applied.
    #[cold]
    fn keep_until_applied(&self, permit: Permit, proposal: &Proposal) {
        let (_, last) = self.state.raft_status().last;
        let unapplied = last.get().saturating_sub(self.state.applied().get());
        if !proposal.demand().outlasts_caller(unapplied) || self.lifecycle.is_stopping() {
            return;
        }

        let context = Arc::clone(&self.context);
        let state = Arc::clone(&self.state);
        self.context.tasks().spawn(Box::pin(async move {
            context.sleep(APPEND_DELAY).await;
            let (_, last) = state.raft_status().last;
            let timeout = context.settings().request_timeout;
            let _ = context.timeout(timeout, state.wait_applied(last)).await;
            // The task owns the permit, so that the proposal stays in the window until here.
            drop(permit);
        }));
    }
}

fn refuse(caller: &Caller) -> Status {
    caller.hold_back(Cause::Proposals, Outcome::Refused);
    EtcdError::TooManyRequests.into()
}
