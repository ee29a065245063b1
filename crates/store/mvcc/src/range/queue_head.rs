//! The oldest key of a range, which holds a lock or leads an election.
//!
//! The index is in key order, so finding that key visits the whole range. All observers of an
//! election read it at the same revision, so the store remembers the last results. Only the visit is
//! shared: each read still has its own permission check, view and record.
//!
//! Invariant: a result is that of a complete revision, so it never becomes outdated.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Mutex;

use bytes::Bytes;
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use types::{KeyRange, locked};

use super::Filter;
use crate::ReadView;
use crate::index::Direction;
use crate::view::Found;

/// Enough for several elections, with observers at several revisions.
const HEADS_MAX: usize = 64;
/// A range with fewer keys is cheap to visit, and would displace the others.
const KEYS_MIN: i64 = 32;
/// A result is not remembered if its three keys together are longer.
const KEY_BYTES_MAX: usize = 4 << 10;

/// The oldest key of a range that is not empty.
#[derive(Clone)]
struct Head {
    key: Bytes,
    /// The number of keys in the range.
    count: i64,
}

/// The last results by revision and range, oldest first.
#[derive(Default)]
pub(crate) struct QueueHeads(Mutex<VecDeque<(i64, KeyRange, Head)>>);

impl QueueHeads {
    fn get(&self, keys: &KeyRange, at: i64) -> Option<Head> {
        let heads = locked(&self.0);
        let found = heads.iter().rfind(|(revision, range, _)| *revision == at && range == keys);
        found.map(|(.., head)| head.clone())
    }

    /// The remembered result, or that of `visit`, which runs without the lock.
    fn get_or_visit(
        &self,
        keys: &KeyRange,
        at: i64,
        visit: impl FnOnce() -> Option<Head>,
    ) -> Option<Head> {
        if let Some(head) = self.get(keys, at) {
            return Some(head);
        }

        let head = visit()?;
        if let KeyRange::Range(start, end) = keys
            && head.count >= KEYS_MIN
            && start.len() + end.len() + head.key.len() <= KEY_BYTES_MAX
        {
            // Copies, because a slice would keep the whole request in memory.
            let keys = KeyRange::Range(Bytes::copy_from_slice(start), Bytes::copy_from_slice(end));
            let mut heads = locked(&self.0);
            if heads.len() == HEADS_MAX {
                heads.pop_front();
            }
            heads.push_back((at, keys, head.clone()));
        }
        Some(head)
    }
}

/// Whether a request reads only the oldest key of its range, as clientv3's `WithFirstCreate` does.
fn reads_head(request: &RangeRequest) -> bool {
    request.limit == 1
        && request.sort_target() == SortTarget::Create
        && request.sort_order() == SortOrder::Ascend
        && Filter::of(request).is_unbounded()
        && !request.keys_only
        && !request.count_only
}

impl ReadView {
    /// Whether [`queue_head`](Self::queue_head) would return a key without visiting the range.
    pub(super) fn has_queue_head(&self, request: &RangeRequest, keys: &KeyRange, at: i64) -> bool {
        let heads = self.queue_heads.as_ref().filter(|_| reads_head(request));
        heads.is_some_and(|heads| heads.get(keys, at).is_some())
    }

    /// The oldest of `keys` at revision `at`, and their number. `None` if there is no key, or the
    /// request reads something else.
    pub(super) fn queue_head(
        &self,
        request: &RangeRequest,
        keys: &KeyRange,
        at: i64,
    ) -> Option<(Found<'_>, i64)> {
        if !reads_head(request) {
            return None;
        }

        let visit = || self.visit_queue(keys, at);
        let head = match &self.queue_heads {
            Some(heads) => heads.get_or_visit(keys, at, visit)?,
            None => visit()?,
        };

        let mut found = None;
        self.index.visit(&KeyRange::Key(head.key), at, Direction::Ascending, &mut |key, entry| {
            found = Some((Found { key, entry }, head.count));
            ControlFlow::Break(())
        });
        found
    }

    fn visit_queue(&self, keys: &KeyRange, at: i64) -> Option<Head> {
        let mut oldest: Option<Found<'_>> = None;
        let mut count = 0;
        self.index.visit(keys, at, Direction::Ascending, &mut |key, entry| {
            count += 1;
            // Of the keys that one transaction has created, the first in key order is the oldest.
            if oldest.is_none_or(|oldest| entry.create < oldest.entry.create) {
                oldest = Some(Found { key, entry });
            }
            ControlFlow::Continue(())
        });
        Some(Head { key: oldest?.key.to_vec().into(), count })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of reads of one range at these revisions that have to visit it.
    fn visits(key: &str, count: i64, revisions: impl IntoIterator<Item = i64>) -> usize {
        let heads = QueueHeads::default();
        let keys = KeyRange::Range("a".into(), "b".into());
        let mut visits = 0;
        for at in revisions {
            heads.get_or_visit(&keys, at, || {
                visits += 1;
                Some(Head { key: key.to_owned().into(), count })
            });
        }
        visits
    }

    #[test]
    fn reads_of_one_revision_share_a_visit() {
        assert_eq!(visits("a", 1000, [5, 5, 6, 5, 6]), 2);
    }

    #[test]
    fn only_few_results_with_short_keys_and_long_queues_are_remembered() {
        assert_eq!(visits("a", KEYS_MIN - 1, [5, 5]), 2);
        assert_eq!(visits(&"a".repeat(KEY_BYTES_MAX), 1000, [5, 5]), 2);
        assert_eq!(visits("a", 1000, (0..=HEADS_MAX as i64).chain([0])), HEADS_MAX + 2);
    }
}
