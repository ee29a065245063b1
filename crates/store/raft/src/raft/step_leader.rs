//! How a leader handles messages.

use proto::raftpb::{Message, MessageType};
use types::MemberId;

use super::Raft;
use crate::NONE;
use crate::error::Result;
use crate::logger::{debug, warning};
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    pub(super) fn step_leader(&mut self, m: Message) -> Result<()> {
        match m.message_type {
            MessageType::Beat => self.broadcast_heartbeat(),
            MessageType::CheckQuorum => self.on_check_quorum(),
            MessageType::Prop => return self.on_proposal(m),
            MessageType::ReadIndex => self.on_read_index(m),
            MessageType::ForgetLeader => {}
            _ => self.on_follower_message(m),
        }
        Ok(())
    }

    /// Handles the messages whose sender must be in the configuration.
    fn on_follower_message(&mut self, m: Message) {
        let from = MemberId(m.from);
        if self.tracker.get(from).is_none() {
            env::cover!("leader: the sender is not a member");
            debug!(self.logger, "{} no progress available for {from}", self.id);
            return;
        }

        match m.message_type {
            MessageType::AppResp => self.on_append_response(&m),
            MessageType::HeartbeatResp => self.on_heartbeat_response(from, &m.context),
            MessageType::SnapStatus => self.on_snapshot_status(&m),
            MessageType::Unreachable => self.on_unreachable(from),
            MessageType::TransferLeader => self.on_transfer_leader(from),
            _ => {}
        }
    }

    /// Steps down unless a quorum has responded since the last check. A leader that is cut off
    /// would otherwise keep accepting requests that it cannot commit (Raft thesis 6.2).
    fn on_check_quorum(&mut self) {
        if !self.tracker.quorum_active() {
            env::cover!("leader: the quorum check fails");
            warning!(
                self.logger,
                "{} stepped down to follower since quorum is not active",
                self.id
            );
            self.become_follower(self.term, NONE);
        }

        // Each follower must respond again before the next check.
        for id in self.tracker.others(self.id) {
            if let Some(progress) = self.tracker.get_mut(id) {
                progress.recent_active = false;
            }
        }
    }
}
