//! The key index: the revisions of each key, in a copy-on-write, counted B-tree.
//!
//! It holds no values and does no I/O. A clone of an [`Index`] is a snapshot: a change to either
//! clone copies the path that it touches.
//!
//! Costs, with n keys: a write is O(log n), regardless of the number of the key's revisions; a
//! count is O(log n) at the newest revision, and at an older one also visits each leaf with
//! creations or deletions since; a page of a range is O(log n + page); a compaction is proportional
//! to the number of leaves with entries to remove.
//!
//! Invariants: keys ascend; a key's entries descend by revision, newest first, and no tombstone
//! follows another; a key without entries is not in the index; every child pointer's summary is
//! that of the subtree below it.

mod branch;
mod chunk_tree;
mod compact;
mod entry;
mod history;
mod key;
mod leaf;
mod leaf_builder;
mod load;
mod node;
mod summary;
mod walk;

#[cfg(test)]
mod invariants;
#[cfg(test)]
#[path = "model_test.rs"]
mod tests;

use std::ops::ControlFlow;
use std::sync::Arc;

use types::{KeyRange, LeaseId, Revision};

use branch::{Bounds, Branch, Child, Others, Siblings};
pub(crate) use compact::Removed;
pub(crate) use entry::Entry;
pub(crate) use key::{Key, common_len};
pub(crate) use load::RecordBuffer;
pub use load::{IndexBatch, IndexBuilder};
use node::{Change, Effect, Node};
use summary::Summary;

/// The overhead of an [`Arc`] allocation in bytes.
const ARC_BYTES: usize = 16;

/// The order in which keys are visited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Direction {
    Ascending,
    Descending,
}

/// The key index. Cloning takes an O(1) snapshot.
#[derive(Clone)]
pub(crate) struct Index {
    root: Child,
    /// The wrapping sum of [`Entry::digest`] over each key's newest entry.
    digest: u64,
}

impl Default for Index {
    fn default() -> Self {
        let node = Arc::new(Node::Leaf(leaf::Leaf::default()));
        Self { root: Child { node, summary: Summary::EMPTY }, digest: 0 }
    }
}

impl Index {
    /// The number of live keys.
    pub(crate) const fn live(&self) -> i64 {
        self.root.summary.live
    }

    /// The digest of the live keys and their revisions.
    pub(crate) const fn digest(&self) -> u64 {
        self.digest
    }

    /// An estimate of the total length of the live keys, at a bounded cost.
    pub(crate) fn live_key_bytes(&self) -> u64 {
        const SAMPLED_LEAVES: usize = 32;
        self.root.live_key_bytes(SAMPLED_LEAVES)
    }

    /// The newest entry of a key with `main <= at`.
    pub(crate) fn newest(&self, key: &[u8], at: i64) -> Option<Entry> {
        let (_, row) = walk::find(&self.root.node, key)?;
        row.newest_at(at)
    }

    /// The visible entry of a key at a revision, or `None` if the key did not exist.
    pub(crate) fn get(&self, key: &[u8], at: i64) -> Option<Entry> {
        self.newest(key, at).filter(Entry::is_live)
    }

    /// The number of keys in a range that were live at a revision.
    pub(crate) fn count(&self, range: &KeyRange, at: i64) -> i64 {
        let mut leaves_left = i64::MAX;
        self.count_within(range, at, &mut leaves_left).expect("no index has that many leaves")
    }

    /// Whether [`count`](Self::count) would visit more than `leaves_max` leaves. Decodes none of
    /// them, so it costs a small part of the count.
    pub(crate) fn count_exceeds(&self, range: &KeyRange, at: i64, leaves_max: i64) -> bool {
        let Some(bounds) = bounds(range) else { return false };
        let mut leaves = 0;
        let counted = walk::count(&self.root, bounds, at, &mut |_, _| {
            leaves += 1;
            (leaves <= leaves_max).then_some(0)
        });
        counted.is_none()
    }

