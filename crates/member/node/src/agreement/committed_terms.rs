//! Finds the terms of the committed entries in the raft log that a start has recovered.

use bytes::Bytes;
use membership::history::Terms;
use raft::{MemoryStorage, Storage as _};
use types::{Index, Term};
use wal::Wal;

/// Visits only the first two entries and the last one of each term.
pub(crate) fn committed_terms(storage: &MemoryStorage, wal: &Wal) -> Terms {
    let committed = Index(storage.initial_state().0.commit).min(storage.last_index());
    let mut first = Index(storage.first_index().get() - 1);
    let mut terms = Terms::at_snapshot(first, storage.term(first).unwrap_or_default());

    while first <= committed
        && let Ok(term) = storage.term(first)
    {
        let last = last_of_term(storage, term, first, committed);
        terms.push(first, term, None);
        if first < last {
            terms.push(first.next(), term, data(storage, wal, first.next()).as_deref());
            terms.push(last, term, None);
        }
        first = last.next();
    }
    terms
}

/// The last index up to `high` that has `term`, which `low` has.
fn last_of_term(storage: &MemoryStorage, term: Term, mut low: Index, mut high: Index) -> Index {
    while low < high {
        let middle = Index(low.get() + (high.get() - low.get()).div_ceil(2));
        if storage.term(middle) == Ok(term) {
            low = middle;
        } else {
            high = Index(middle.get() - 1);
        }
    }
    low
}

/// `None` after a read error, which only leaves less to compare. The scrub reports a corrupt WAL.
fn data(storage: &MemoryStorage, wal: &Wal, index: Index) -> Option<Bytes> {
    let mut entries = match storage.entries(index, index.next(), 0) {
        Ok(entries) => entries,
        Err(_) => wal.read(index, index.next(), 1).ok()?.run().ok()?,
    };
    Some(entries.pop()?.data)
}
