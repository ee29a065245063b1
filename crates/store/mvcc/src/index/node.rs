//! The nodes of the tree, and how changes are applied to them.
//!
//! Invariants: all leaves are at the same depth; only the root may have no keys.

use std::sync::Arc;

use super::branch::{Branch, CHILDREN_MAX, Child, Others, Siblings};
use super::entry::{Entry, Kind};
use super::history::History;
use super::leaf::{Leaf, Row};
use super::leaf_builder::{self, Item};
use super::summary::Summary;
use super::{ARC_BYTES, Key};

/// A node of the B-tree.
#[derive(Clone)]
pub(super) enum Node {
    Leaf(Leaf),
    Branch(Branch),
}

/// A put or a delete of a key.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    pub(super) key: &'a [u8],
    /// The entry to store if the key is new. A put of an existing key derives its create
    /// revision and version from the key's previous entry.
    pub(super) entry: Entry,
}

/// The effect of changes on the keys of a subtree.
pub(super) struct Effect {
    /// To be merged into the node's summary. `live` is the change in the number of live keys; the
    /// other fields summarize the keys written.
    pub(super) summary: Summary,
    /// The new entry of the last key written.
    pub(super) last: Option<Entry>,
    /// To be added to the digest of the live keys.
    pub(super) digest: u64,
}

impl Effect {
    pub(super) const NONE: Self = Self { summary: Summary::EMPTY, last: None, digest: 0 };

    fn add(&mut self, other: &Self) {
        self.summary = self.summary.and(other.summary);
        self.last = other.last.or(self.last);
        self.digest = self.digest.wrapping_add(other.digest);
    }
}

impl Node {
    pub(super) fn summary(&self) -> Summary {
        match self {
            Self::Leaf(leaf) => leaf.summary(),
            Self::Branch(branch) => branch.summary(),
        }
    }

    /// The heap memory used by the subtree, in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        let below: usize = match self {
            Self::Leaf(leaf) => leaf.heap_bytes(),
            Self::Branch(branch) => {
                let children = branch.children.iter().map(|child| child.node.heap_bytes());
                let list = branch.children.capacity() * size_of::<Child>();
                branch.separators.heap_bytes() + list + children.sum::<usize>()
            }
        };
        ARC_BYTES + size_of::<Self>() + below
    }
}

impl Child {
    /// Estimates the total length of the live keys below, from about `samples` leaves.
    pub(super) fn live_key_bytes(&self, samples: usize) -> u64 {
        let (bytes, keys) = match &*self.node {
            Node::Leaf(leaf) => {
                let bytes = (0..leaf.len()).map(|slot| leaf.key(slot).len() as u64).sum();
                (bytes, leaf.len() as u64)
            }
            Node::Branch(Branch { children, .. }) => {
                let live = children.iter().filter(|child| child.summary.live > 0);
                let count = live.clone().count().max(1);
                let mut bytes = 0;
                let mut keys = 0;
                for child in live.step_by(count.div_ceil(samples)) {
                    bytes += child.live_key_bytes(samples.div_ceil(count));
                    keys += child.summary.live as u64;
                }
                (bytes, keys)
            }
        };

        // The sample's mean key length, times the number of live keys.
        bytes.div_ceil(keys.max(1)) * self.summary.live as u64
    }

    pub(super) fn of(node: Node) -> Self {
        let summary = node.summary();
        Self { node: Arc::new(node), summary }
    }
}

/// Replaces a node, reusing its allocation if it is not shared.
pub(super) fn replace(node: &mut Arc<Node>, new: Node) {
    match Arc::get_mut(node) {
        Some(old) => *old = new,
        None => *node = Arc::new(new),
    }
}

