//! Detects that a sole voter has lost its data. It has no peers to query at its start, so it finds
//! out when an unknown leader sends it a message.

use proto::raftpb::{Message, MessageType};
use types::MemberId;

use super::core::RaftCore;
use super::events::RaftAction;

impl<R> RaftCore<R> {
    /// Whether this member is the sole voter and the sender is not one of its learners.
    pub(super) fn is_outsider(&self, from: MemberId) -> bool {
        let config = self.raw.config();
        config.sole_voter() == Some(self.me) && !config.learners.contains(&from)
    }

    /// Reports an outsider that leads, once the log is applied and the membership is current. Other
    /// outsiders may date from before this member was restored alone, and are ignored.
    pub(super) fn on_outsider(&self, message: &Message, actions: &mut Vec<RaftAction<R>>) {
        use MessageType::{App, Heartbeat, Snap};
        let status = self.raw.status();
        let is_from_leader = matches!(message.message_type, App | Heartbeat | Snap);
        let has_applied_log = status.is_leader() && self.is_of_this_term(status.applied);
        if is_from_leader && (self.listen_ticks > 0 || has_applied_log) {
            actions.push(RaftAction::UnknownLeader(MemberId(message.from)));
        }
    }
}
