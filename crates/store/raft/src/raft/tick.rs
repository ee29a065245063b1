//! The election and heartbeat timers, driven by ticks.

use proto::raftpb::{Message, MessageType};

use super::{Raft, Role};
use crate::NONE;
use crate::logger::{debug, warning};
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    pub(crate) fn tick(&mut self) {
        self.tick_stall();
        match self.role {
            Role::Leader => self.tick_leader(),
            Role::Follower | Role::Candidate | Role::PreCandidate => self.tick_election(),
        }
    }

    /// Campaigns once the randomized election timeout has passed without a leader.
    fn tick_election(&mut self) {
        self.election_elapsed += 1;
        let is_due = self.election_elapsed >= self.randomized_election_timeout;
        if is_due && self.promotable() && !self.defers_campaign() {
            self.election_elapsed = 0;
            self.step_local(MessageType::Hup);
        }
    }

    fn tick_leader(&mut self) {
        self.heartbeat_elapsed += 1;
        self.election_elapsed += 1;

        if self.check_stalled_leader() {
            warning!(
                self.logger,
                "{} stepped down to follower since its storage has not acknowledged an append for {} ticks, and a quorum of the others is faster",
                self.id,
                self.stall.stalled_ticks()
            );
            // Becoming a follower resets the match indexes, by which the successor is chosen.
            self.name_successor();
            self.become_follower(self.term, NONE);
            return;
        }

        if self.election_elapsed >= self.settings.election_tick {
            self.election_elapsed = 0;
            if self.settings.check_quorum {
                self.count_quorum_check();
                if !self.defers_quorum_check() {
                    self.step_local(MessageType::CheckQuorum);
                }
            }
            if self.role == Role::Leader {
                // The transferee did not take over within an election timeout.
                self.abort_leader_transfer();
            }
        }

        // The quorum check may have ended the leadership.
        if self.role == Role::Leader && self.heartbeat_elapsed >= self.settings.heartbeat_tick {
            self.heartbeat_elapsed = 0;
            self.step_local(MessageType::Beat);
        }
    }

    fn step_local(&mut self, kind: MessageType) {
        let message = Message { message_type: kind, from: self.id.0, ..Message::default() };
        if let Err(error) = self.step(message) {
            debug!(self.logger, "error occurred during {kind}: {error}");
        }
    }
}
