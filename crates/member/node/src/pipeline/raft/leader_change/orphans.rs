//! Finds the local proposals that a leader change has lost, so that they can be proposed again, or
//! their callers at least need not wait for the request timeout.
//!
//! Say that follower m2 forwards a put to m1, the leader of term 5, and m1 dies. Had m1 replicated
//! the put to m3, it commits once m3 leads, and a second proposal would apply it twice. A new term,
//! a new leader or a truncated log says nothing about that.
//!
//! So m2 *binds* the proposal to term 5: only the leader of that term may append it. Terms never
//! fall along a log. Once m2 has applied an entry of term 6, it has therefore applied every entry
//! of term 5 that will ever commit. If the put was not among them, it is *lost*, and safe to repeat.
//!
//! There is no such proof for a leader that does not support binding, because it may forward the
//! proposal to the new leader: at once after a leadership transfer, and at any time if it was
//! frozen. Nor is there one after a snapshot, which may contain the proposal's effect. Such a
//! proposal gets a grace period, and is then *orphaned*: it fails, and its outcome stays unknown.

use proto::raftpb::{Message, MessageType};
use raft::{Binding, MemoryStorage, RawNode};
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
    binding: Binding,
    ids: Vec<u64>,
    /// Ticks since an entry of a later term was applied.
    ticks: u32,
    /// The log's last index at the end of the grace period. A proposal may be among the unapplied
    /// entries up to there.
    last: Option<Index>,
}

impl Orphans {
    /// Records that raft has appended or forwarded these proposals in `term`.
    pub(crate) fn accepted(
        &mut self,
        term: Term,
        binding: Binding,
        ids: impl Iterator<Item = u64>,
    ) {
        match self.terms.last_mut() {
            Some(last) if last.term == term && last.binding == binding => last.ids.extend(ids),
            _ => self.terms.push(Accepted {
                term,
                binding,
                ids: ids.collect(),
                ticks: 0,
                last: None,
            }),
        }
    }

    /// Gives up the proof for all proposals so far. Call this before raft counts a received snapshot
    /// as applied.
    pub(crate) fn on_snapshot(&mut self) {
        env::planted!("lost-across-snapshot", {
            return;
        });
        for accepted in &mut self.terms {
            accepted.binding = Binding::None;
        }
    }

    /// Whether apply's progress may show that a bound proposal is lost.
    pub(crate) fn awaits_apply(&self, term: Term) -> bool {
        self.terms.iter().any(|accepted| accepted.is_bound_before(term))
    }

    /// Takes the bound proposals of the terms before that of the last applied entry. Those whose
    /// callers still wait are lost, since apply takes a caller before it reports the entry to raft.
    pub(crate) fn take_lost(&mut self, raw: &RawNode<MemoryStorage>) -> Vec<u64> {
        if !self.awaits_apply(raw.term()) {
            return Vec::new();
        }

        let term = applied_term(raw);
        env::planted!("lost-on-new-term", term = raw.term());
        let ended = self.terms.extract_if(.., |accepted| accepted.is_bound_before(term));
        ended.flat_map(|accepted| accepted.ids).collect()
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

    /// Advances the time by a tick, and returns the proposals that are orphaned from now on.
    pub(crate) fn tick(&mut self, raw: &RawNode<MemoryStorage>) -> Vec<u64> {
        let applied = raw.applied();
        let term = applied_term(raw);
        let mut orphaned = Vec::new();

        for accepted in &mut self.terms {
            if accepted.binding == Binding::ToTerm || accepted.term >= term {
                continue;
            }

            let was_transferred = self.transferred == Some(accepted.term);
            let grace_ticks = if was_transferred { TRANSFER_GRACE_TICKS } else { GRACE_TICKS };
            accepted.ticks += 1;

            // A later leader may have truncated the log.
            if accepted.last.is_some_and(|last| applied >= last.min(raw.last_index())) {
                env::cover!("raft: a leader change orphans a proposal");
                orphaned.append(&mut accepted.ids);
            } else if accepted.ticks >= grace_ticks {
                accepted.last.get_or_insert(raw.last_index());
            }
        }

        self.terms.retain(|accepted| !accepted.ids.is_empty());
        orphaned
    }
}

impl Accepted {
    fn is_bound_before(&self, term: Term) -> bool {
        self.binding == Binding::ToTerm && self.term < term
    }
}

/// The term of the last applied entry. Zero while a received snapshot has replaced that entry, and
/// is not stored yet.
fn applied_term(raw: &RawNode<MemoryStorage>) -> Term {
    raw.log_term(raw.applied()).unwrap_or_default()
}
