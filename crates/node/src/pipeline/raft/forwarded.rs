//! Messages of other members. What they propose waits here while nobody can take it: while there is
//! no leader, and while this member hands over.
//!
//! Who forwards a proposal hears nothing more of it before it is applied. If it were dropped, its
//! caller would wait until the request times out, at each change of leader.
//!
//! Invariants: raft has not seen what waits, so that nothing gets into the log twice; nothing waits
//! longer than a request may take.

use std::collections::VecDeque;
use std::time::Duration;

use env::Monotonic;
use proto::raftpb::{Message, MessageType};
use types::{MemberId, Term};

use super::{Action, Consensus};
use crate::boot::FOUNDING_TERM;

/// How many bytes of proposals wait; a single one always finds room.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// What a message and each of its entries weigh beside their data.
const OVERHEAD_BYTES: usize = 128;

/// Proposals that nobody can take yet, in the order in which they came.
#[derive(Debug)]
pub(super) struct Proposals {
    waiting: VecDeque<(Monotonic, Message)>,
    bytes: usize,
    /// How long one waits at most.
    patience: Duration,
}

impl Proposals {
    pub(super) const fn new(patience: Duration) -> Self {
        Self { waiting: VecDeque::new(), bytes: 0, patience }
    }

    /// Keeps one if there is room.
    fn add(&mut self, now: Monotonic, message: Message) {
        let bytes = weight(&message);
        if self.bytes > 0 && self.bytes.saturating_add(bytes) > WAITING_BYTES_MAX {
            tracing::debug!("dropped a proposal: too many wait for a leader");
            return;
        }
        self.bytes += bytes;
        self.waiting.push_back((now, message));
    }

    /// Lets those go whose callers have given up.
    fn expire(&mut self, now: Monotonic) {
        let is_late = |(came, _): &mut (Monotonic, _)| now.since(*came) >= self.patience;
        while let Some((_, message)) = self.waiting.pop_front_if(is_late) {
            self.bytes -= weight(&message);
        }
    }

    fn take(&mut self) -> VecDeque<(Monotonic, Message)> {
        self.bytes = 0;
        std::mem::take(&mut self.waiting)
    }
}

fn weight(message: &Message) -> usize {
    let entries = message.entries.iter().map(|entry| entry.data.len() + OVERHEAD_BYTES);
    OVERHEAD_BYTES + entries.sum::<usize>()
}

impl<R> Consensus<R> {
    pub(super) fn message(
        &mut self,
        now: Monotonic,
        message: Message,
        actions: &mut Vec<Action<R>>,
    ) {
        if message.message_type != MessageType::Prop {
            return self.step(message, actions);
        }
        if let Err(reason) = message.entries.iter().try_for_each(apply::check) {
            // Everybody would end at it once it is committed.
            let from = MemberId(message.from);
            tracing::warn!(reason, %from, "dropped a proposal that no member could apply");
        } else if self.takes_proposals() {
            self.step(message, actions);
        } else {
            self.proposals.add(now, message);
        }
    }

    /// Proposes what has waited for that.
    pub(super) fn propose_waiting(&mut self, now: Monotonic, actions: &mut Vec<Action<R>>) {
        self.proposals.expire(now);
        if self.takes_proposals() {
            for (_, message) in self.proposals.take() {
                self.step(message, actions);
            }
        }
    }

    /// Whether raft takes proposals, or forwards them.
    fn takes_proposals(&self) -> bool {
        self.raw.soft_state().lead != MemberId(0) && !self.raw.is_transferring()
    }

    fn step(&mut self, message: Message, actions: &mut Vec<Action<R>>) {
        let (from, kind) = (MemberId(message.from), message.message_type);
        match self.raw.step(message) {
            Ok(()) => {}
            // A log with later entries keeps its data: the next leader can still catch it up.
            Err(raft::Error::LogLost { .. }) if self.last().0 <= Term(FOUNDING_TERM) => {
                actions.push(Action::LogLost);
            }
            Err(error @ (raft::Error::LogLost { .. } | raft::Error::CommittedConflict { .. })) => {
                tracing::error!(%error, %from, "this member's log is not what it told its leader: \
                    remove the member and add it anew");
            }
            Err(error) => tracing::debug!(%error, %from, %kind, "refused a raft message"),
        }
    }
}