    /// Like [`count`](Self::count), but returns `None` if it would visit more than `leaves_left`.
    pub(crate) fn count_within(
        &self,
        range: &KeyRange,
        at: i64,
        leaves_left: &mut i64,
    ) -> Option<i64> {
        let Some(bounds) = bounds(range) else {
            let is_live = self.get(range.start(), at).is_some();
            return Some(i64::from(is_live));
        };
        walk::count(&self.root, bounds, at, &mut |leaf, bounds| {
            *leaves_left -= 1;
            if *leaves_left < 0 {
                return None;
            }
            Some(leaf.live_at(leaf.slots(bounds.start, bounds.end), at))
        })
    }

    /// Calls `visitor` with each key of a range that was live at a revision, in order.
    pub(crate) fn visit<'a>(
        &'a self,
        range: &KeyRange,
        at: i64,
        direction: Direction,
        visitor: &mut dyn FnMut(Key<'a>, Entry) -> ControlFlow<()>,
    ) {
        if let Some(bounds) = bounds(range) {
            let _ = walk::visit(&self.root, bounds, at, direction, visitor);
        } else if let Some((key, row)) = walk::find(&self.root.node, range.start())
            && let Some(entry) = row.newest_at(at).filter(Entry::is_live)
        {
            let _ = visitor(key, entry);
        }
    }

