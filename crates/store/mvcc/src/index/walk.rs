//! Reads of the tree: key lookup, counts, and traversal in either direction.

use std::ops::ControlFlow;

use super::branch::{Bounds, Child};
use super::entry::Entry;
use super::leaf::{Leaf, Row};
use super::node::Node;
use super::{Direction, Key};

/// Looks up a key's row.
pub(super) fn find<'a>(mut node: &'a Node, key: &[u8]) -> Option<(Key<'a>, Row<'a>)> {
    loop {
        match node {
            Node::Branch(branch) => node = &branch.children[branch.child_of(key)].node,
            Node::Leaf(leaf) => {
                let slot = leaf.search(key).ok()?;
                return Some((leaf.key(slot), leaf.row(slot)));
            }
        }
    }
}

/// The number of keys that were live at a revision. Visits only the nodes at the bounds and those
/// with later creations or deletions. Stops with `None` once `count_leaf` returns that.
pub(super) fn count(
    child: &Child,
    bounds: Bounds<'_>,
    at: i64,
    count_leaf: &mut impl FnMut(&Leaf, Bounds<'_>) -> Option<i64>,
) -> Option<i64> {
    if child.summary.has_no_keys_at(at) {
        return Some(0);
    }
    if bounds.are_none() && child.summary.has_same_keys_at(at) {
        return Some(child.summary.live);
    }
    match &*child.node {
        Node::Branch(branch) => {
            let children = branch.overlapping(bounds);
            children.map(|(child, bounds)| count(child, bounds, at, count_leaf)).sum()
        }
        Node::Leaf(leaf) => count_leaf(leaf, bounds),
    }
}

/// The callback of a traversal, called for each key.
pub(super) type Visit<'a, 'v> = &'v mut dyn FnMut(Key<'a>, Entry) -> ControlFlow<()>;

/// Calls `visitor` with each key that was live at a revision, in order.
pub(super) fn visit<'a>(
    child: &'a Child,
    bounds: Bounds<'_>,
    at: i64,
    direction: Direction,
    visitor: Visit<'a, '_>,
) -> ControlFlow<()> {
    if child.summary.has_no_keys_at(at) {
        return ControlFlow::Continue(());
    }

    match &*child.node {
        Node::Branch(branch) => {
            let mut children = branch.overlapping(bounds);
            let mut each = |(child, bounds)| visit(child, bounds, at, direction, visitor);
            match direction {
                Direction::Ascending => children.try_for_each(&mut each),
                Direction::Descending => children.rev().try_for_each(&mut each),
            }
        }
        Node::Leaf(leaf) => {
            let mut slots = leaf.slots(bounds.start, bounds.end);
            let mut each = |slot| match leaf.row(slot).newest_at(at) {
                Some(entry) if entry.is_live() => visitor(leaf.key(slot), entry),
                _ => ControlFlow::Continue(()),
            };
            match direction {
                Direction::Ascending => slots.try_for_each(&mut each),
                Direction::Descending => slots.rev().try_for_each(&mut each),
            }
        }
    }
}

/// Calls `visitor` with the leaf and slot of each key, live or not, in ascending order.
pub(super) fn visit_stored(
    child: &Child,
    bounds: Bounds<'_>,
    visitor: &mut dyn FnMut(&Leaf, usize) -> ControlFlow<()>,
) -> ControlFlow<()> {
    match &*child.node {
        Node::Branch(branch) => branch
            .overlapping(bounds)
            .try_for_each(|(child, bounds)| visit_stored(child, bounds, visitor)),
        Node::Leaf(leaf) => {
            leaf.slots(bounds.start, bounds.end).try_for_each(|slot| visitor(leaf, slot))
        }
    }
}

/// The callback of [`visit_entries`].
pub(super) type VisitEntries<'v, B> = &'v mut dyn FnMut(&[u8], &[Entry]) -> ControlFlow<B>;

/// Calls `visitor` with each key and its entries, oldest first. `buffers` are reused from key to
/// key: the first for the key's bytes, the second for its entries.
pub(super) fn visit_entries<B>(
    node: &Node,
    buffers: &mut (Vec<u8>, Vec<Entry>),
    visitor: VisitEntries<'_, B>,
) -> ControlFlow<B> {
    match node {
        Node::Branch(branch) => branch
            .children
            .iter()
            .try_for_each(|child| visit_entries(&child.node, buffers, visitor)),
        Node::Leaf(leaf) => (0..leaf.len()).try_for_each(|slot| {
            let (bytes, entries) = &mut *buffers;
            let key = leaf.key(slot);
            let row = leaf.row(slot);
            bytes.clear();
            key.write_range(0..key.len(), bytes);

            entries.clear();
            if let Some(history) = row.history {
                entries.extend(history.entries().into_iter().rev().map(|(entry, _)| entry));
            }
            entries.push(row.head);

            visitor(bytes, entries)
        }),
    }
}

/// Whether any entry, including tombstones, has `main <= at`.
pub(super) fn has_any(child: &Child, at: i64) -> bool {
    if child.summary.first_created > at {
        return false;
    }
    match &*child.node {
        Node::Branch(branch) => branch.children.iter().any(|child| has_any(child, at)),
        Node::Leaf(leaf) => (0..leaf.len()).any(|slot| leaf.row(slot).newest_at(at).is_some()),
    }
}
