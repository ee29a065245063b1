//! Proposes requests and waits for their results.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use auth::Identity;
use prost::Message;
use proto::RequestKind;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
use service::Caller;
use telemetry::OnAbandon;
use types::{MemberId, Term};

use super::RaftClient;
use super::admission::{Proposal, has_priority};
use crate::pipeline::raft::RaftEvent;
use crate::pipeline::{ApplyResult, ProposalOutcome, ReadWaiter};
use crate::state::Leadership;
use crate::sync::Waiter;

/// The caller of the proposals that no client has sent.
pub(crate) static MEMBER: LazyLock<Caller> = LazyLock::new(Caller::default);

/// The delay before retrying a proposal that the leader dropped.
const DROPPED_PAUSE: Duration = Duration::from_millis(10);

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
        let is_limited =
            request.cluster_member_attr_set.is_none() && request.cluster_version_set.is_none();
        // The request struct is large and mostly empty, so the future keeps only its encoding.
        let proposal = Proposal { id, data: request.encode_to_vec().into(), has_priority };
        async move {
            let record = move |success| {
                let took = self.context.now().since(start);
                self.context.metrics().requests.proposed(kind, took, success);
            };
            let abandoned = OnAbandon::new(|| record(false));
            let result = match is_limited && self.is_too_large(&proposal) {
                true => Err(EtcdError::RequestTooLarge.into()),
                false => self.admit(caller, &proposal).await,
            };
            abandoned.disarm();
            record(result.is_ok());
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
        let proposal = Proposal { id, data: request.encode(id).into(), has_priority: false };
        if self.is_too_large(&proposal) {
            return Err(EtcdError::RequestTooLarge.into());
        }
        self.admit(caller, &proposal).await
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

    /// The identity under which the member makes its own proposals.
    fn root(&self) -> Identity {
        let auth = &self.state.view().auth;
        if auth.is_enabled() { Identity::root(auth.revision()) } else { Identity::default() }
    }

    /// Submits a proposal to raft and waits for the result under `id`. A proposal dropped for lack
    /// of a leader is resubmitted once there is one; one that raft has accepted never is.
    pub(crate) async fn submit(
        &self,
        id: u64,
        event: impl Fn(u64) -> Result<RaftEvent<ReadWaiter>, Status>,
    ) -> Result<ApplyResult, Status> {
        let start = self.context.now();
        let held = AtomicBool::new(false);
        let attempts = async {
            loop {
                held.store(false, Ordering::Relaxed);
                let event = event(id)?;
                let mut waiter = self.pending.proposals().register(id);
                if self.queues.raft().try_push(event).is_err() {
                    self.context.metrics().requests.gave_up();
                    return Err(self.refused());
                }
                match waiter.wait().await {
                    Some(ProposalOutcome::Applied(result)) => return Ok(result?),
                    Some(ProposalOutcome::Dropped) => drop(waiter),
                    Some(ProposalOutcome::Orphaned) => {
                        env::planted!("proposed-again", { continue });
                        self.context.metrics().requests.gave_up();
                        return Err(EtcdError::TimeoutDueToLeaderFail.into());
                    }
                    None => return Err(EtcdError::Stopped.into()),
                }
                // A leader also drops proposals, during a leadership transfer.
                if self.state.has_leader() {
                    self.context.sleep(DROPPED_PAUSE).await;
                }
                held.store(true, Ordering::Relaxed);
                tokio::select! {
                    biased;
                    () = self.state.wait_for_leader() => {}
                    () = self.lifecycle.stopped() => return Err(EtcdError::Stopped.into()),
                }
            }
        };
        let abandoned = OnAbandon::new(|| self.context.metrics().requests.gave_up());
        let result = self.context.timeout(self.context.settings().request_timeout, attempts).await;
        abandoned.disarm();
        result.unwrap_or_else(|_| {
            self.context.metrics().requests.gave_up();
            // Go etcd returns the bare deadline error if raft never accepted the proposal.
            let held = held.load(Ordering::Relaxed);
            let error =
                if held { EtcdError::ContextDeadlineExceeded } else { self.timed_out(start) };
            Err(error.into())
        })
    }

    /// Chooses Go etcd's error for a proposal that timed out.
    pub(super) fn timed_out(&self, start: env::Monotonic) -> EtcdError {
        let Leadership { leader, since } = self.state.leadership();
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
        self.queues.raft().push(RaftEvent::ProposeIfLeader { term, data });
        waiter
    }
}
