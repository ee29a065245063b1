//! Subtree summaries, stored in the parent so that subtrees can be skipped.
//!
//! Invariant: a write never raises `first_created` or `compactable_at` and never lowers
//! `liveness_changed_at`, so a summary can be updated without visiting the rest of the subtree.

use super::entry::Entry;
use super::history::History;

/// A summary of a set of keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Summary {
    /// The number of live keys.
    pub(super) live: i64,
    /// The revision of the newest creation or deletion. The number of keys has not changed since.
    pub(super) liveness_changed_at: i64,
    /// The oldest create revision. No key existed before it.
    pub(super) first_created: i64,
    /// The lowest revision at which a compaction removes anything.
    pub(super) compactable_at: i64,
}

impl Summary {
    /// The summary of no keys.
    pub(super) const EMPTY: Self = Self {
        live: 0,
        liveness_changed_at: i64::MIN,
        first_created: i64::MAX,
        compactable_at: i64::MAX,
    };

    /// The summary of one key.
    pub(super) fn of(head: &Entry, history: Option<&History>) -> Self {
        let (first_created, compactable_at) = match history {
            Some(history) => (history.first_created(), history.compactable_at()),
            None => (head.create, head.compactable_at(None)),
        };
        Self {
            live: i64::from(head.is_live()),
            liveness_changed_at: head.liveness_changed_at(),
            first_created,
            compactable_at,
        }
    }

    /// The summary of the keys of both.
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            live: self.live + other.live,
            liveness_changed_at: self.liveness_changed_at.max(other.liveness_changed_at),
            first_created: self.first_created.min(other.first_created),
            compactable_at: self.compactable_at.min(other.compactable_at),
        }
    }

    /// Whether there are no keys, deleted ones included.
    pub(super) const fn is_empty(&self) -> bool {
        self.liveness_changed_at == i64::MIN
    }

    /// Whether the keys that are live now are exactly those that were live at `at`.
    pub(super) const fn has_same_keys_at(&self, at: i64) -> bool {
        self.liveness_changed_at <= at
    }

    /// True only if no key was live at `at`. May be false even then.
    pub(super) const fn has_no_keys_at(&self, at: i64) -> bool {
        self.first_created > at || (self.live == 0 && self.has_same_keys_at(at))
    }
}
