//! Proposes requests and waits for their results.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use auth::Identity;
use prost::Message;
use proto::RequestKind;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
use telemetry::OnAbandon;
use types::{MemberId, Term};

use super::RaftClient;
use crate::pipeline::raft::RaftEvent;
use crate::pipeline::{ApplyResult, ProposalOutcome, ReadWaiter};
use crate::state::Leadership;
use crate::sync::Waiter;

/// Proposals are rejected while the applied index lags the commit index by more than this.
const APPLY_GAP_MAX: u64 = 5000;

/// The delay before retrying a proposal that the leader dropped.
const DROPPED_PAUSE: Duration = Duration::from_millis(10);

impl RaftClient {
    /// Proposes a request on behalf of `identity` and waits until it is applied locally.
    ///
    /// # Errors
    /// The error from applying it; too many or too large requests; or a timeout, in one of Go
    /// etcd's three wordings.
    pub(crate) fn propose(
        &self,
        identity: Identity,
        mut request: InternalRaftRequest,
    ) -> impl Future<Output = Result<ApplyResult, Status>> + Send + '_ {
        let start = self.context.now();
        let kind = RequestKind::of(&request);
        let id = self.context.next_id();
        request.header =
            Some(RequestHeader { id, username: identity.user, auth_revision: identity.revision });
        let gap_max = apply_gap_max(&request, self.context.settings().gates.priority_request);
        // The member must be able to start, however low `--max-request-bytes` is.
        let is_limited =
            request.cluster_member_attr_set.is_none() && request.cluster_version_set.is_none();
        // The request struct is large and mostly empty, so the future keeps only its encoding.
        let data = request.encode_to_vec();
        async move {
            self.check_gap(gap_max)?;
            let record = move |success| {
                let took = self.context.now().since(start);
                self.context.metrics().requests.proposed(kind, took, success);
            };
            let abandoned = OnAbandon::new(|| record(false));
            let result = self.propose_bytes(id, data, is_limited).await;
            abandoned.disarm();
            record(result.is_ok());
            result
        }
    }

    /// Like [`propose`](Self::propose), for a v2 request.
    pub(crate) async fn propose_v2(
        &self,
        request: v2store::Request,
    ) -> Result<ApplyResult, Status> {
        self.check_gap(APPLY_GAP_MAX)?;
        let id = self.context.next_id();
        self.propose_bytes(id, request.encode(id), true).await
    }

    async fn propose_bytes(
        &self,
        id: u64,
        data: Vec<u8>,
        is_limited: bool,
    ) -> Result<ApplyResult, Status> {
        if is_limited && data.len() > self.context.settings().request_bytes_max {
            return Err(EtcdError::RequestTooLarge.into());
        }
        let data = bytes::Bytes::from(data);
        let event = |id| Ok(RaftEvent::Propose { id, data: data.clone() });
        let _pending = self.context.metrics().requests.begin();
        self.submit(id, event).await
    }

    /// Like [`propose`](Self::propose), on behalf of the member itself.
    ///
    /// # Errors
    /// See [`propose`](Self::propose).
    pub(crate) fn propose_as_root(
        &self,
        request: InternalRaftRequest,
    ) -> impl Future<Output = Result<ApplyResult, Status>> + Send + '_ {
        self.propose(self.root(), request)
    }

    /// The identity under which the member makes its own proposals.
    fn root(&self) -> Identity {
        let auth = &self.state.view().auth;
        if auth.is_enabled() { Identity::root(auth.revision()) } else { Identity::default() }
    }

    /// Rejects a proposal while too many committed entries wait to be applied, or cannot be stored.
    fn check_gap(&self, gap_max: u64) -> Result<(), Status> {
        self.context.disk_space().check_not_paused()?;
        let applied = self.state.applied().get();
        if self.state.raft_status().committed.get() > applied + gap_max {
            return Err(EtcdError::TooManyRequests.into());
        }
        Ok(())
    }

    /// Submits a proposal to raft and waits for the result under `id`. A proposal dropped for lack
    /// of a leader is resubmitted once there is one.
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
    fn timed_out(&self, start: env::Monotonic) -> EtcdError {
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

/// The apply lag up to which a request is accepted. Revoking a lease deletes keys, so it may have
/// priority.
const fn apply_gap_max(request: &InternalRaftRequest, has_priorities: bool) -> u64 {
    if has_priorities && request.lease_revoke.is_some() { 2 * APPLY_GAP_MAX } else { APPLY_GAP_MAX }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lease_revocations_have_priority() {
        let put = InternalRaftRequest { put: Some(Default::default()), ..Default::default() };
        let revoke =
            InternalRaftRequest { lease_revoke: Some(Default::default()), ..Default::default() };
        assert_eq!([apply_gap_max(&put, true), apply_gap_max(&revoke, false)], [5000, 5000]);
        assert_eq!(apply_gap_max(&revoke, true), 10_000);
    }
}