    /// The first keys at or after `start` that have entries, deleted ones included. Stops once they
    /// have `bytes_max` bytes together, or after the first key that lacks `prefix`.
    pub(crate) fn stored_keys(
        &self,
        start: &[u8],
        prefix: &[u8],
        bytes_max: usize,
    ) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        let mut bytes = 0;
        let bounds = Bounds { start: Some(start), end: None };
        let _ = walk::visit_stored(&self.root, bounds, &mut |leaf, slot| {
            let key = leaf.key(slot);
            bytes += key.len();
            let key = key.to_vec();
            let has_more = bytes < bytes_max && key.starts_with(prefix);
            keys.push(key);
            if has_more { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        keys
    }

    /// The revisions of a range's entries with `main >= from`, tombstones included, in any order.
    /// Each visited entry takes one of `steps_left`. Returns `None` if they run out.
    pub(crate) fn revisions_since(
        &self,
        range: &KeyRange,
        from: i64,
        steps_left: &mut usize,
    ) -> Option<Vec<Revision>> {
        let mut revisions = Vec::new();
        let mut add_row = |row: leaf::Row<'_>| {
            let mut add = |entry: Entry| {
                *steps_left = steps_left.saturating_sub(1);
                if *steps_left == 0 || entry.revision.main < from {
                    return ControlFlow::Break(());
                }
                revisions.push(entry.revision);
                ControlFlow::Continue(())
            };
            if add(row.head).is_continue()
                && let Some(history) = row.history
            {
                let _ = history.try_for_each(&mut add);
            }
            if *steps_left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };

        // Unlike a read of all keys, a watch of all keys includes the empty key.
        let bounds = if *range == KeyRange::All { Some(Bounds::NONE) } else { bounds(range) };
        if let Some(bounds) = bounds {
            let _ = walk::visit_stored(&self.root, bounds, &mut |leaf, at| add_row(leaf.row(at)));
        } else if let Some((_, row)) = walk::find(&self.root.node, range.start()) {
            let _ = add_row(row);
        }
        (*steps_left > 0).then_some(revisions)
    }

    /// Calls `visitor` with each key that has entries, in order, and its entries, oldest first.
    pub(crate) fn visit_entries<B>(&self, visitor: walk::VisitEntries<'_, B>) -> ControlFlow<B> {
        walk::visit_entries(&self.root.node, &mut Default::default(), visitor)
    }

    /// Whether any key was live at a revision.
    pub(crate) fn has_live(&self, at: i64) -> bool {
        let mut count_leaf =
            |leaf: &leaf::Leaf, _: Bounds<'_>| Some(leaf.live_at(0..leaf.len(), at));
        walk::count(&self.root, Bounds::NONE, at, &mut count_leaf) > Some(0)
    }

    /// Whether any entry, including tombstones, has `main <= at`.
    pub(crate) fn has_any(&self, at: i64) -> bool {
        walk::has_any(&self.root, at)
    }

    /// Records a put and returns the key's new entry.
    ///
    /// # Panics
    /// If the revision is not above the key's latest revision.
    pub(crate) fn put(&mut self, key: &[u8], revision: Revision, lease: LeaseId) -> Entry {
        let entry = Entry { may_have_lease: lease.is_some(), ..Entry::created(revision) };
        let change = Change { key, entry };
        self.apply(&[change]).expect("a change has an outcome")
    }

    /// Deletes keys, given in ascending order: the first at `first`, each further one at the next
    /// sub-revision.
    ///
    /// # Panics
    /// If a key is not live, or its revision is not above the key's latest revision.
    pub(crate) fn delete<K: AsRef<[u8]>>(&mut self, keys: &[K], first: Revision) {
        let revisions = (first.sub..).map(|sub| Revision::new(first.main, sub));
        let changes = keys.iter().zip(revisions);
        let changes = changes
            .map(|(key, revision)| Change { key: key.as_ref(), entry: Entry::tombstone(revision) });
        let changes: Vec<Change<'_>> = changes.collect();

        let before = self.live();
        self.apply(&changes);
        assert!(before - self.live() == keys.len() as i64, "deleted a key that does not exist");
    }

    /// Applies changes sorted by key and then by revision. Returns the new entry of the last key.
    fn apply(&mut self, changes: &[Change<'_>]) -> Option<Entry> {
        let mut effect = Effect::NONE;
        let others = node::apply(&mut self.root.node, changes, &mut effect);
        if others.is_empty() {
            self.root.summary = self.root.summary.and(effect.summary);
        } else {
            // The root was split, so its old summary also covers keys that have moved.
            self.root.summary = self.root.node.summary();
            self.grow(others);
        }
        self.digest = self.digest.wrapping_add(effect.digest);
        effect.last
    }

    /// Adds levels above the root until a single node covers the old root and `others`.
    fn grow(&mut self, mut others: Others<Child>) {
        while !others.is_empty() {
            let nodes = node::split(Siblings { first: self.root.clone(), others });
            let (first, above) = nodes.map_others(|branch| Child::of(Node::Branch(branch)));
            self.root = Child::of(Node::Branch(first));
            others = above;
        }
    }

    /// Compacts at a revision: for each key, removes all entries older than the newest with `main
    /// <= at`, and that one too if it is a tombstone with `main < at`. Rewrites at most
    /// `leaves_max` leaves; further calls remove the rest.
    pub(crate) fn compact(&mut self, at: i64, mut leaves_max: usize) -> Removed {
        let mut removed = Removed::default();
        compact::compact(&mut self.root, at, &mut leaves_max, &mut removed);

        // Remove the levels that the compaction has left with fewer than two children.
        loop {
            let Node::Branch(Branch { children, .. }) = &*self.root.node else { return removed };
            match &children[..] {
                [] => *self = Self::default(),
                [only] => self.root = only.clone(),
                _ => return removed,
            }
        }
    }

    /// Whether a compaction at `at` has nothing left to remove.
    pub(crate) const fn is_compacted(&self, at: i64) -> bool {
        self.root.summary.compactable_at > at
    }

    /// The heap memory used by the index, in bytes. Visits every node.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.root.node.heap_bytes()
    }
}

/// The bounds of a range, or `None` for a single key.
fn bounds(range: &KeyRange) -> Option<Bounds<'_>> {
    let bounds = match range {
        KeyRange::Key(_) => return None,
        // In Go etcd "all keys" starts at "\0", which excludes the empty key. Only the record
        // written by `etcdutl snapshot restore --bump-revision` has that key.
        KeyRange::All => Bounds { start: Some(b"\0"), end: None },
        KeyRange::Range(start, end) if end <= start => {
            Bounds { start: Some(start), end: Some(start) }
        }
        KeyRange::Range(..) | KeyRange::From(_) => {
            Bounds { start: Some(range.start()), end: range.end() }
        }
    };
    Some(bounds)
}
