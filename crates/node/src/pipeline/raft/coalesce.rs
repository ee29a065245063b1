//! Merges outgoing raft messages where one can do the work of two.
//!
//! Only the messages' fields are inspected. Invariant: the merged messages leave the receiver in
//! the same state as the original sequence.

use proto::raftpb::{Entry, Message, MessageType};

/// No entries are added to a message that already has this many bytes of entries.
const MERGED_BYTES_MAX: usize = 1 << 20;

/// Merges consecutive messages to the same member: contiguous appends, and acknowledgements where
/// the second implies the first.
#[must_use]
pub fn coalesce(messages: Vec<Message>) -> Vec<Message> {
    if messages.len() < 2 {
        return messages;
    }
    let mut merged: Vec<Message> = Vec::with_capacity(messages.len());
    for message in messages {
        let before = merged.iter_mut().rev().find(|before| before.to == message.to);
        match before {
            Some(before) if follows(before, &message) => extend(before, message),
            Some(before) if acknowledges_more(before, &message) => *before = message,
            _ => merged.push(message),
        }
    }
    merged
}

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

fn are_alike(before: &Message, message: &Message, kind: MessageType) -> bool {
    before.message_type == kind
        && message.message_type == kind
        && before.term == message.term
        && before.from == message.from
        && before.context.is_empty()
        && message.context.is_empty()
}

/// Whether `message` is an append that continues where `before` stops.
fn follows(before: &Message, message: &Message) -> bool {
    let last = before.entries.last();
    let end = last.map_or((before.index, before.log_term), |last| (last.index, last.term));
    are_alike(before, message, MessageType::App)
        && (message.index, message.log_term) == end
        && before.commit <= message.commit
        && (bytes(&before.entries) < MERGED_BYTES_MAX || message.entries.is_empty())
}

fn bytes(entries: &[Entry]) -> usize {
    entries.iter().map(|entry| entry.data.len()).sum()
}

fn extend(before: &mut Message, message: Message) {
    before.entries.extend(message.entries);
    before.commit = message.commit;
}

fn acknowledges_more(before: &Message, message: &Message) -> bool {
    are_alike(before, message, MessageType::AppResp)
        && !before.reject
        && !message.reject
        && before.index <= message.index
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(to: u64, index: u64, entries: u64, commit: u64) -> Message {
        let entry = |index| Entry { index, term: 2, data: vec![0; 10].into(), ..Entry::default() };
        Message {
            message_type: MessageType::App,
            to,
            from: 1,
            term: 2,
            log_term: 2,
            index,
            commit,
            entries: (index + 1..=index + entries).map(entry).collect(),
            ..Message::default()
        }
    }

    fn acknowledge(index: u64, reject: bool) -> Message {
        let message_type = MessageType::AppResp;
        Message { message_type, to: 1, from: 2, term: 2, index, reject, ..Message::default() }
    }

    #[test]
    fn contiguous_appends_are_merged() {
        let sent =
            vec![append(2, 5, 0, 5), append(3, 5, 0, 5), append(2, 5, 2, 5), append(3, 5, 2, 5)];
        let sent = sent.into_iter().chain([append(2, 7, 1, 6)]).collect();
        assert_eq!(coalesce(sent), [append(2, 5, 3, 6), append(3, 5, 2, 5)]);
    }

    #[test]
    fn appends_with_a_gap_or_another_term_are_not_merged() {
        let mut later = append(2, 7, 1, 5);
        later.term = 3;
        let sent = vec![append(2, 5, 1, 5), append(2, 7, 1, 5), later];
        assert_eq!(coalesce(sent.clone()), sent);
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

    #[test]
    fn acknowledgements_are_merged_but_rejections_are_kept() {
        let sent = vec![acknowledge(4, false), acknowledge(6, false), acknowledge(6, true)];
        assert_eq!(coalesce(sent), [acknowledge(6, false), acknowledge(6, true)]);
        let sent = vec![acknowledge(6, false), acknowledge(4, false)];
        assert_eq!(coalesce(sent.clone()), sent);
    }
}
