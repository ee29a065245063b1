//! Rebalances the children of a branch before they are written.
//!
//! Empty nodes are dropped and small ones are merged with a sibling. A branch must not have a
//! single child, so such a branch is always merged. If it has no sibling, it replaces its parent
//! one level up, where it is grafted onto the edge of a sibling's subtree. This module handles
//! nodes and pages, not edits.
//!
//! Invariants of the output: a branch has at least two children; all leaves under a branch are at
//! the same depth.

use crate::error::{Error, Fault, Result};
use crate::node::{Link, Node};
use crate::options::Fill;
use crate::packing;
use crate::transaction::Transaction;

/// A rebuilt node.
pub(crate) struct Rebuilt {
    pub(crate) node: Node,
    /// Whether the node lost keys and so may be underfull.
    shrunk: bool,
    /// How many levels lower the node's subtree is than those of its siblings.
    lower_by: usize,
}

/// A child of a branch that is being rebuilt.
pub(crate) enum Slot {
    Kept(Link),
    New(Rebuilt),
}

/// The result of rebalancing the children of a branch.
pub(crate) enum Rebalanced {
    /// Links to the written child pages.
    Links(Vec<Link>),
    /// A branch with one child and no siblings, which replaces its parent.
    Lone(Rebuilt),
}

impl Rebuilt {
    pub(crate) const fn new(node: Node, shrunk: bool) -> Self {
        Self { node, shrunk, lower_by: 0 }
    }

    /// Whether the node is a branch with one child, or has replaced such a branch. It cannot be
    /// written beside its siblings.
    const fn is_lone(&self) -> bool {
        self.lower_by > 0 || (!self.node.is_leaf() && self.node.len() == 1)
    }
}

