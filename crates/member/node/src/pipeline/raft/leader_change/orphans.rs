//! Finds the local proposals that a leader change has lost, so that their callers need not wait for
//! the request timeout.
//!
//! Once an entry of a later term is applied, no entry of the proposal's term can follow. The old
//! leader may still forward the proposal to the new one, however: at once after a leadership
//! transfer, and at any time if it was frozen. So the proposal gets a grace period, and its outcome
//! stays unknown after that.

use proto::raftpb::{Message, MessageType};
use raft::{MemoryStorage, RawNode};
use types::{Index, Term};

/// The grace period in ticks, and that after a transfer, whose old leader is known to be alive.
const GRACE_TICKS: u32 = 2;
const TRANSFER_GRACE_TICKS: u32 = 20;

/// The context of the vote requests in a leadership transfer.
const CAMPAIGN_TRANSFER: &[u8] = b"CampaignTransfer";

/// The proposals that raft has accepted, by term.
#[derive(Debug, Default)]
pub(crate) struct Orphans {
    terms: Vec<Accepted>,
    /// The last term whose leader transferred its leadership.
    transferred: Option<Term>,
}

#[derive(Debug)]
struct Accepted {
    term: Term,
    ids: Vec<u64>,
    /// Ticks since an entry of a later term was applied.
    ticks: u32,
    /// The log's last index at the end of the grace period. A proposal may be among the unapplied
    /// entries up to there.
    last: Option<Index>,
}

impl Orphans {
    /// Records that raft has appended or forwarded these proposals in `term`.
    pub(crate) fn accepted(&mut self, term: Term, ids: impl Iterator<Item = u64>) {
        match self.terms.last_mut() {
            Some(accepted) if accepted.term == term => accepted.ids.extend(ids),
            _ => self.terms.push(Accepted { term, ids: ids.collect(), ticks: 0, last: None }),
        }
    }

    /// Notes a leadership transfer.
    pub(crate) fn observe(&mut self, message: &Message) {
        match message.message_type {
            MessageType::TimeoutNow => self.transferred = Some(Term(message.term)),
            MessageType::Vote if message.context == CAMPAIGN_TRANSFER => {
                self.transferred = Some(Term(message.term.saturating_sub(1)));
            }
            _ => {}
        }
    }

    /// Forgets the proposals that no caller waits for.
    pub(crate) fn retain(&mut self, is_awaited: impl Fn(u64) -> bool) {
        self.terms.retain_mut(|accepted| {
            accepted.ids.retain(|id| is_awaited(*id));
            !accepted.ids.is_empty()
        });
    }

    /// Advances the time by a tick, and returns the proposals that count as lost from now on.
    pub(crate) fn tick(&mut self, raw: &RawNode<MemoryStorage>) -> Vec<u64> {
        let applied = raw.applied();
        let mut lost = Vec::new();
        let applied_term = raw.log_term(applied).unwrap_or_default();

        for accepted in self.terms.iter_mut().filter(|accepted| accepted.term < applied_term) {
            let was_transferred = self.transferred == Some(accepted.term);
            let grace_ticks = if was_transferred { TRANSFER_GRACE_TICKS } else { GRACE_TICKS };
            accepted.ticks += 1;

            // A later leader may have truncated the log.
            if accepted.last.is_some_and(|last| applied >= last.min(raw.last_index())) {
                env::cover!("raft: a leader change loses a proposal");
                lost.append(&mut accepted.ids);
            } else if accepted.ticks >= grace_ticks {
                accepted.last.get_or_insert(raw.last_index());
            }
        }

        self.terms.retain(|accepted| !accepted.ids.is_empty());
        lost
    }
}
