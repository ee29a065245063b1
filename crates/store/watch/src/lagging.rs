//! The lagging watchers of one stream, and which of them a catch-up step considers.
//!
//! Usually that is all of them, so that watchers of different keys share one scan. But a single
//! revision can have events for far more watchers than the stream has room for. Each step would then
//! visit them all to serve a few. Such a stream is *crowded*: its watchers queue by position, and a
//! step takes only a group of them.
//!
//! Invariant: the queue is empty, or has each lagging watcher at its position.

use std::collections::BTreeSet;

use crate::id_map::IdMap;
use crate::watcher::Watcher;

/// The watchers that are neither synced nor paused.
#[derive(Debug, Default)]
pub(crate) struct Lagging {
    ids: BTreeSet<u64>,
    /// Positions and ids, while the stream is crowded. Otherwise most watchers advance in each
    /// step, and keeping them in order would cost more than it saves.
    queue: BTreeSet<(i64, u64)>,
}

impl Lagging {
    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    pub(crate) fn is_crowded(&self) -> bool {
        !self.queue.is_empty()
    }

    /// All ids, ascending.
    pub(crate) fn ids(&self) -> impl Iterator<Item = u64> {
        self.ids.iter().copied()
    }

    /// Adds a watcher at position `next`.
    pub(crate) fn insert(&mut self, id: u64, next: i64) {
        self.ids.insert(id);
        if self.is_crowded() {
            self.queue.insert((next, id));
        }
    }

    /// Removes the watcher at position `next`, if it is present.
    pub(crate) fn remove(&mut self, id: u64, next: i64) {
        self.ids.remove(&id);
        self.queue.remove(&(next, id));
    }

    /// Records that a watcher has advanced from position `before` to `after`.
    pub(crate) fn advance(&mut self, id: u64, before: i64, after: i64) {
        if self.queue.remove(&(before, id)) {
            self.queue.insert((after, id));
        }
    }

    /// Makes the stream crowded.
    pub(crate) fn crowd(&mut self, watchers: &IdMap<u64, Watcher>) {
        self.queue = self.ids().map(|id| (watchers[&id].next, id)).collect();
    }

    /// Ends the crowding if all watchers fit one group.
    pub(crate) fn uncrowd(&mut self, group_size: usize) {
        if self.len() <= group_size {
            self.queue.clear();
        }
    }

    /// Positions from `from` on, with their ids, in any order. They include the `count` oldest. Only
    /// a crowded stream leaves out the others.
    pub(crate) fn oldest(
        &self,
        watchers: &IdMap<u64, Watcher>,
        from: i64,
        count: usize,
    ) -> impl Iterator<Item = (i64, u64)> {
        let queued = self.queue.range((from, 0)..).take(count).copied();
        let unqueued = self.ids().take(self.ids.len() - self.queue.len());
        let unqueued = unqueued.map(|id| (watchers[&id].next, id));
        queued.chain(unqueued.filter(move |(next, _)| *next >= from))
    }
}
