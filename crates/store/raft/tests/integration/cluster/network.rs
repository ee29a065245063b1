//! A simulated network: messages in flight, and partitions.

use std::collections::BTreeSet;

use env::{Rng, SeededRng};
use proto::raftpb::{Message, MessageType};

#[derive(Default)]
pub struct Network {
    messages: Vec<Message>,
    cut: BTreeSet<(u64, u64)>,
}

impl Network {
    pub fn send(&mut self, messages: Vec<Message>) {
        for message in &messages {
            // The sender field of a `MsgTransferLeader` holds the transferee.
            let is_transfer = message.message_type == MessageType::TransferLeader;
            assert!(is_transfer || message.from != message.to, "sent to oneself: {message:?}");
        }
        self.messages.extend(messages);
    }

    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub fn len(&self) -> usize {
        self.messages.len()
    }

    /// Takes the oldest message or, with a probability of `reordering` percent, a random one.
    pub fn take(&mut self, reordering: u64, rng: &mut SeededRng) -> Option<Message> {
        if self.messages.is_empty() {
            return None;
        }
        let any = rng.below(100) < reordering;
        let position = if any { rng.below(self.messages.len() as u64) as usize } else { 0 };
        Some(self.messages.remove(position))
    }

    pub fn is_cut(&self, message: &Message) -> bool {
        self.cut.contains(&(message.from, message.to))
    }

    /// Cuts the links from `side` to the other members, and the reverse links if `both`.
    pub fn partition(&mut self, side: &BTreeSet<u64>, all: &[u64], both: bool) {
        for from in side {
            for to in all.iter().filter(|to| !side.contains(to)) {
                self.cut.insert((*from, *to));
                if both {
                    self.cut.insert((*to, *from));
                }
            }
        }
    }

    pub fn reconnect(&mut self) {
        self.cut.clear();
    }

    /// Removes and returns all messages to a member.
    pub fn take_all_for(&mut self, to: u64) -> Vec<Message> {
        let all = std::mem::take(&mut self.messages);
        let (found, rest) = all.into_iter().partition(|message| message.to == to);
        self.messages = rest;
        found
    }
}
