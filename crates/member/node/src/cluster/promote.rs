//! Learner promotion. Only the leader knows whether a learner has caught up.

use std::time::Duration;

use membership::{Change, Member, reconfiguration};
use peer_api::{Promotion, routes};
use proto::error::{Error as EtcdError, Status};
use telemetry::OnAbandon;
use types::MemberId;

use super::ClusterService;

/// The delay before the request is forwarded to the leader again, or the connection is checked
/// again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How many times a promotion checks for a connection to the learner. One failed dial marks a
/// running learner as disconnected until the next dial.
const CONNECTION_CHECKS: usize = 10;

impl ClusterService {
    /// Promotes a learner to a voter, on the leader. `token` is the client's; the leader checks its
    /// permissions again.
    ///
    /// # Errors
    /// If the promotion is rejected or there is no leader, or on timeout. "Not leader" on a
    /// follower if authentication is on and there is no token to forward, as with a user from a
    /// client certificate.
    pub async fn promote_member(
        &self,
        id: MemberId,
        token: Option<String>,
    ) -> Result<Vec<Member>, Status> {
        let request = Promotion { id, token };
        let attempts = async {
            loop {
                match self.promote_as_leader(id).await {
                    Err(error) if error == EtcdError::NotLeader.into() => {}
                    result => return result,
                }

                // The leader would refuse a forwarded request that has no token.
                if request.token.is_none() && self.state.view().auth.is_enabled() {
                    return Err(EtcdError::NotLeader.into());
                }

                self.state.wait_for_leader().await;
                if let Some(members) = self.forward_promotion(&request).await? {
                    return Ok(members);
                }
                self.context.sleep(RETRY_INTERVAL).await;
            }
        };
        self.raft.with_request_timeout(attempts).await
    }

    /// Sends a promotion to each of the leader's URLs in turn, and returns the members after it.
    /// Returns `None` if no URL has accepted or rejected it, so that it should be retried.
    async fn forward_promotion(&self, request: &Promotion) -> Result<Option<Vec<Member>>, Status> {
        let leader = self.state.raft_status().leader;
        let settings = self.context.settings();

        for url in self.state.leader_urls() {
            let client = self.context.peer_client(settings.request_timeout);
            let forwarded = client.query_url(routes::PROMOTE, &url, request);
            // A deposed leader responds soon, unless it is frozen.
            let deposed = async {
                self.state.leader_leaves(leader).await;
                self.context.sleep(2 * settings.election).await;
            };
            let response = tokio::select! {
                biased;
                response = forwarded => response,
                () = deposed => return Err(EtcdError::TimeoutDueToLeaderFail.into()),
            };

            let failure = match response {
                Ok(list) => return Ok(Some(list.members)),
                Err(failure) => failure,
            };
            if let Some(refusal) = failure.promotion_refusal() {
                return Err(refusal.into());
            }
            tracing::debug!(%failure, "the leader did not promote the member");
        }
        Ok(None)
    }

    /// Promotes a learner as the leader.
    pub(crate) async fn promote_as_leader(&self, id: MemberId) -> Result<Vec<Member>, Status> {
        let abandoned = OnAbandon::new(|| self.context.metrics().not_promoted("context canceled"));
        let promoted = self.try_promote(id).await;
        abandoned.disarm();

        match &promoted {
            Ok(_) => self.context.metrics().promoted(),
            Err(error) if *error == EtcdError::NotLeader.into() => {}
            Err(error) => self.context.metrics().not_promoted(&error.message),
        }
        promoted
    }

    async fn try_promote(&self, id: MemberId) -> Result<Vec<Member>, Status> {
        // The learner's addition may be committed, but not applied yet.
        self.raft.applied_all().await?;
        let progress = self.raft.progress().await?.ok_or(EtcdError::NotLeader)?;

        let matched = |id| progress.iter().find(|(member, _)| *member == id).map(|(_, at)| *at);
        let learner = matched(id).ok_or(EtcdError::MemberNotFound)?;
        let leader = matched(self.context.member_id()).ok_or(EtcdError::NotLeader)?;
        if !reconfiguration::is_learner_ready(learner, leader) {
            tracing::error!(
                "learner-match" = learner.get(),
                "leader-match" = leader.get(),
                "rejecting promote learner: learner is not ready"
            );
            return Err(EtcdError::LearnerNotReady.into());
        }

        // On a quiet cluster, a dead learner's match index stays high enough.
        let is_learner = self.state.view().cluster.member(id).is_some_and(|it| it.is_learner);
        env::planted!("learner-promoted-unready", is_learner = false);
        if is_learner && !self.is_reachable(id).await {
            tracing::error!("learner-id" = %id, "rejecting promote learner: learner is unreachable");
            return Err(EtcdError::LearnerNotReady.into());
        }
        self.change_members(Change::Promote(id)).await
    }

    async fn is_reachable(&self, id: MemberId) -> bool {
        for _ in 0..CONNECTION_CHECKS {
            if self.peers.transport().active_since(id).is_some() {
                return true;
            }
            self.context.sleep(RETRY_INTERVAL).await;
        }
        false
    }
}
