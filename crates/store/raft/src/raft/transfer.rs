//! Leadership transfer (Raft thesis 3.10).
//!
//! The leader stops accepting proposals, brings the transferee's log up to date, and sends it
//! `MsgTimeoutNow`. The transferee then campaigns at once. No voter has a newer log, so it normally
//! wins, and its higher term deposes the leader.

use proto::raftpb::MessageType;
use types::MemberId;

use super::Raft;
use super::send::message;
use crate::NONE;
use crate::logger::{debug, info};
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    /// Starts a leadership transfer. The transferee has one election timeout to take over, during
    /// which proposals are dropped.
    pub(super) fn on_transfer_leader(&mut self, transferee: MemberId) {
        let id = self.id;
        let term = self.term;
        if self.tracker.get(transferee).is_none_or(|progress| progress.is_learner) {
            env::cover!("transfer: to a learner");
            debug!(self.logger, "{id} is learner. Ignored transferring leadership");
            return;
        }

        let previous = self.lead_transferee;
        if previous == transferee {
            env::cover!("transfer: already in progress");
            info!(
                self.logger,
                "{id} [term {term}] transfer leadership to {transferee} is in progress, ignores request to same node {transferee}"
            );
            return;
        }
        if previous != NONE {
            env::cover!("transfer: replaces another");
            self.abort_leader_transfer();
            info!(
                self.logger,
                "{id} [term {term}] abort previous transferring leadership to {previous}"
            );
        }
        // This comes after the abort, so a transfer to the leader itself cancels another.
        if transferee == id {
            env::cover!("transfer: to the leader itself");
            debug!(self.logger, "{id} is already leader. Ignored transferring leadership to self");
            return;
        }

        info!(self.logger, "{id} [term {term}] starts to transfer leadership to {transferee}");
        // `tick_leader` aborts the transfer when this timer runs out.
        self.election_elapsed = 0;
        self.lead_transferee = transferee;

        let last = self.log.last_index();
        if self.tracker.get(transferee).is_some_and(|progress| progress.matched == last) {
            env::cover!("transfer: the transferee is up to date");
            self.send_timeout_now(transferee);
            info!(
                self.logger,
                "{id} sends MsgTimeoutNow to {transferee} immediately as {transferee} already has up-to-date log"
            );
        } else {
            env::cover!("transfer: the transferee lags");
            // `continue_transfer` sends `MsgTimeoutNow` after the last acknowledgement.
            self.send_append(transferee);
        }
    }

    pub(super) fn send_timeout_now(&mut self, to: MemberId) {
        self.send(message(MessageType::TimeoutNow, to));
    }
}
