//! The newest view of the store, and earlier views that still hold records removed by later
//! compactions. The earlier views serve watchers whose clients briefly read slowly.
//!
//! This module sees only the oldest revision that a watcher still needs, and ticks instead of a
//! clock. A view pins database pages and the write buffers of its time. This is the only place
//! where a view is held while waiting for a client, so few are retained, and only briefly.
//!
//! Invariants: each view has all changes from its `from` through its revision; `from` is at most
//! one above the revision of the preceding view, so together the views have no gap.

use std::collections::VecDeque;

use crate::change::{Changes, History};

/// The maximum number of earlier views. Beyond it, the oldest is dropped.
const PAST_MAX: usize = 8;

/// A view and the first revision for which it has all changes.
#[derive(Debug)]
struct RetainedView<H> {
    view: H,
    /// May be below the compact revision: the first view with a compact revision still has all
    /// changes that are new in it.
    from: i64,
}

/// The newest view and the earlier ones.
#[derive(Debug)]
pub(crate) struct Views<H> {
    newest: RetainedView<H>,
    /// Earlier views, oldest first.
    past: VecDeque<RetainedView<H>>,
    /// The number of views in `past` that were already there at the previous tick.
    aged: usize,
}

impl<H: History> Views<H> {
    /// Starts with a single view, covering its uncompacted revisions.
    pub(crate) fn new(view: H) -> Self {
        let from = view.compacted();
        Self { newest: RetainedView { view, from }, past: VecDeque::new(), aged: 0 }
    }

    pub(crate) const fn newest(&self) -> &H {
        &self.newest.view
    }

    /// The first revision from which the history is complete.
    pub(crate) fn from(&self) -> i64 {
        self.past.front().unwrap_or(&self.newest).from
    }

    /// Reads changes starting at `from` from the oldest view that has `from`, and returns that view
    /// too. The read stops at `last` or at the end of an earlier view, and is truncated as in
    /// [`History::changes`].
    pub(crate) fn changes(
        &self,
        from: i64,
        last: i64,
        bytes_max: usize,
    ) -> Result<(&H, Changes), H::Error> {
        let past = self.past.iter().find(|retained| from <= retained.view.revision());
        let (RetainedView { view, from: first }, last) = match past {
            Some(retained) => (retained, retained.view.revision()),
            None => (&self.newest, last),
        };
        assert!(*first <= from, "revision {from} is below the view's first revision {first}");

        // Only `new_changes` can read below the compact revision.
        let read = if from < view.compacted() {
            view.new_changes(from, last, bytes_max)?
        } else {
            view.changes(from, last, bytes_max)?
        };
        Ok((view, read))
    }

    /// Makes `view` the newest, and retains the previous view if it reaches further back.
    pub(crate) fn advance(&mut self, view: H) {
        let from = view.compacted().min(self.newest.view.revision() + 1);
        let before = std::mem::replace(&mut self.newest, RetainedView { view, from });
        if before.from < from {
            self.past.push_back(before);
            self.drop_first(self.past.len().saturating_sub(PAST_MAX));
        }
    }

    /// Whether any earlier view is retained.
    pub(crate) fn has_past(&self) -> bool {
        !self.past.is_empty()
    }

    /// Drops the views that are not needed for revisions from `needed` on.
    pub(crate) fn release(&mut self, needed: i64) {
        // A view is unneeded once the next one reaches back to `needed`.
        let successors = self.past.iter().skip(1).chain([&self.newest]);
        let unneeded = successors.take_while(|successor| successor.from <= needed).count();
        self.drop_first(unneeded.min(self.past.len()));
    }

    /// Drops the views that were already retained at the previous tick.
    pub(crate) fn tick(&mut self) {
        self.drop_first(self.aged);
        self.aged = self.past.len();
    }

    fn drop_first(&mut self, count: usize) {
        self.past.drain(..count);
        self.aged = self.aged.saturating_sub(count);
    }
}
