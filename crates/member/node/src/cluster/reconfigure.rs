//! Configuration changes, and the checks made before proposing one (`docs/dev/formats/peer.md`).

use membership::reconfiguration::{self, Connections};
use membership::{Change, Member};
use proto::error::{Error as EtcdError, Status};
use raft::confchange::ConfChangeEntry;
use types::MemberId;

use super::ClusterService;
use super::refusal_log::log_refusal;
use crate::pipeline::raft::RaftEvent;

impl ClusterService {
    /// Proposes a configuration change and waits until it is applied locally, or until a peer
    /// reports the requested removal of this member. The strict reconfiguration checks run first,
    /// if enabled.
    ///
    /// # Errors
    /// If the change is rejected, or on timeout.
    pub async fn change_members(&self, change: Change) -> Result<Vec<Member>, Status> {
        self.check_reconfiguration(&change)?;

        // These changes depend on which members are learners, so catch up with all changes that
        // have been acknowledged to clients.
        let adds_learner = matches!(&change, Change::Add(added) if added.is_learner);
        if adds_learner || matches!(change, Change::Update { .. }) {
            self.raft.linearize().await?;
        }
        let limit =
            if adds_learner { Some(Box::pin(self.lowest_learner_limit()).await) } else { None };

        let id = self.context.next_id();
        let event = |id| {
            // Check again on each attempt: other changes may have been applied meanwhile.
            self.check_reconfiguration(&change)?;
            if let Some(limit) = limit {
                self.check_learners(&change, limit)?;
            }
            let change =
                ConfChangeEntry::V1(change.to_conf_change_in(&self.state.view().cluster, id));
            Ok(RaftEvent::ProposeConfChange { id, change })
        };

        // The leader stops sending to a member once it has applied that member's removal. A lagging
        // member then never applies the entry, and learns of it only from a peer's report.
        let is_own_removal = change == Change::Remove(self.context.member_id());
        let result = tokio::select! {
            biased;
            result = self.raft.submit(id, event) => result?,
            () = self.lifecycle.removed(), if is_own_removal => {
                return Ok(self.state.other_members());
            }
        };
        match result.response {
            apply::Response::Members(members) => Ok(members),
            // If another change is pending, the leader substitutes an empty entry, whose result
            // never has this ID.
            other => unreachable!("{other:?} to a change of members"),
        }
    }

    /// With `--strict-reconfig-check`, rejects a change that would cost the cluster its quorum.
    fn check_reconfiguration(&self, change: &Change) -> Result<(), Status> {
        if !self.context.settings().strict_reconfig_check {
            return Ok(());
        }

        let active_since = |id: MemberId| self.peers.transport().active_since(id);
        let connections = Connections {
            local: self.context.member_id(),
            now: self.context.now(),
            active_since: &active_since,
        };

        let cluster = &self.state.view().cluster;
        let checked = match change {
            Change::Add(member) => {
                reconfiguration::may_add(cluster, member.is_learner, connections)
            }
            Change::Remove(id) => {
                let checked = reconfiguration::may_remove(cluster, *id, connections);
                if checked.is_ok() && cluster.member(*id).is_none() {
                    return Err(EtcdError::MemberNotFound.into());
                }
                checked
            }
            Change::Promote(_) => reconfiguration::may_promote(cluster),
            Change::Update { .. } => Ok(()),
        };

        if let Err(refusal) = checked {
            log_refusal(self.context.member_id(), change, refusal);
        }
        checked.map_err(|refusal| EtcdError::from(refusal).into())
    }
}
