//! Index compaction. Only subtrees with entries to remove are visited, and a call may stop early.
//!
//! The next call finds the remaining work from the summaries: a finished subtree has nothing left
//! to remove.
//!
//! Small nodes are joined with their neighbours, so that the tree shrinks again.

use std::sync::Arc;

use types::Revision;

use super::branch::{Branch, CHILDREN_MAX, Child, Separators, Siblings};
use super::history::History;
use super::leaf::{BYTES_MAX, KEYS_MAX, Leaf, Row};
use super::leaf_builder::{self, Item};
use super::node::{Node, replace};

/// The entries that a compaction has removed. They are listed only later, on another thread,
/// because one key may have millions.
#[derive(Default)]
pub(crate) struct Removed {
    /// The histories that lost entries, as they were before.
    histories: Vec<Arc<History>>,
    /// The last entries of the keys that left the index.
    tombstones: Vec<Revision>,
}

impl Removed {
    pub(crate) fn append(&mut self, mut other: Self) {
        self.histories.append(&mut other.histories);
        self.tombstones.append(&mut other.tombstones);
    }

    /// The revisions of the entries, ascending. `at` is the revision of the compaction.
    pub(crate) fn into_revisions(self, at: i64) -> Vec<Revision> {
        let mut revisions = self.tombstones;
        for history in self.histories {
            history.compacted_revisions(at, &mut revisions);
        }
        revisions.sort_unstable();
        revisions
    }
}

/// Compacts up to `leaves_max` leaves at revision `at`. Returns whether anything was removed.
pub(super) fn compact(
    child: &mut Child,
    at: i64,
    leaves_max: &mut usize,
    removed: &mut Removed,
) -> bool {
    if child.summary.compactable_at > at || *leaves_max == 0 {
        return false;
    }

    if let Node::Leaf(leaf) = &*child.node {
        *leaves_max -= 1;
        let leaf = surviving(leaf, at, removed);
        child.summary = leaf.summary();
        replace(&mut child.node, Node::Leaf(leaf));
        return true;
    }

    let Node::Branch(branch) = Arc::make_mut(&mut child.node) else {
        unreachable!("a node is leaf or branch")
    };
    let children = branch.children.iter_mut();
    let changed: Vec<bool> =
        children.map(|child| compact(child, at, leaves_max, removed)).collect();
    join(branch, &changed);
    child.summary = branch.summary();
    true
}

/// The part of a leaf that survives a compaction.
fn surviving(leaf: &Leaf, at: i64, removed: &mut Removed) -> Leaf {
    let mut items = Vec::new();
    let mut histories = Vec::new();
    // The first of the unchanged rows that are not in `items` yet.
    let mut unchanged = 0;
    for slot in 0..leaf.len() {
        let Row { head, history } = leaf.row(slot);
        let compactable_at = match history {
            Some(history) => history.compactable_at(),
            None => head.compactable_at(None),
        };
        if compactable_at > at {
            histories.extend(history.cloned());
            continue;
        }

        items.push(Item::Rows(leaf, unchanged..slot));
        unchanged = slot + 1;
        removed.histories.extend(history.cloned());

        // The key was written after `at`, so a read at `at` may need a part of its history.
        if head.revision.main > at {
            let history = history.and_then(|history| history.compact(at)).map(Arc::new);
            items.push(Item::Row { key: leaf.key(slot), head, has_history: history.is_some() });
            histories.extend(history);
            continue;
        }

        // No read needs the history. A watch from `at` still gets a deletion at that revision.
        let is_kept = head.is_live() || head.revision.main == at;
        env::planted!("compaction-takes-tombstone", is_kept = head.is_live());
        if is_kept {
            items.push(Item::Row { key: leaf.key(slot), head, has_history: false });
        } else {
            removed.tombstones.push(head.revision);
        }
    }

    items.push(Item::Rows(leaf, unchanged..leaf.len()));
    leaf_builder::build_smaller(items, histories)
}

/// A child that stays in its branch after a compaction.
struct Remaining {
    child: Child,
    /// The position before the compaction, which selects the child's separator.
    old_position: usize,
    has_changed: bool,
}

/// Removes empty children, and joins small neighbours if one of them has changed.
fn join(branch: &mut Branch, changed: &[bool]) {
    let old = std::mem::take(&mut branch.children);
    let count = old.len();
    let mut children: Vec<Remaining> = Vec::with_capacity(count);
    for ((at, child), &has_changed) in old.into_iter().enumerate().zip(changed) {
        if child.summary.is_empty() {
            continue;
        }
        if let Some(left) = children.last_mut()
            && (has_changed || left.has_changed)
            && let Some(joined) = joined(&left.child, &child, || branch.separators.get(at - 1))
        {
            left.child = joined;
            left.has_changed = true;
            continue;
        }
        children.push(Remaining { child, old_position: at, has_changed });
    }

    if children.len() < count {
        let kept = children.iter().skip(1).map(|kept| branch.separators.get(kept.old_position - 1));
        branch.separators = Arc::new(Separators::of(kept));
    }
    branch.children = children.into_iter().map(|kept| kept.child).collect();
}

/// Joins two neighbours, if the result is at most half full.
fn joined<'s>(left: &Child, right: &Child, separator: impl FnOnce() -> &'s [u8]) -> Option<Child> {
    let summary = left.summary.and(right.summary);
    let node = match (&*left.node, &*right.node) {
        (Node::Leaf(left), Node::Leaf(right)) => {
            let keys = left.len() + right.len();
            let bytes = left.block.len() + right.block.len();
            if keys > KEYS_MAX / 2 || bytes > BYTES_MAX / 2 {
                return None;
            }

            let rows = |leaf| Item::Rows(leaf, 0..leaf.len());
            let histories = [&left.histories[..], &right.histories].concat();
            let Siblings { first, others } =
                leaf_builder::build(vec![rows(left), rows(right)], histories);
            if !others.is_empty() {
                return None;
            }
            Node::Leaf(first)
        }
        (Node::Branch(left), Node::Branch(right)) => {
            if left.children.len() + right.children.len() > CHILDREN_MAX / 2 {
                return None;
            }

            let between = [separator()].into_iter();
            let separators = left.separators.iter().chain(between).chain(right.separators.iter());
            let separators = Arc::new(Separators::of(separators));
            let children = left.children.iter().chain(&right.children).cloned().collect();
            Node::Branch(Branch { separators, children })
        }
        _ => unreachable!("all leaves are at the same depth"),
    };
    Some(Child { node: Arc::new(node), summary })
}

#[cfg(test)]
#[path = "compact_test.rs"]
mod tests;
