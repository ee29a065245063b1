//! Handles peer messages, and buffers forwarded proposals while raft cannot accept them: without a
//! leader, and during a leadership transfer.
//!
//! A follower hears nothing about a forwarded proposal until it is applied. If it were dropped, the
//! client would wait for the request timeout at every leader change. A proposal that is bound to its
//! term needs the buffer too: if a transfer is aborted, no later term shows its origin that it is
//! lost.
//!
//! Invariants: raft has not seen a buffered proposal, so none enters the log twice; none is
//! buffered for longer than the request timeout.

use std::collections::VecDeque;
use std::time::Duration;

use env::Monotonic;
use proto::raftpb::{Message, MessageType};
use startup::BOOTSTRAP_TERM;
use types::{Index, MemberId, Term};

use super::core::RaftCore;
use super::events::RaftAction;

/// The limit on buffered proposal bytes. An empty buffer accepts a proposal of any size.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// The overhead counted for a message and for each of its entries.
const OVERHEAD_BYTES: usize = 128;

/// Buffered proposals, in order of arrival.
#[derive(Debug)]
pub(super) struct ForwardedProposals {
    waiting: VecDeque<(Monotonic, Message)>,
    bytes: usize,
    /// The longest that a proposal is buffered.
    timeout: Duration,
}

impl ForwardedProposals {
    pub(super) const fn new(timeout: Duration) -> Self {
        Self { waiting: VecDeque::new(), bytes: 0, timeout }
    }

    /// Buffers a proposal if there is room.
    fn add(&mut self, now: Monotonic, message: Message) {
        let bytes = weight(&message);
        if self.bytes > 0 && self.bytes.saturating_add(bytes) > WAITING_BYTES_MAX {
            tracing::debug!("dropped a forwarded proposal: the buffer is full");
            return;
        }
        self.bytes += bytes;
        self.waiting.push_back((now, message));
    }

    /// Drops the proposals whose clients have timed out.
    fn expire(&mut self, now: Monotonic) {
        let is_late = |(arrived, _): &mut (Monotonic, _)| now.since(*arrived) >= self.timeout;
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

impl<R> RaftCore<R> {
    pub(super) fn message(
        &mut self,
        now: Monotonic,
        message: Message,
        actions: &mut Vec<RaftAction<R>>,
    ) {
        if message.message_type != MessageType::Prop {
            return self.step(message, actions);
        }

        if let Err(reason) = message.entries.iter().try_for_each(apply::check) {
            // Once committed, this entry would crash every member.
            let from = MemberId(message.from);
            tracing::warn!(reason, %from, "dropped a proposal that no member could apply");
        } else if self.takes_proposals() {
            self.step(message, actions);
        } else {
            self.proposals.add(now, message);
        }
    }

    /// Passes the buffered proposals to raft if it accepts them now.
    pub(super) fn propose_waiting(&mut self, now: Monotonic, actions: &mut Vec<RaftAction<R>>) {
        self.proposals.expire(now);
        if self.takes_proposals() {
            for (_, message) in self.proposals.take() {
                self.step(message, actions);
            }
        }
    }

    /// Whether raft would append or forward a proposal now.
    fn takes_proposals(&self) -> bool {
        self.raw.soft_state().lead != MemberId(0) && !self.raw.is_transferring()
    }

    /// Records an append that contradicts a committed entry. Raft rejects it like any other
    /// mismatch, but can never resolve it.
    fn note_conflict(&mut self, append: &Message) {
        let term = Term(append.term);
        let index = Index(append.index);
        // Only a mismatch at the commit index is final. After that index, the leader overwrites the
        // log.
        if term != self.raw.term() || append.index != self.raw.hard_state().commit {
            return;
        }

        let is_conflict = self.raw.log_term(index).is_ok_and(|own| own != Term(append.log_term));
        if is_conflict && self.faults.conflict != Some((term, index)) {
            self.faults.conflict = Some((term, index));
            tracing::error!(leader = %MemberId(append.from), index = append.index,
                "the leader's log contradicts a committed entry, so a quorum has started from old or \
                 empty data directories; run `etcdctl doctor`");
        }
    }

    fn step(&mut self, message: Message, actions: &mut Vec<RaftAction<R>>) {
        let from = MemberId(message.from);
        let kind = message.message_type;
        let term = Term(message.term);

        // Even a rejection would keep that leader in office, with its wrong match index.
        if kind == MessageType::App && self.faults.lost_entries_in == Some(term) {
            return;
        }
        if kind == MessageType::App {
            self.note_conflict(&message);
        }

        match self.raw.step(message) {
            Ok(()) => {}
            // With no entry from any leader, the member has lost all its data. Otherwise it has
            // lost only the end of its log.
            Err(raft::Error::LogLost { .. }) if self.last().0 <= Term(BOOTSTRAP_TERM) => {
                actions.push(RaftAction::LogLost);
            }
            Err(raft::Error::LogLost { .. }) => {
                self.faults.lost_entries_in = Some(term);
                let voters = self.raw.config().conf_state().voters;
                let is_one_of_two = voters.len() == 2 && voters.contains(&self.me.get());
                actions.push(RaftAction::RolledBack { term, is_one_of_two });
            }
            Err(error @ raft::Error::CommittedConflict { .. }) => {
                tracing::error!(%error, %from, "this member's log contradicts its acknowledgements: \
                    remove the member and add it anew");
            }
            Err(error) => tracing::debug!(%error, %from, %kind, "refused a raft message"),
        }
    }
}
