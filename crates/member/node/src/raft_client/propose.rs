//! Proposes requests and waits for their results.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use auth::Identity;
use env::Monotonic;
use prost::Message;
use proto::RequestKind;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
use service::Caller;
use telemetry::OnAbandon;
use types::{Index, MemberId, Term};

use super::RaftClient;
use super::admission::{Proposal, has_priority};
use crate::pipeline::own_proposals::{self, AlarmChange};
use crate::pipeline::raft::RaftEvent;
use crate::pipeline::{ApplyResult, ProposalOutcome, ReadWaiter};
use crate::state::Leadership;
use crate::sync::Waiter;

/// The caller of the proposals that no client has sent.
pub(crate) static MEMBER: LazyLock<Caller> = LazyLock::new(Caller::default);

impl RaftClient {
    /// Proposes a request on behalf of `identity` and waits until it is applied locally. It takes
    /// its turn with the other proposals of the connection of `caller`.
    ///
    /// # Errors
    /// The error from applying it; too many or too large requests; or a timeout, in one of Go
    /// etcd's three wordings.
    pub(crate) fn propose<'a>(
        &'a self,
        caller: &'a Caller,
        identity: Identity,
        mut request: InternalRaftRequest,
    ) -> impl Future<Output = Result<ApplyResult, Status>> + Send + 'a {
        let start = self.context.now();
        let kind = RequestKind::of(&request);
        let id = self.context.next_id();
        request.header =
            Some(RequestHeader { id, username: identity.user, auth_revision: identity.revision });

        let has_priority = has_priority(&request);
        // The member must be able to start, however low `--max-request-bytes` is.
        let is_limited = request.cluster_member_attr_set.is_none();

        // A proposal without a call is the member's own.
        let own_call = match caller.audit {
            Some(_) => None,
            None => own_proposals::audit(&self.context, &request).map(Box::new),
        };
        let audit = match &own_call {
            Some(guard) => Some(guard.call().clone()),
            None => caller.audit.clone(),
        };

        // The request struct is large and mostly empty, so the future keeps only its encoding.
        let proposal = Proposal { id, data: request.encode_to_vec().into(), has_priority, audit };
        async move {
            let record = move |success| {
                let took = self.context.now().since(start);
                self.context.metrics().requests.proposed(kind, took, success);
            };
            let abandoned = OnAbandon::new(|| record(false));
            let result = if is_limited && self.is_too_large(&proposal) {
                Err(EtcdError::RequestTooLarge.into())
            } else {
                self.submit_in_turn(caller, &proposal).await
            };
            abandoned.disarm();

            record(result.is_ok());
            if let Some(guard) = own_call {
                guard.finish(audit::Outcome::of(result.as_ref().err()));
            }
            result
        }
    }

    /// Like [`propose`](Self::propose), for a v2 request.
    pub(crate) async fn propose_v2(
        &self,
        caller: &Caller,
        request: v2store::Request,
    ) -> Result<ApplyResult, Status> {
        let id = self.context.next_id();
        let data = request.encode(id).into();
        let audit = caller.audit.clone();
        let proposal = Proposal { id, data, has_priority: false, audit };
        if self.is_too_large(&proposal) {
            return Err(EtcdError::RequestTooLarge.into());
        }
        self.submit_in_turn(caller, &proposal).await
    }

    fn is_too_large(&self, proposal: &Proposal) -> bool {
        proposal.data.len() > self.context.settings().request_bytes_max
    }

    /// Like [`propose`](Self::propose), on behalf of the member itself.
    ///
    /// # Errors
    /// See [`propose`](Self::propose).
    pub(crate) fn propose_as_root(
        &self,
        request: InternalRaftRequest,
    ) -> impl Future<Output = Result<ApplyResult, Status>> + Send + '_ {
        self.propose(&MEMBER, self.root(), request)
    }

    /// Raises or disarms an alarm on behalf of the member, and returns the entry's index once it is
    /// applied.
    ///
    /// # Errors
    /// See [`propose`](Self::propose).
    pub(crate) async fn propose_alarm(&self, change: AlarmChange) -> Result<Index, Status> {
        Ok(self.propose_as_root(change.request()).await?.index)
    }

    /// The identity under which the member makes its own proposals.
    fn root(&self) -> Identity {
        let auth = &self.state.view().auth;
        if auth.is_enabled() { Identity::root(auth.revision()) } else { Identity::default() }
    }

    /// Submits a proposal to raft and waits for the result under `id`. It is resubmitted only if it
    /// is certain never to be applied: raft has dropped it, or it was lost with its leader.
    pub(crate) async fn submit(
        &self,
        id: u64,
        event: impl Fn(u64) -> Result<RaftEvent<ReadWaiter>, Status>,
    ) -> Result<ApplyResult, Status> {
        let start = self.context.now();
        let deadline = start + self.context.settings().request_timeout;
        let abandoned = OnAbandon::new(|| self.context.metrics().requests.gave_up());

        let outcome = match event(id).and_then(|event| self.offer(id, event, Some(deadline))) {
            Ok(mut waiter) => Ok(waiter.wait().await),
            Err(error) => Err(error),
        };
        let outcome = match outcome {
            Ok(outcome) if may_retry(outcome.as_ref()) => {
                // Boxed, so that the futures of other proposals do not grow.
                Box::pin(self.retry(id, &event, start, deadline)).await
            }
            outcome => outcome,
        };
        abandoned.disarm();

        let error = match outcome? {
            Some(ProposalOutcome::Applied(result)) => return Ok(result?),
            None => return Err(EtcdError::Stopped.into()),
            Some(ProposalOutcome::Orphaned) => EtcdError::TimeoutDueToLeaderFail,
            Some(ProposalOutcome::TimedOut) => self.timed_out(start),
            // Go etcd returns the bare deadline error if raft never accepted the proposal.
            Some(ProposalOutcome::Dropped) => EtcdError::ContextDeadlineExceeded,
        };
        self.context.metrics().requests.gave_up();
        Err(error.into())
    }

    /// Queues a proposal for raft. On a quiet member, an idle raft takes it on the calling thread.
    fn offer(
        &self,
        id: u64,
        event: RaftEvent<ReadWaiter>,
        deadline: Option<Monotonic>,
    ) -> Result<Waiter<'_, ProposalOutcome>, Status> {
        let waiter = self.pending.proposals().register_until(id, deadline);
        let push = || self.queues.raft().try_push(event);
        let pushed = if self.context.controller().is_quiet() {
            self.queues.push_inline(&self.lifecycle, push)
        } else {
            push()
        };
        if pushed.is_err() {
            self.context.metrics().requests.gave_up();
            return Err(self.refused());
        }
        Ok(waiter)
    }

    /// Resubmits a dropped proposal until raft accepts it, and returns its outcome. That is
    /// `Dropped` if there is no leader at the deadline, and `None` if the member stops.
    async fn retry(
        &self,
        id: u64,
        event: &impl Fn(u64) -> Result<RaftEvent<ReadWaiter>, Status>,
        start: Monotonic,
        deadline: Monotonic,
    ) -> Result<Option<ProposalOutcome>, Status> {
        let awaits_leader = AtomicBool::new(false);
        let attempts = async {
            let mut leadership = self.state.watch_leadership();
            // The leader may have changed between the drop and this subscription. That change
            // must end the first pause too.
            if leadership.borrow().since >= start {
                leadership.mark_changed();
            }
            loop {
                // A leader drops proposals during a transfer, which completes or is aborted at a
                // tick.
                if self.state.has_leader() {
                    let tick = self.context.settings().tick;
                    let _ = self.context.timeout(tick, leadership.changed()).await;
                }

                awaits_leader.store(true, Ordering::Relaxed);
                tokio::select! {
                    biased;
                    () = self.state.wait_for_leader() => {}
                    () = self.lifecycle.stopped() => return Ok(None),
                }
                awaits_leader.store(false, Ordering::Relaxed);

                let outcome = self.offer(id, event(id)?, None)?.wait().await;
                if !may_retry(outcome.as_ref()) {
                    return Ok(outcome);
                }
            }
        };

        let outcome = self.context.timeout(deadline.since(self.context.now()), attempts).await;
        match outcome {
            Ok(outcome) => outcome,
            Err(_) if awaits_leader.load(Ordering::Relaxed) => Ok(Some(ProposalOutcome::Dropped)),
            Err(_) => Ok(Some(ProposalOutcome::TimedOut)),
        }
    }

    /// Chooses Go etcd's error for a proposal that timed out.
    pub(super) fn timed_out(&self, start: Monotonic) -> EtcdError {
        let Leadership { leader, since, .. } = self.state.leadership();
        // An election while the request waited explains the timeout.
        let elected_meanwhile = leader != MemberId(0) && since > start;
        if elected_meanwhile { EtcdError::TimeoutDueToLeaderFail } else { EtcdError::Timeout }
    }

    /// Proposes without waiting, and only while this member leads `term`: a deposed leader must not
    /// revoke leases. The waiter gets no result if raft drops the proposal.
    pub(crate) fn propose_as_leader(
        &self,
        term: Term,
        mut request: InternalRaftRequest,
    ) -> Waiter<'_, ProposalOutcome> {
        let identity = self.root();
        let id = self.context.next_id();
        request.header =
            Some(RequestHeader { id, username: identity.user, auth_revision: identity.revision });
        let data = request.encode_to_vec().into();
        let waiter = self.pending.proposals().register(id);
        own_proposals::audit_unadmitted(&self.context, id, &request);
        self.queues.raft().push(RaftEvent::ProposeIfLeader { term, data });
        waiter
    }
}

/// Whether a proposal with this outcome is certain never to be applied.
fn may_retry(outcome: Option<&ProposalOutcome>) -> bool {
    env::planted!("proposed-again", {
        return matches!(outcome, Some(ProposalOutcome::Dropped | ProposalOutcome::Orphaned));
    });
    matches!(outcome, Some(ProposalOutcome::Dropped))
}