impl Transaction<'_> {
    /// Turns the children of one branch into pages: drops empty nodes, merges small ones and splits
    /// full ones.
    pub(crate) fn rebalance(&mut self, slots: Vec<Slot>, fill: Fill) -> Result<Rebalanced> {
        let mut merged: Vec<Slot> = Vec::with_capacity(slots.len());
        for slot in slots {
            if matches!(&slot, Slot::New(rebuilt) if rebuilt.node.len() == 0) {
                continue;
            }
            let Some(left) = merged.pop() else {
                merged.push(slot);
                continue;
            };
            let (left, unmerged) = self.merge(left, slot, fill)?;
            merged.push(left);
            merged.extend(unmerged);
        }

        // A lone node that found no sibling here must be merged one level up.
        if merged.len() == 1 {
            match merged.pop() {
                Some(Slot::New(lone)) if lone.is_lone() => {
                    return Ok(Rebalanced::Lone(Rebuilt { lower_by: lone.lower_by + 1, ..lone }));
                }
                only => merged.extend(only),
            }
        }

        let mut links = Vec::with_capacity(merged.len());
        for slot in merged {
            match slot {
                Slot::Kept(link) => links.push(link),
                Slot::New(rebuilt) => links.extend(self.write(&rebuilt.node, fill)?),
            }
        }
        Ok(Rebalanced::Links(links))
    }

    /// Merges two siblings if one of them cannot be written alone, or if that saves space.
    /// Otherwise returns both.
    fn merge(&mut self, left: Slot, right: Slot, fill: Fill) -> Result<(Slot, Option<Slot>)> {
        if left.lower_by() != right.lower_by() {
            return Ok((self.graft_slots(left, right, fill)?, None));
        }

        let merges = match (&left, &right) {
            _ if left.is_lone() || right.is_lone() => true,
            (Slot::New(_), Slot::New(_)) if self.repacks => true,
            _ if fill.packs_leaves() && (left.is_new_leaf() || right.is_new_leaf()) => {
                self.packs_better(&left, &right)?
            }
            _ => self.saves_a_page(&left, &right, fill)?,
        };
        if !merges {
            return Ok((left, Some(right)));
        }

        let lower_by = left.lower_by();
        let node = self.open(left)?;
        let more = self.open(right)?;
        let node = self.join(node, more)?;
        Ok((Slot::New(Rebuilt { node, shrunk: true, lower_by }), None))
    }

    /// Whether to pack two leaves as one. That costs nothing if both are rebuilt anyway. An
    /// unchanged leaf is only read, and perhaps rewritten, for a sibling that has become sparse.
    fn packs_better(&self, left: &Slot, right: &Slot) -> Result<bool> {
        let page_size = self.base.page_size();
        Ok(match (left, right) {
            (Slot::New(one), Slot::New(other)) => one.shrunk || other.shrunk,
            (Slot::New(new), kept) | (kept, Slot::New(new)) if new.shrunk => {
                let bytes = new.node.bytes();
                packing::is_sparse(bytes, page_size)
                    && packing::is_merge_useful(bytes, self.bytes(kept)?, page_size)
            }
            _ => false,
        })
    }

    /// Whether one sibling is underfull and both fit in a page, or both are rebuilt anyway, one
    /// lost keys, and the result leaves room for insertions.
    fn saves_a_page(&self, left: &Slot, right: &Slot, fill: Fill) -> Result<bool> {
        let page_size = self.base.page_size();
        let small = fill.merge_bytes(page_size);
        let bytes_max = match (left, right) {
            _ if left.is_shrunk_to(small) || right.is_shrunk_to(small) => page_size,
            (Slot::New(one), Slot::New(other)) if one.shrunk || other.shrunk => {
                fill.split_bytes(page_size).max(page_size / 4 * 3)
            }
            _ => return Ok(false),
        };
        Ok(self.bytes(left)? + self.bytes(right)? <= bytes_max)
    }

    /// Grafts the lower of two siblings into the subtree of the higher one.
    fn graft_slots(&mut self, left: Slot, right: Slot, fill: Fill) -> Result<Slot> {
        let left_by = left.lower_by();
        let right_by = right.lower_by();
        let left = self.open(left)?;
        let right = self.open(right)?;
        let node = if left_by < right_by {
            self.graft(left, right, right_by - left_by, Edge::Last, fill)?
        } else {
            self.graft(right, left, left_by - right_by, Edge::First, fill)?
        };
        Ok(Slot::New(Rebuilt { node, shrunk: true, lower_by: left_by.min(right_by) }))
    }

    /// Joins `low` with the node of the same height at one edge of the subtree of `high`.
    fn graft(
        &mut self,
        high: Node,
        low: Node,
        levels: usize,
        edge: Edge,
        fill: Fill,
    ) -> Result<Node> {
        let Node::Branch(mut links) = high else { return Err(self.uneven()) };
        let at = match edge {
            Edge::First => 0,
            Edge::Last => links.len() - 1,
        };
        let child = self.reopen(links[at].child)?;
        let joined = match (levels, edge) {
            (1, Edge::First) => self.join(low, child)?,
            (1, Edge::Last) => self.join(child, low)?,
            _ => self.graft(child, low, levels - 1, edge, fill)?,
        };

        // The joined node may split into several pages.
        let written = self.write(&joined, fill)?;
        links.splice(at..=at, written);
        Ok(Node::Branch(links))
    }

    /// Concatenates two adjacent nodes.
    fn join(&self, mut left: Node, right: Node) -> Result<Node> {
        if left.is_leaf() != right.is_leaf() {
            return Err(self.uneven());
        }
        if left.last_key() >= right.first_key() {
            let found = "a last key that is not below the next page's first";
            let fault = Fault::new(0, "keys in strict order from page to page", found);
            return Err(self.base.file().corrupted(self.base.meta().root, fault));
        }
        left.append(right);
        Ok(left)
    }

    fn uneven(&self) -> Error {
        let fault = Fault::new(0, "a tree with all leaves at one depth", "uneven depths");
        self.base.file().corrupted(self.base.meta().root, fault)
    }

    /// The encoded size of a child. Reads the page of an unchanged one.
    fn bytes(&self, slot: &Slot) -> Result<usize> {
        match slot {
            Slot::Kept(link) => Ok(self.read(link.child)?.used()),
            Slot::New(rebuilt) => Ok(rebuilt.node.bytes()),
        }
    }

    /// Returns the node of a child that will be rewritten.
    fn open(&mut self, slot: Slot) -> Result<Node> {
        match slot {
            Slot::New(rebuilt) => Ok(rebuilt.node),
            Slot::Kept(link) => self.reopen(link.child),
        }
    }
}

/// The edge of a subtree at which a sibling is grafted.
#[derive(Clone, Copy)]
enum Edge {
    First,
    Last,
}

impl Slot {
    const fn lower_by(&self) -> usize {
        match self {
            Self::New(rebuilt) => rebuilt.lower_by,
            Self::Kept(_) => 0,
        }
    }

    /// Whether this is a rebuilt node that must be merged before it can be written.
    const fn is_lone(&self) -> bool {
        matches!(self, Self::New(rebuilt) if rebuilt.is_lone())
    }

    /// Whether this is a rebuilt node that lost keys and has at most `limit` bytes.
    fn is_shrunk_to(&self, limit: usize) -> bool {
        matches!(self, Self::New(rebuilt) if rebuilt.shrunk && rebuilt.node.bytes() <= limit)
    }

    const fn is_new_leaf(&self) -> bool {
        matches!(self, Self::New(rebuilt) if rebuilt.node.is_leaf())
    }
}
