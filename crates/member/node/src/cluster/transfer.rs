//! Leadership transfer.

use std::time::Duration;

use fitness::{Cause, Resignation};
use go_format::GoDuration;
use member_base::Settings;
use proto::error::{Error as EtcdError, Status};
use proto::oxetcd::v1::event::Kind as EventKind;
use types::MemberId;

use super::ClusterService;

/// The election timeouts from the start of a transfer within which the successor may take the lease
/// deadlines. After a longer election, clients need more time to renew.
const HANDOVER_ELECTIONS: u32 = 3;
/// The heartbeat intervals for which a stopping member waits for that. A Go member never takes
/// them.
const HANDOVER_TICKS: u32 = 10;

impl ClusterService {
    /// Transfers leadership to `to` and waits until it has taken over.
    ///
    /// # Errors
    /// `etcdserver: bad leader transferee`, `etcdserver: request timed out, leader transfer took
    /// too long`.
    pub async fn move_leader(&self, to: MemberId) -> Result<(), Status> {
        self.move_leader_within(to, self.context.settings().request_timeout).await
    }

    async fn move_leader_within(&self, to: MemberId, timeout: Duration) -> Result<(), Status> {
        let is_voter =
            self.state.view().cluster.member(to).is_some_and(|member| !member.is_learner);
        if !is_voter {
            return Err(EtcdError::BadLeaderTransferee.into());
        }

        let from = self.context.member_id();
        tracing::info!("local-member-id" = %from, "transferee-member-id" = %to,
            "current-leader-member-id" = %from, "leadership transfer starting");

        // The hand-over is recorded first, because the step-down otherwise drops the lease
        // deadlines.
        let start = self.context.now();
        let until = start + HANDOVER_ELECTIONS * self.context.settings().election;
        self.deadlines.lock().begin_handover(until);
        self.raft.start_transfer(to);

        let mut leadership = self.state.watch_leadership();
        let moved = leadership.wait_for(|now| now.leader == to);
        match self.context.timeout(timeout, moved).await {
            Ok(Ok(_)) => {
                tracing::info!("local-member-id" = %from, "transferee-member-id" = %to,
                    "old-leader-member-id" = %from, "new-leader-member-id" = %to,
                    took = %GoDuration::from(self.context.now().since(start)),
                    "leadership transfer finished");
                Ok(())
            }
            Ok(Err(_)) => Err(EtcdError::Stopped.into()),
            Err(_) => Err(EtcdError::TimeoutLeaderTransfer.into()),
        }
    }

    /// Makes a transfer that the core has decided on. Returns whether `to` has taken over.
    pub(crate) async fn hand_over(&self, to: MemberId, cause: Cause) -> bool {
        tracing::warn!("transferee-member-id" = %to, "transferring the leadership, because {cause}");
        let has_moved = self.try_transfer(to).await;
        if has_moved {
            let text = format!("handed the leadership to member {to}: {cause}");
            self.state.events().record(self.context.clock(), EventKind::Election, &text);
        }
        has_moved
    }

    /// The best other voter, and of equal ones the first that connected. `None` on a follower.
    async fn successor(&self) -> Option<MemberId> {
        let status = self.state.raft_status();
        if !status.is_leader {
            return None;
        }

        let mut candidates: Vec<_> = self.state.other_members().iter().map(|it| it.id).collect();
        candidates.sort_by_cached_key(|id| self.peers.transport().active_since(*id));
        let resignation = Resignation { term: status.term, cause: Cause::Stopping, candidates };
        tokio::select! {
            biased;
            () = self.lifecycle.stopped() => None,
            successor = self.context.signals().successor(resignation) => successor,
        }
    }

    async fn try_transfer(&self, to: MemberId) -> bool {
        // Raft aborts a transfer after one election timeout.
        let moved = self.move_leader_within(to, 2 * self.context.settings().election).await;
        moved.inspect_err(|error| tracing::warn!(%error, "failed to transfer leadership")).is_ok()
    }

    /// Transfers leadership to the best other voter, if this member leads.
    /// Called before shutdown, so that the cluster is not left without a leader.
    pub async fn transfer_leadership(&self) {
        let Settings { tick, election, .. } = *self.context.settings();
        let Some(to) = self.successor().await else {
            return;
        };
        if !self.try_transfer(to).await {
            return;
        }

        // The successor fetches the lease deadlines from this member, so it must still be running.
        for _ in 0..HANDOVER_TICKS {
            if !self.deadlines.lock().is_handing_over() {
                break;
            }
            self.context.sleep(tick).await;
        }

        // Followers may have sent proposals here just before they learned of the transfer. This
        // member forwards them, and the read index request follows them on the same stream.
        self.context.sleep(tick).await;
        let _ = self.context.timeout(election, self.raft.confirm_leader()).await;
    }
}
