//! Drops the acknowledgements from which a leader would learn nothing.

use proto::raftpb::{Message, MessageType};

/// The recipient, term and index of a follower's last acknowledgement.
#[derive(Debug, Default)]
pub(crate) struct Acknowledged(Option<(u64, u64, u64)>);

impl Acknowledged {
    /// Takes the responses of each append to the WAL, in order. If the append only
    /// `advances_commit`, removes those that repeat the last acknowledgement.
    ///
    /// A leader announces each commit in an empty message, and learns nothing from the response. If
    /// the first acknowledgement was lost, the leader probes after its next heartbeat with a commit
    /// index that the follower already has, and that gets a response.
    pub(crate) fn drop_repeats(&mut self, responses: &mut Vec<Message>, advances_commit: bool) {
        responses.retain(|response| {
            if response.message_type != MessageType::AppResp || response.reject {
                return true;
            }
            let acknowledged = (response.to, response.term, response.index);
            self.0.replace(acknowledged) != Some(acknowledged) || !advances_commit
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acknowledge(index: u64, reject: bool) -> Message {
        let message_type = MessageType::AppResp;
        Message { message_type, to: 1, from: 2, term: 2, index, reject, ..Message::default() }
    }

    #[test]
    fn repeated_acknowledgement_is_dropped_only_for_a_new_commit_index() {
        let mut acknowledged = Acknowledged::default();
        let mut is_sent = |response, advances_commit| {
            let mut responses = vec![response];
            acknowledged.drop_repeats(&mut responses, advances_commit);
            !responses.is_empty()
        };
        assert!(is_sent(acknowledge(4, false), false));
        assert!(!is_sent(acknowledge(4, false), true));
        assert!(is_sent(acknowledge(4, false), false), "the response to a probe");
        assert!(is_sent(acknowledge(4, true), true), "a rejection");
        assert!(is_sent(Message { term: 3, ..acknowledge(4, false) }, true), "a new leader");
        assert!(is_sent(Message { term: 3, ..acknowledge(5, false) }, true));
    }
}