/// Applies changes sorted by key and then by revision. A node that grows too large is split: it
/// keeps the leftmost part, and the new siblings are returned.
pub(super) fn apply(
    node: &mut Arc<Node>,
    changes: &[Change<'_>],
    effect: &mut Effect,
) -> Others<Child> {
    if let Some((leaf, mut histories)) = take_histories(node) {
        let items = merge(leaf, &mut histories, changes, effect);
        let nodes = leaf_builder::build(items, histories);
        let (first, others) = nodes.map_others(|leaf| Child::of(Node::Leaf(leaf)));
        replace(node, Node::Leaf(first));
        return others;
    }

    let Node::Branch(branch) = Arc::make_mut(node) else {
        unreachable!("a node is leaf or branch")
    };
    let new = apply_below(branch, changes, effect);
    if new.is_empty() {
        return Vec::new();
    }

    let nodes = split(with_new(branch, new));
    let (first, others) = nodes.map_others(|branch| Child::of(Node::Branch(branch)));
    *branch = first;
    others
}

/// Returns a leaf that is about to be replaced, and its histories. They are cloned only if a
/// snapshot shares the leaf. `None` for a branch.
fn take_histories(node: &mut Arc<Node>) -> Option<(&Leaf, Vec<Arc<History>>)> {
    if matches!(**node, Node::Branch(_)) {
        return None;
    }
    let moved = match Arc::get_mut(node) {
        Some(Node::Leaf(leaf)) => Some(std::mem::take(&mut leaf.histories)),
        _ => None,
    };
    let Node::Leaf(leaf) = &**node else { unreachable!("a node is leaf or branch") };
    Some((leaf, moved.unwrap_or_else(|| leaf.histories.clone())))
}

/// Applies changes to a branch's children. Returns the new children, with the position of the child
/// that they were split from.
fn apply_below(
    branch: &mut Branch,
    mut changes: &[Change<'_>],
    effect: &mut Effect,
) -> Vec<(usize, Others<Child>)> {
    let mut new = Vec::new();
    while let Some(change) = changes.first() {
        let at = branch.child_of(change.key);
        let count = if changes.len() == 1 || at + 1 == branch.children.len() {
            changes.len()
        } else {
            let end = branch.separators.get(at);
            changes.partition_point(|change| change.key < end)
        };
        let (below, rest) = changes.split_at(count);
        changes = rest;

        let child = &mut branch.children[at];
        let mut done = Effect::NONE;
        let others = apply(&mut child.node, below, &mut done);
        if others.is_empty() {
            child.summary = child.summary.and(done.summary);
        } else {
            // The child was split, so its old summary also covers keys that have moved.
            child.summary = child.node.summary();
            new.push((at, others));
        }
        effect.add(&done);
    }
    new
}

/// The children of a branch, with the new ones inserted.
fn with_new(branch: &mut Branch, new: Vec<(usize, Others<Child>)>) -> Siblings<Child> {
    let separators = Arc::clone(&branch.separators);
    let mut old = std::mem::take(&mut branch.children).into_iter().enumerate();
    let mut new = new.into_iter().peekable();
    let (_, first) = old.next().expect("a branch has children");
    let mut others = Vec::new();
    let mut append_new_after = |at: usize, others: &mut Others<Child>| {
        if let Some((_, new)) = new.next_if(|(after, _)| *after == at) {
            others.extend(new);
        }
    };

    append_new_after(0, &mut others);
    for (at, child) in old {
        others.push((separators.get(at - 1).into(), child));
        append_new_after(at, &mut others);
    }
    Siblings { first, others }
}

/// Builds one branch from the children, or several of about equal size if they do not fit into one.
pub(super) fn split(nodes: Siblings<Child>) -> Siblings<Branch> {
    let Siblings { first, mut others } = nodes;
    let children = others.len() + 1;
    let each = children.div_ceil(children.div_ceil(CHILDREN_MAX));
    let mut rest = others.split_off(each - 1);
    let first = Branch::of(Siblings { first, others });

    let mut siblings = Vec::new();
    while !rest.is_empty() {
        let further = rest.split_off(each.min(rest.len()));
        let mut piece = rest.into_iter();
        let (separator, first) = piece.next().expect("the rest is not empty");
        siblings.push((separator, Branch::of(Siblings { first, others: piece.collect() })));
        rest = further;
    }
    Siblings { first, others: siblings }
}

/// Merges changes into a leaf's rows, and into the `histories` that were taken from it.
fn merge<'a>(
    leaf: &'a Leaf,
    histories: &mut Vec<Arc<History>>,
    changes: &[Change<'a>],
    effect: &mut Effect,
) -> Vec<Item<'a>> {
    let mut items = Vec::with_capacity(2 * changes.len() + 1);
    let mut slot = 0;
    let mut added_histories = 0;
    for of_key in changes.chunk_by(|a, b| a.key == b.key) {
        let key = of_key[0].key;
        let position = if slot < leaf.len() { leaf.search(key) } else { Err(slot) };
        let (old, place, next) = match position {
            Ok(found) => (Some(leaf.head(found)), found, found + 1),
            Err(place) => (None, place, place),
        };
        // The rows between two changed keys are copied as one item.
        if slot < place {
            items.push(Item::Rows(leaf, slot..place));
        }
        slot = next;

        // Histories are in slot order, and earlier keys of this batch may have added some.
        let at = leaf.histories_before(place) + added_histories;
        let had_history = old.is_some_and(|(_, has_history)| has_history);
        let old = old.map(|(head, _)| Row { head, history: had_history.then(|| &histories[at]) });
        let (head, history) = change(old, of_key, effect);
        let has_history = history.is_some();
        items.push(Item::Row { key: Key { prefix: b"", suffix: key }, head, has_history });

        match history {
            Some(history) if had_history => histories[at] = history,
            Some(history) => {
                histories.insert(at, history);
                added_histories += 1;
            }
            None => {}
        }
    }
    items.push(Item::Rows(leaf, slot..leaf.len()));
    items
}

/// Applies the changes of one key. Returns its new current entry and its history.
fn change(
    old: Option<Row<'_>>,
    changes: &[Change<'_>],
    effect: &mut Effect,
) -> (Entry, Option<Arc<History>>) {
    let live_before = old.as_ref().is_some_and(|row| row.head.is_live());
    let key = changes[0].key;
    let digest_before = old.as_ref().map_or(0, |row| row.head.digest(key));

    let mut changes = changes.iter().map(|change| change.entry);
    let (mut head, mut history) = match old {
        Some(Row { head, history }) => (head, history.cloned()),
        None => (changes.next().expect("a key has changes"), None),
    };
    for change in changes {
        assert!(head.revision < change.revision, "{change:?} follows {head:?}");
        let next = match change.kind {
            Kind::Put => head.rewritten(&change),
            Kind::Tombstone => change,
        };
        if !head.is_live() && !next.is_live() {
            // Consecutive tombstones occur only in a corrupt database. Go etcd skips them too.
            continue;
        }

        let by = next.revision.main;
        let longer = match &history {
            Some(history) => history.push(&head, by),
            None => History::begin(&head, by),
        };
        history = Some(Arc::new(longer));
        head = next;
    }

    // The effect holds differences, so subtract the key's earlier share.
    let mut summary = Summary::of(&head, history.as_deref());
    summary.live -= i64::from(live_before);
    let digest = head.digest(key).wrapping_sub(digest_before);
    effect.add(&Effect { summary, last: Some(head), digest });
    (head, history)
}
