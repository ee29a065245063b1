//! Queues outgoing messages.

use proto::raftpb::{Message, MessageType};
use types::MemberId;

use super::Raft;
use crate::storage::Storage;

/// A message with only its type and recipient set.
pub(super) fn message(kind: MessageType, to: MemberId) -> Message {
    Message { message_type: kind, to: to.0, ..Message::default() }
}

impl<S: Storage> Raft<S> {
    /// Sets the sender and term, and queues the message to be sent immediately or after the next
    /// append.
    ///
    /// A response that depends on this member's vote or entries may be sent only once they are
    /// persisted (Raft thesis 3.8). That includes rejections, which may depend on them too. It also
    /// includes vote requests: a candidate that lost its term and its last entries in a crash would
    /// campaign for the same term again with a different log, and could lead that term twice.
    pub(super) fn send(&mut self, mut message: Message) {
        use MessageType::{AppResp, PreVote, PreVoteResp, Prop, ReadIndex, Vote, VoteResp};

        let kind = message.message_type;
        // A forwarded request keeps its original sender.
        if message.from == 0 {
            message.from = self.id.0;
        }

        // The caller sets the term of an election's messages, because a pre-vote carries a future
        // one.
        if matches!(kind, Vote | VoteResp | PreVote | PreVoteResp) {
            assert_ne!(message.term, 0, "term should be set when sending {kind}");
        } else if kind == Prop {
            let is_own = message.from == self.id.0 && message.term == self.term.0;
            assert!(message.term == 0 || is_own, "only its origin may send a bound proposal");
        } else {
            assert_eq!(message.term, 0, "term should not be set when sending {kind}");
            // Reads carry no term, so that the leader of any term accepts them.
            if kind != ReadIndex {
                message.term = self.term.0;
            }
        }

        if matches!(kind, AppResp | Vote | VoteResp | PreVoteResp) {
            self.messages_after_append.push(message);
        } else {
            assert_ne!(message.to, self.id.0, "{kind} should not be self-addressed");
            self.messages.push(message);
        }
    }
}
