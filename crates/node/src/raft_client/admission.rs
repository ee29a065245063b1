//! Admits proposals to raft through a window of bytes, fairly between connections.
//!
//! A proposal is in the window until it is applied, so every queue on its way stays short: raft's,
//! the WAL's and apply's. The backlog waits here, where another connection can pass it.
//!
//! Invariants: a proposal with priority waits only for others with priority, and is never refused
//! for load; while nothing is applied, a queued proposal fails when and as it would have in raft.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use activity::{Cause, Outcome};
use bytes::Bytes;
use env::Monotonic;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::InternalRaftRequest;
use service::Caller;
use service::admission::{FairQueue, Permit};
use telemetry::OnAbandon;
use types::locked;

use super::RaftClient;
use super::held_permits::HeldPermits;
use super::window::{BURST_BYTES, ENTRY_BYTES, WINDOW_BYTES_MIN, Window};
use crate::pipeline::ApplyResult;
use crate::pipeline::raft::RaftEvent;

/// Connections with a backlog are refused while apply lags by this many entries more than the
/// window holds. Go etcd refuses all connections at this lag.
const APPLY_GAP: u64 = 5000;
/// At this lag all connections are refused, so that their clients try another member.
const APPLY_GAP_MAX: u64 = 100_000;
/// A proposal is refused after this many request timeouts in a queue that moves.
const QUEUE_TIMEOUTS: u32 = 4;
/// An abandoned proposal stays in the window if it is this large, or this many entries are not
/// applied yet. Otherwise a client with a short deadline could queue without limit.
const ABANDONED_BYTES_MIN: usize = 64 << 10;
const ABANDONED_ENTRIES_MIN: u64 = 256;
/// The time for an abandoned proposal to reach the raft log.
const APPEND_DELAY: Duration = Duration::from_millis(10);
/// The window of a quiet member: about three small proposals.
const QUIET_BYTES_MAX: usize = 4 * ENTRY_BYTES;

/// The windows of a member.
pub(super) struct Admission {
    ordinary: Arc<FairQueue>,
    priority: Arc<FairQueue>,
    /// Those of `ordinary`.
    held: Arc<HeldPermits>,
    /// Sizes `ordinary`.
    window: Mutex<Window>,
    /// When a proposal that had been queued was last applied.
    progress: Mutex<Monotonic>,
}

/// An encoded request.
pub(super) struct Proposal {
    pub(super) id: u64,
    pub(super) data: Bytes,
    pub(super) has_priority: bool,
}

impl Proposal {
    const fn cost(&self) -> usize {
        self.data.len() + ENTRY_BYTES
    }
}

/// Whether a request must get through an overload. Renewals can need a checkpoint, and health
/// checks list the alarms.
pub(super) const fn has_priority(request: &InternalRaftRequest) -> bool {
    request.lease_revoke.is_some() || request.lease_checkpoint.is_some() || request.alarm.is_some()
}

impl Admission {
    pub(super) fn new(memory_bytes: u64) -> Self {
        let ordinary = FairQueue::with_burst(WINDOW_BYTES_MIN, BURST_BYTES);
        Self {
            held: HeldPermits::new(&ordinary),
            ordinary,
            priority: FairQueue::new(BURST_BYTES),
            window: Mutex::new(Window::new(memory_bytes)),
            progress: Mutex::default(),
        }
    }

    /// Whether so few proposals are in flight that the next gains nothing from batching.
    pub(super) fn is_quiet(&self) -> bool {
        self.ordinary.used() <= QUIET_BYTES_MAX
    }

    const fn queue(&self, proposal: &Proposal) -> &Arc<FairQueue> {
        if proposal.has_priority { &self.priority } else { &self.ordinary }
    }

    /// Changes the window's state, and applies its size.
    fn update(&self, now: Monotonic, change: impl FnOnce(&mut Window)) {
        let mut window = locked(&self.window);
        change(&mut window);
        let bytes = window.bytes(now);
        if bytes != self.ordinary.limit() {
            self.ordinary.set_limit(bytes);
        }
    }
}

