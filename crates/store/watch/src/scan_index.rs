//! The index of lagging watchers, which is kept from one scan to the next.
//!
//! Indexing thousands of watchers costs much more than a scan's events. So a watcher stays when its
//! scan finishes. A later scan that does not serve it evicts it at its first match, so the watchers
//! of a stalled stream cost no further work.
//!
//! Invariant: every watcher in the index exists and lags.

use types::KeyRange;

use crate::id_map::IdMap;
use crate::index::Index;
use crate::watcher::Watcher;

/// The watchers that have joined a scan.
#[derive(Debug, Default)]
pub(crate) struct ScanIndex {
    index: Index,
    ids: IdMap<u64, ()>,
}

impl ScanIndex {
    pub(crate) const fn index(&self) -> &Index {
        &self.index
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    /// Adds one of `watchers`, unless it is present.
    pub(crate) fn insert(&mut self, watchers: &IdMap<u64, Watcher>, id: u64) {
        if self.ids.insert(id, ()).is_none() {
            self.index.insert(&watchers[&id].range, id);
        }
    }

    /// Removes a watcher, if it is present.
    pub(crate) fn remove(&mut self, range: &KeyRange, id: u64) {
        if self.ids.remove(&id).is_some() {
            self.index.remove(range, id);
        }
    }
}
