//! Inner nodes of the index: children, their summaries, and the separator keys between them.

use std::sync::Arc;

use super::node::Node;
use super::summary::Summary;

/// The maximum number of children of a branch.
pub(super) const CHILDREN_MAX: usize = 32;

/// A pointer to a node, with the summary of its subtree.
#[derive(Clone)]
pub(super) struct Child {
    pub(super) node: Arc<Node>,
    pub(super) summary: Summary,
}

/// Adjacent nodes. Each but the first has a separator, which is above all keys to its left and at
/// or below all keys to its right.
pub(super) struct Siblings<T> {
    pub(super) first: T,
    pub(super) others: Others<T>,
}

/// The siblings after the first, each with its separator.
pub(super) type Others<T> = Vec<(Box<[u8]>, T)>;

impl<T> Siblings<T> {
    /// Returns the first node unchanged and the others mapped with `to`.
    pub(super) fn map_others<U>(self, to: impl Fn(T) -> U) -> (T, Others<U>) {
        let others = self.others.into_iter().map(|(separator, node)| (separator, to(node)));
        (self.first, others.collect())
    }
}

/// An inner node.
///
/// Invariants: there is one separator fewer than there are children; the keys under child `i` are
/// at or above separator `i - 1` and below separator `i`.
#[derive(Clone)]
pub(super) struct Branch {
    /// Shared with older copies, since separators change only when nodes are split or joined.
    pub(super) separators: Arc<Separators>,
    pub(super) children: Vec<Child>,
}

impl Branch {
    /// Builds a branch with these children.
    pub(super) fn of(nodes: Siblings<Child>) -> Self {
        let Siblings { first, others } = nodes;
        let separators = Separators::of(others.iter().map(|(separator, _)| &**separator));
        let others = others.into_iter().map(|(_, child)| child);
        let children = [first].into_iter().chain(others).collect();
        Self { separators: Arc::new(separators), children }
    }

    /// The position of the child whose subtree would contain `key`.
    pub(super) fn child_of(&self, key: &[u8]) -> usize {
        self.separators.at_or_below(key)
    }

    pub(super) fn summary(&self) -> Summary {
        self.children.iter().fold(Summary::EMPTY, |summary, child| summary.and(child.summary))
    }

    /// The children that overlap a key range, each with the bounds that still apply within it. Only
    /// the first and the last child have bounds.
    pub(super) fn overlapping<'b>(
        &self,
        bounds: Bounds<'b>,
    ) -> impl DoubleEndedIterator<Item = (&Child, Bounds<'b>)> {
        let first = bounds.start.map_or(0, |start| self.child_of(start));
        let last = bounds.end.map_or(self.children.len() - 1, |end| self.child_of(end));
        let range = first..(last + 1).max(first);
        self.children[range].iter().enumerate().map(move |(at, child)| {
            let start = if at == 0 { bounds.start } else { None };
            let end = if first + at == last { bounds.end } else { None };
            (child, Bounds { start, end })
        })
    }
}

/// The key range `[start, end)`. `None` is unbounded.
#[derive(Clone, Copy)]
pub(super) struct Bounds<'a> {
    pub(super) start: Option<&'a [u8]>,
    pub(super) end: Option<&'a [u8]>,
}

impl Bounds<'_> {
    /// All keys.
    pub(super) const NONE: Self = Self { start: None, end: None };

    pub(super) const fn are_none(&self) -> bool {
        self.start.is_none() && self.end.is_none()
    }
}

/// A branch's separator keys, stored in one allocation.
pub(super) struct Separators {
    keys: Box<[u8]>,
    /// Where each key ends in `keys`.
    ends: Box<[u32]>,
}

impl Separators {
    pub(super) fn of<'k>(separators: impl Iterator<Item = &'k [u8]>) -> Self {
        let mut keys = Vec::new();
        let mut ends = Vec::new();
        for separator in separators {
            keys.extend_from_slice(separator);
            ends.push(u32::try_from(keys.len()).expect("keys are below 4 GiB together"));
        }
        Self { keys: keys.into(), ends: ends.into() }
    }

    pub(super) fn get(&self, at: usize) -> &[u8] {
        let start = if at == 0 { 0 } else { self.ends[at - 1] as usize };
        &self.keys[start..self.ends[at] as usize]
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.ends.len()).map(|at| self.get(at))
    }

    /// How many separators are at or below a key.
    fn at_or_below(&self, key: &[u8]) -> usize {
        let mut low = 0;
        let mut high = self.ends.len();
        while low < high {
            let middle = low.midpoint(high);
            if self.get(middle) <= key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    pub(super) fn heap_bytes(&self) -> usize {
        super::ARC_BYTES + size_of::<Self>() + self.keys.len() + size_of_val(&*self.ends)
    }
}
