//! The leader's loop that revokes expired leases and writes checkpoints.

use proto::etcdserverpb::{InternalRaftRequest, LeaseCheckpointRequest, LeaseRevokeRequest};

use super::LeaseService;

impl LeaseService {
    /// Proposes the revocation of expired leases, and checkpoints the remaining TTL of long ones.
    pub(crate) async fn revoke_expired_leases(self) {
        loop {
            self.context.sleep(lease::LOOP_INTERVAL).await;
            let now = self.context.now();
            let (term, expired) = {
                let mut deadlines = self.deadlines.lock();
                let Some(term) = deadlines.term() else { continue };
                let checkpoints = deadlines.checkpoints_due(now, lease::CHECKPOINT_BATCH_MAX);
                if !checkpoints.is_empty() {
                    // Propose under the lock, so that a renewal's clearing of a checkpoint is
                    // ordered after it.
                    let checkpoint = Some(LeaseCheckpointRequest { checkpoints });
                    let request = InternalRaftRequest {
                        lease_checkpoint: checkpoint,
                        ..InternalRaftRequest::default()
                    };
                    self.raft.propose_as_leader(term, request);
                }
                (term, deadlines.expired(now, self.context.limits().lease_revokes_per_second / 2))
            };
            self.context.metrics().leases.expired(expired.len());
            for id in expired {
                let revoke = LeaseRevokeRequest { id: id.get() };
                self.raft.propose_as_leader(
                    term,
                    InternalRaftRequest {
                        lease_revoke: Some(revoke),
                        ..InternalRaftRequest::default()
                    },
                );
            }
        }
    }
}
