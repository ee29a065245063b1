//! Leadership transfer.

use std::time::Duration;

use proto::error::{Error as EtcdError, Status};
use types::MemberId;

use super::ClusterService;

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
            "leadership transfer starting");
        self.raft.start_transfer(to);
        let mut leadership = self.state.watch_leadership();
        let moved = leadership.wait_for(|now| now.leader == to);
        match self.context.timeout(timeout, moved).await {
            Ok(Ok(_)) => {
                tracing::info!("local-member-id" = %from, "transferee-member-id" = %to,
                    "leadership transfer finished");
                Ok(())
            }
            Ok(Err(_)) => Err(EtcdError::Stopped.into()),
            Err(_) => Err(EtcdError::TimeoutLeaderTransfer.into()),
        }
    }

    /// Transfers leadership to the longest-connected voter, if this member leads. Called before
    /// shutdown, so that the cluster is not left without a leader.
    pub async fn transfer_leadership(&self) {
        if !self.state.raft_status().is_leader {
            return;
        }
        let view = self.state.view();
        let me = self.context.member_id();
        let peers = self.peers.transport();
        let connected = view
            .cluster
            .voters()
            .filter(|voter| voter.id != me)
            .filter_map(|voter| peers.active_since(voter.id).map(|since| (since, voter.id)));
        let Some((_, to)) = connected.min() else { return };
        // Raft aborts a transfer after one election timeout.
        if let Err(error) = self.move_leader_within(to, 2 * self.context.settings().election).await
        {
            tracing::warn!(%error, "failed to transfer leadership");
        }
    }
}
