//! One client's stream: its watches by id and the bytes queued for it.

use std::collections::{BTreeMap, BTreeSet};

use crate::hub::backpressure::Credit;
use crate::lagging::Lagging;

/// The maximum number of compacted watch ids that a stream remembers.
const COMPACTED_IDS_MAX: usize = 10_000;

/// The watches of a stream.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// The hub's watcher ids by the client's watch ids.
    pub(crate) watchers: BTreeMap<i64, u64>,
    pub(crate) lagging: Lagging,
    /// The lagging watchers that were synced until the stream had no room.
    pub(crate) overflowed: BTreeSet<u64>,
    pub(crate) credit: Credit,
    /// The watchers that have lost their permission, each with the number of ticks since then.
    pub(crate) paused: BTreeMap<u64, u32>,
    /// The next watch id to assign automatically.
    next_id: i64,
    /// Bytes queued and not drained yet.
    pub(crate) queued: usize,
    /// `None` if it shares no connection with other streams.
    pub(crate) connection: Option<u64>,
    /// `None` if its watchers need no permission.
    pub(crate) user: Option<String>,
    /// Ids of watches cancelled by compaction. As in etcd, a cancel request for one still gets a
    /// response, once.
    compacted_ids: BTreeSet<i64>,
    /// A progress request is waiting for the lagging watchers to catch up.
    pub(crate) progress_requested: bool,
}

impl Stream {
    /// Whether no watcher lags or is paused.
    pub(crate) fn is_synced(&self) -> bool {
        self.lagging.is_empty() && self.paused.is_empty()
    }

    /// At most `size` of the overflowed watchers, each after its position.
    pub(crate) fn overflowed_group(&self, size: usize) -> impl Iterator<Item = (i64, u64)> {
        let position = |id| self.lagging.position(id).expect("an overflowed watcher lags");
        self.overflowed.iter().take(size).map(move |id| (position(*id), *id))
    }

    /// Records a watch cancelled by compaction. Beyond [`COMPACTED_IDS_MAX`], the lowest id is
    /// dropped.
    pub(crate) fn record_compacted(&mut self, watch_id: i64) {
        self.compacted_ids.insert(watch_id);
        if self.compacted_ids.len() > COMPACTED_IDS_MAX {
            self.compacted_ids.pop_first();
        }
    }

    /// Forgets a watch cancelled by compaction. Returns whether it was still recorded.
    pub(crate) fn take_compacted(&mut self, watch_id: i64) -> bool {
        self.compacted_ids.remove(&watch_id)
    }

    /// Returns `requested`, or the next free id if `requested` is 0. `None` if the id is in use.
    pub(crate) fn assign_id(&mut self, requested: i64) -> Option<i64> {
        if requested != 0 {
            let is_in_use = self.watchers.contains_key(&requested);
            return if is_in_use { None } else { Some(requested) };
        }
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        let id = self.next_id;
        self.next_id += 1;
        Some(id)
    }
}
