//! Lists the watchers that lag most.

use std::collections::BinaryHeap;

use types::KeyRange;

use super::Hub;
use crate::event::StreamId;
use crate::watcher::COMPACTED;

/// A watcher that has not been sent all its events.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lag {
    /// The watcher's stream.
    pub stream: StreamId,
    /// The watcher's ID on that stream.
    pub watch_id: i64,
    /// The watched keys.
    pub range: KeyRange,
    /// The revisions that the watcher has still to pass, whether or not they have events for it.
    pub revisions: u64,
    /// The bytes that are queued for the stream.
    pub queued_bytes: usize,
}

impl<H> Hub<H> {
    /// The revision through which synced watchers have their events; `None` without any watcher.
    #[must_use]
    pub fn synced_revision(&self) -> Option<i64> {
        (!self.watchers.is_empty()).then_some(self.revision)
    }

    /// The `limit` watchers that lag most, in that order. Visits every stream.
    #[must_use]
    pub fn lagging(&self, limit: usize) -> Vec<Lag> {
        // A max-heap, so that `pop` discards the watcher that lags least.
        let mut earliest = BinaryHeap::new();
        let streams = self.streams.values();
        for position in streams.flat_map(|it| it.lagging.watchers(COMPACTED + 1).take(limit)) {
            earliest.push(position);
            if earliest.len() > limit {
                earliest.pop();
            }
        }

        let describe = |(next, id): (i64, u64)| {
            let watcher = &self.watchers[&id];
            Lag {
                stream: watcher.stream,
                watch_id: watcher.watch_id,
                range: watcher.range.clone(),
                revisions: u64::try_from(self.revision + 1 - next).unwrap_or(0),
                queued_bytes: self.streams[&watcher.stream].queued,
            }
        };
        earliest.into_sorted_vec().into_iter().map(describe).collect()
    }
}