impl RaftClient {
    /// Submits a proposal once it is the caller's turn, and waits for its result.
    pub(super) async fn admit(
        &self,
        caller: &Caller,
        proposal: &Proposal,
    ) -> Result<ApplyResult, Status> {
        self.context.disk_space().check_not_paused()?;
        let gap = if proposal.has_priority { 0 } else { self.apply_gap() };
        if gap > APPLY_GAP_MAX {
            return Err(refuse(caller));
        }
        if self.admission.ordinary.limit() > WINDOW_BYTES_MIN {
            self.admission.update(self.context.now(), |_| ());
        }
        let (queue, connection) = (self.admission.queue(proposal), caller.connection);
        let permit = queue.try_acquire(connection, proposal.cost());
        if permit.is_none()
            && gap > APPLY_GAP + (queue.limit() / ENTRY_BYTES) as u64
            && queue.has_backlog(connection)
        {
            return Err(refuse(caller));
        }
        let _pending = self.context.metrics().requests.begin();
        match permit {
            Some(permit) => self.submit_admitted(proposal, permit).await,
            // Boxed, so that the futures of other proposals do not grow.
            None => Box::pin(self.submit_queued(caller, proposal)).await,
        }
    }

    /// The committed entries that wait to be applied.
    fn apply_gap(&self) -> u64 {
        let applied = self.state.applied().get();
        self.state.raft_status().committed.get().saturating_sub(applied)
    }

    async fn submit_admitted(
        &self,
        proposal: &Proposal,
        permit: Permit,
    ) -> Result<ApplyResult, Status> {
        let mut permit = Some(permit);
        let abandoned = OnAbandon::new(|| {
            permit.take().into_iter().for_each(|permit| self.keep_until_applied(permit, proposal));
        });
        let event = |id| Ok(RaftEvent::Propose { id, data: proposal.data.clone() });
        let result = self.submit(proposal.id, event).await;
        abandoned.disarm();
        if let Some(permit) = permit.filter(|_| !proposal.has_priority) {
            self.admission.held.release(permit, &self.context);
        }
        result
    }

    /// The request timeout runs only while the queue does not move.
    async fn submit_queued(
        &self,
        caller: &Caller,
        proposal: &Proposal,
    ) -> Result<ApplyResult, Status> {
        let (start, had_leader) = (self.context.now(), self.state.has_leader());
        let timeout = self.context.settings().request_timeout;
        let time_left = || {
            let deadline = start.max(*locked(&self.admission.progress)) + timeout;
            deadline.since(self.context.now())
        };
        let timed_out = || match had_leader || self.state.has_leader() {
            true => Status::from(self.timed_out(start)),
            false => EtcdError::ContextDeadlineExceeded.into(),
        };
        caller.hold_back(Cause::Proposals, Outcome::Delayed);
        let failed = OnAbandon::new(|| self.context.metrics().requests.gave_up());
        let mut turn = self.admission.queue(proposal).enqueue(caller.connection, proposal.cost());
        let permit = loop {
            if let Ok(permit) = self.context.timeout(time_left(), &mut turn).await {
                break permit;
            } else if time_left().is_zero() {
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
        let admitted = self.context.now();
        let submitted = self.context.timeout(time_left(), self.submit_admitted(proposal, permit));
        let result = submitted.await.map_err(|_| timed_out())??;
        let now = self.context.now();
        *locked(&self.admission.progress) = now;
        if !proposal.has_priority {
            self.admission.update(now, |window| window.record(admitted, now, proposal.cost()));
        }
        Ok(result)
    }

    /// Keeps the permit of a proposal whose caller has left until the current log is applied.
    #[cold]
    fn keep_until_applied(&self, permit: Permit, proposal: &Proposal) {
        let (_, last) = self.state.raft_status().last;
        let is_busy = last.get() >= self.state.applied().get() + ABANDONED_ENTRIES_MIN;
        if !is_busy && proposal.data.len() < ABANDONED_BYTES_MIN || self.lifecycle.is_stopping() {
            return;
        }
        let (context, state) = (Arc::clone(&self.context), Arc::clone(&self.state));
        self.context.tasks().spawn(Box::pin(async move {
            context.sleep(APPEND_DELAY).await;
            let (_, last) = state.raft_status().last;
            let timeout = context.settings().request_timeout;
            let _ = context.timeout(timeout, state.wait_applied(last)).await;
            drop(permit);
        }));
    }
}

fn refuse(caller: &Caller) -> Status {
    caller.hold_back(Cause::Proposals, Outcome::Refused);
    EtcdError::TooManyRequests.into()
}
