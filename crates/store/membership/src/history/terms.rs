//! The terms of a member's committed entries, by which two members find that their logs conflict.
//!
//! Raft gives all members the same committed entries, unless a quorum forgets some, as one that
//! starts on old copies of its directories does. Its next leader then commits other entries at the
//! same indexes. Raft takes the member that has the first ones for a lagging follower, and would
//! replace its database with a snapshot.
//!
//! Invariant: a span describes only committed entries. So a conflict is a proof, however old or
//! incomplete the spans are.

use backend::Fingerprint;
use proto::oxetcd::v1::TermSpan;
use types::{Index, Term};

/// The term of the entries that a bootstrap or a restore writes. No leader has committed them, and
/// they differ between a restored member and the quorum that it gives way to.
const INITIAL_TERM: Term = Term(1);
/// How many terms are remembered. Only an election that commits an entry adds one.
const SPANS_MAX: usize = 64;

/// What a member knows of its committed entries.
#[derive(Clone, Debug, Default)]
pub struct Terms {
    /// One for each term, in ascending order.
    spans: Vec<TermSpan>,
    /// The index of the newest snapshot. A start finds only the later entries in the WAL.
    snapshot: Index,
}

impl Terms {
    /// A log that begins with a snapshot of this last entry.
    #[must_use]
    pub fn at_snapshot(index: Index, term: Term) -> Self {
        let mut terms = Self { spans: Vec::new(), snapshot: index };
        terms.push(index, term, None);
        terms
    }

    /// Records a committed entry. Entries come in order, and may be skipped or repeated. Returns
    /// whether it is the first or the second of its term: only these can begin a conflict.
    pub fn push(&mut self, index: Index, term: Term, data: Option<&[u8]>) -> bool {
        let index = index.get();
        if term <= INITIAL_TERM || self.spans.last().is_some_and(|span| index <= span.last) {
            return false;
        }

        let term = term.get();
        let Some(span) = self.spans.last_mut().filter(|span| span.term == term) else {
            self.spans.push(TermSpan { term, first: index, last: index, second_hash: 0 });
            self.forget_oldest();
            return true;
        };

        span.last = index;
        let Some(data) = data.filter(|_| index == span.first + 1) else { return false };
        span.second_hash = Fingerprint::EMPTY.bytes(data).finish();
        true
    }

    pub(super) fn spans(&self) -> &[TermSpan] {
        &self.spans
    }

    pub(super) fn on_snapshot_saved(&mut self, index: Index) {
        self.snapshot = self.snapshot.max(index);
    }

    /// Keeps the earlier spans only if the sender's reach back to them, so that a conflict would have
    /// shown. Otherwise they may describe a log that the snapshot has overwritten.
    pub(super) fn on_snapshot_received(&mut self, index: Index, term: Term, senders: &[TermSpan]) {
        let is_continued = match (self.spans.last(), senders.first()) {
            (Some(own), Some(oldest)) => oldest.first <= own.last && own.term <= term.get(),
            _ => false,
        };
        if !is_continued {
            self.spans.clear();
        }

        self.snapshot = index;
        self.push(index, term, None);
    }

    /// The spans that a start would not find in the WAL. They change at most with the first
    /// snapshot of a term, so an election writes no file.
    pub(super) fn to_store(&self) -> Vec<TermSpan> {
        let mut spans = self.spans.clone();
        spans.retain(|span| span.first <= self.snapshot.get());
        if let Some(newest) = spans.last_mut() {
            newest.last = newest.first;
        }
        spans
    }

    /// Prepends the spans that were stored, if they reach the term of the snapshot. Otherwise
    /// something else has continued the log, such as Go etcd or a repair, and may have replaced it.
    pub(super) fn prepend(&mut self, stored: &[TermSpan]) {
        let snapshot = self.snapshot.get();
        let known = &stored[..stored.partition_point(|span| span.first <= snapshot)];
        let Some((newest, earlier)) = known.split_last() else { return };
        let Some(own) = self.spans.first_mut() else { return };
        if own.first != snapshot || own.term != newest.term {
            return;
        }

        if newest.first < snapshot {
            own.first = newest.first;
            own.second_hash = newest.second_hash;
        }
        self.spans.splice(..0, earlier.iter().copied());
        self.forget_oldest();
    }

    fn forget_oldest(&mut self) {
        self.spans.drain(..self.spans.len().saturating_sub(SPANS_MAX));
    }
}

/// Whether no single raft log can have both lists of spans.
pub(super) fn contradict(one: &[TermSpan], other: &[TermSpan]) -> bool {
    one.iter().any(|span| contradicts(span, other))
        || other.iter().any(|span| contradicts(span, one))
}

fn contradicts(span: &TermSpan, others: &[TermSpan]) -> bool {
    let (earlier, later) = others.split_at(others.partition_point(|it| it.term < span.term));

    // Terms never decrease along a log.
    let overlaps_earlier_term = earlier.last().is_some_and(|it| it.last >= span.first);

    // A quorum that starts twice on the same files elects a leader in the same term, at the same
    // index. A term's first entry is empty, but the second has a request ID.
    let has_other_entry = later.first().is_some_and(|it| {
        (it.term, it.first) == (span.term, span.first)
            && it.second_hash != 0
            && span.second_hash != 0
            && it.second_hash != span.second_hash
    });
    overlaps_earlier_term || has_other_entry
}

#[cfg(test)]
#[path = "terms_test.rs"]
mod tests;
