//! Applies configuration changes.
//!
//! As in etcd-raft, a change takes effect when it is applied. In the Raft thesis it does when it is
//! appended. Two rules keep the members' quorums overlapping: a leader accepts one change at a time
//! (`propose`), and no member campaigns with a committed change unapplied (`campaign`).

use proto::raftpb::{ConfChangeV2, ConfState};
use types::MemberId;

use super::replicate::Empty;
use super::{Raft, Role};
use crate::NONE;
use crate::confchange::{self, Changed};
use crate::logger::info;
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    pub(crate) fn apply_conf_change(
        &mut self,
        change: &ConfChangeV2,
    ) -> Result<ConfState, confchange::Error> {
        let changed = confchange::apply(self.tracker.config(), change)?;
        Ok(self.switch_to_config(changed))
    }

    /// Switches to a configuration and acts on it immediately: a different quorum may commit more
    /// entries, new members are sent entries, and a removed leader steps down if configured to.
    pub(super) fn switch_to_config(&mut self, changed: Changed) -> ConfState {
        self.tracker.switch(changed, self.log.last_index());
        let config = self.tracker.config();
        info!(self.logger, "{} switched to configuration {config}", self.id);
        let state = config.conf_state();
        if self.role != Role::Leader {
            return state;
        }

        if self.tracker.get(self.id).is_none_or(|own| own.is_learner) {
            // This leader was removed or demoted.
            if self.settings.step_down_on_removal {
                self.become_follower(self.term, NONE);
            }
            return state;
        }

        if self.maybe_commit() {
            self.broadcast_append();
        } else {
            // Probe new members now, so that they need not wait for a heartbeat.
            for id in self.tracker.others(self.id) {
                self.maybe_send_append(id, Empty::Skip);
            }
        }

        self.abort_transfer_to_non_voter();
        // The voters that had not responded may have been removed.
        self.respond_to_confirmed_reads();
        state
    }

    fn abort_transfer_to_non_voter(&mut self) {
        let transferee: MemberId = self.lead_transferee;
        if transferee != NONE && !self.tracker.config().voters.contains(transferee) {
            self.abort_leader_transfer();
        }
    }
}
