//! Keeps a member out of elections and quorums once a peer has reported its removal.
//!
//! After `--force-new-cluster`, the removed members can be a majority of the configuration that
//! they know. The member still takes a leader's messages, so that committed requests get their
//! responses.

use proto::raftpb::{Message, MessageType};

use super::events::RaftEvent;

/// Whether raft may take `event`. A leader needs its ticks to step down.
pub(super) fn may_take<R>(event: &RaftEvent<R>, is_leader: bool) -> bool {
    use MessageType::{PreVote, PreVoteResp, TimeoutNow, Vote, VoteResp};
    match event {
        RaftEvent::Tick => is_leader,
        RaftEvent::Exited(_) => false,
        RaftEvent::Message(message) => {
            !matches!(message.message_type, PreVote | PreVoteResp | Vote | VoteResp | TimeoutNow)
        }
        _ => true,
    }
}

/// Whether `message` may be sent. A leader that has applied its own removal takes no proposals, and
/// its followers may still lack that commit index.
pub(super) const fn may_send(message: &Message, is_removal_applied: bool) -> bool {
    is_removal_applied && matches!(message.message_type, MessageType::App | MessageType::Heartbeat)
}
