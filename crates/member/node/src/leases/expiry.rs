//! The leader's loop that revokes expired leases and writes checkpoints.
//!
//! A backlog is proposed in batches, each once the members have applied the last. So it shrinks as
//! fast as the cluster allows, and a client's write waits for about one batch.

use jobs::Job;
use lease::{CHECKPOINT_BATCH_MAX, Deadlines, LOOP_INTERVAL, REVOKE_INTERVAL};
use peer_api::TimeToLiveRequest;
use proto::etcdserverpb::{
    InternalRaftRequest, LeaseCheckpointRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use types::LeaseId;

use super::LeaseService;
use crate::pipeline::ProposalOutcome;
use crate::sync::Waiter;

/// A batch takes no further lease once it deletes this many keys.
const BATCH_KEYS_MAX: usize = 10_000;

impl LeaseService {
    /// Proposes the revocation of expired leases, and checkpoints the remaining TTL of long ones.
    pub(crate) async fn revoke_expired_leases(self, job: Job) {
        loop {
            self.context.tick(LOOP_INTERVAL).await;
            while let Some(mut last) = self.propose_batch() {
                env::cover!("lease: expiry has a backlog");
                // A batch that raft dropped is due again after this timeout.
                let _ = self.context.timeout(REVOKE_INTERVAL, last.wait()).await;
                // One slow follower must not keep expired leases alive.
                let _ = self.context.timeout(LOOP_INTERVAL, self.followers_applied()).await;
            }
            job.succeeded();
        }
    }

    /// Proposes one batch. If more is due, returns the waiter of the batch's last proposal.
    fn propose_batch(&self) -> Option<Waiter<'_, ProposalOutcome>> {
        let view = self.state.view();
        let mut deadlines = self.deadlines.lock();
        let term = deadlines.term()?;
        let now = self.context.now();

        let checkpoints = deadlines.checkpoints_due(now, CHECKPOINT_BATCH_MAX);
        let mut last = None;
        if !checkpoints.is_empty() {
            // Propose under the lock, so that a renewal's clearing of a checkpoint is ordered after
            // it.
            let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints });
            let request = InternalRaftRequest { lease_checkpoint, ..Default::default() };
            last = Some(self.raft.propose_as_leader(term, request));
        }

        let expired = self.take_expired(&mut deadlines, &view.leases, now);
        let is_more_due = deadlines.next_due().is_some_and(|due| due <= now);
        // Unlike checkpoints, revocations are proposed without the lock, which renewals need.
        drop(deadlines);

        for id in expired {
            let lease_revoke = Some(LeaseRevokeRequest { id: id.get() });
            let request = InternalRaftRequest { lease_revoke, ..Default::default() };
            last = Some(self.raft.propose_as_leader(term, request));
        }
        if is_more_due { last } else { None }
    }

    /// The oldest expired leases that fit into a batch.
    fn take_expired(
        &self,
        deadlines: &mut Deadlines,
        leases: &lease::View,
        now: env::Monotonic,
    ) -> Vec<LeaseId> {
        let mut expired = Vec::new();
        let mut keys = 0;
        while expired.len() < self.context.limits().lease_revoke_batch && keys < BATCH_KEYS_MAX {
            let Some(id) = deadlines.expired(now, 1).pop() else { break };
            keys += leases.keys(id).take(BATCH_KEYS_MAX).count();
            expired.push(id);
        }
        expired
    }

    /// Waits until the connected voters have applied their committed entries. Raft does not report
    /// that, and a follower whose apply lags delays its reads and rejects writes. Every member,
    /// Go's too, waits for apply before it responds to a time-to-live request, even with an error.
    async fn followers_applied(&self) {
        for member in self.state.other_members() {
            if !member.is_learner
                && self.peers.transport().active_since(member.id).is_some()
                && let Some(url) = member.peer_urls.first()
            {
                let client = self.context.peer_client(LOOP_INTERVAL);
                let request = Some(LeaseTimeToLiveRequest::default());
                let _ = client
                    .lease_time_to_live(url, TimeToLiveRequest { request, follower: 0, term: 0 })
                    .await;
            }
        }
    }
}
