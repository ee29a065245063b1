//! Keeps an entry that adds one learner too many out of the raft log.
//!
//! Each member applies such an entry by its own `--max-learners`, as in Go etcd, so unequal limits
//! would lead to different member lists. A Go member can still propose one, and so can two members
//! at the same moment. `Queues::replace_with_snapshot` then keeps other members from replaying it.

use std::time::Duration;

use fitness::StatusRequest;
use futures_util::future::join_all;
use membership::{Change, Member};
use peer_api::routes;
use proto::error::{Error as EtcdError, Status};
use types::MemberId;

use super::ClusterService;

/// How long a peer may take to report its limit. It is well below the 5 s that `etcdctl` waits.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// One member's `--max-learners`.
#[derive(Clone, Copy)]
pub(super) struct LearnerLimit {
    member: MemberId,
    learners_max: usize,
}

impl ClusterService {
    /// The lowest limit of this member and the peers that report theirs.
    pub(super) async fn lowest_learner_limit(&self) -> LearnerLimit {
        let mut lowest = LearnerLimit {
            member: self.context.member_id(),
            learners_max: self.context.settings().learners_max,
        };
        let peers = self.state.other_members();
        let reported = join_all(peers.iter().map(|peer| self.learner_limit_of(peer))).await;
        for limit in reported.into_iter().flatten() {
            if limit.learners_max < lowest.learners_max {
                lowest = limit;
            }
        }
        lowest
    }

    /// `None` for a peer that is down, or runs Go etcd or an earlier release.
    async fn learner_limit_of(&self, peer: &Member) -> Option<LearnerLimit> {
        self.peers.transport().active_since(peer.id)?;
        let request = StatusRequest::default();
        let query = self.context.peer_client(QUERY_TIMEOUT).query(routes::STATUS, peer, &request);
        let status = self.context.timeout(QUERY_TIMEOUT, query).await.ok()?.ok()?;

        let learners_max = usize::try_from(status.learners_max?).ok()?;
        status.is_from(peer.id).then_some(LearnerLimit { member: peer.id, learners_max })
    }

    /// Rejects a learner beyond `limit`, or beyond the limit of the cluster version.
    pub(super) fn check_learners(
        &self,
        change: &Change,
        limit: LearnerLimit,
    ) -> Result<(), Status> {
        let cluster = &self.state.view().cluster;
        let of_version = membership::learners_max(cluster.version(), limit.learners_max);
        let learners_max = limit.learners_max.min(of_version);
        if cluster.validate(change, learners_max) != Err(membership::Error::TooManyLearners) {
            return Ok(());
        }

        if limit.member != self.context.member_id() {
            tracing::warn!("remote-member-id" = %limit.member, "max-learners" = limit.learners_max,
                "refused a learner; a peer has a lower --max-learners than this member");
        }
        Err(EtcdError::TooManyLearners.into())
    }
}
