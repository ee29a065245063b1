//! Builds the new pages of a commit by merging edits into the tree from the leaves up.
//!
//! Each edited leaf is rebuilt once, however many edits it has. Nodes that lost keys are merged
//! with a sibling (module `rebalance`) and full ones are split. Every page of a level is allocated
//! and encoded in memory before the level above is built. Pages of the base state are never
//! modified, only listed as freed. This module only reads the file and does not handle meta pages.
//!
//! Invariants of the resulting trees: all leaves are at the same depth; a branch has at least two
//! children; a separator is the first key of its child; keys ascend strictly along every level; a
//! page is freed at most once. bbolt can read a tree that violates the second or third rule, but
//! fails an assertion when it writes to it (node.go, `rebalance`).

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::descent::{self, DEPTH_MAX, Frame};
use crate::error::{Error, Result};
use crate::free_pages::freed_twice;
use crate::freelist::Freelist;
use crate::locations::Locations;
use crate::node::{Item, Link, Node};
use crate::options::Fill;
use crate::packing::{Packing, RUN_PAGES_MAX};
use crate::page::{Page, PageId};
use crate::rebalance::{Rebalanced, Rebuilt, Slot};
use crate::scan::{LeafScan, Run};
use crate::view::View;

/// Free runs that are too short for dense leaves stay unused until they exceed both the file's size
/// divided by `FRAGMENTED_PART`, and `FRAGMENTED_PAGES_MIN` pages.
const FRAGMENTED_PART: u64 = 32;
const FRAGMENTED_PAGES_MIN: u64 = 64;

/// A put or delete of one key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Edit<'a> {
    pub(crate) key: &'a Bytes,
    /// `None` deletes.
    pub(crate) value: Option<&'a Bytes>,
    pub(crate) is_bucket: bool,
}

/// A run of pages to be written.
#[derive(Debug)]
pub(crate) struct DirtyRun {
    pub(crate) id: PageId,
    pub(crate) content: Encoded,
    /// Whether the run is in the tree whose values get locations.
    pub(crate) has_locations: bool,
}

/// The bytes of a run.
#[derive(Debug)]
pub(crate) enum Encoded {
    Whole(Bytes),
    /// See [`Node::encode_long`].
    Long(Vec<Bytes>),
}

impl DirtyRun {
    /// The run's bytes, in buffers of whole pages.
    pub(crate) fn buffers(&self) -> &[Bytes] {
        match &self.content {
            Encoded::Whole(bytes) => std::slice::from_ref(bytes),
            Encoded::Long(buffers) => buffers,
        }
    }

    pub(crate) fn pages(&self, page_size: usize) -> u64 {
        (self.buffers().iter().map(Bytes::len).sum::<usize>() / page_size) as u64
    }
}

/// The pages that a commit allocates and frees.
pub(crate) struct Transaction<'a> {
    pub(crate) base: &'a View,
    freelist: &'a mut Freelist,
    pub(crate) high_water: u64,
    pub(crate) dirty: Vec<DirtyRun>,
    pub(crate) freed: Vec<Run>,
    /// Whether the current tree is [repacked](crate::Writer::repack_edited).
    pub(crate) repacks: bool,
    /// The file's table of locations, if it is for the current tree.
    pub(crate) locations: Option<&'a Locations>,
    /// The names of the values in the freed leaves of that tree.
    pub(crate) freed_names: Vec<u64>,
}

impl<'a> Transaction<'a> {
    pub(crate) fn new(base: &'a View, freelist: &'a mut Freelist) -> Self {
        let high_water = base.meta().high_water;
        Self {
            base,
            freelist,
            high_water,
            dirty: Vec::new(),
            freed: Vec::new(),
            repacks: false,
            locations: None,
            freed_names: Vec::new(),
        }
    }

    /// Merges edits, sorted by key, into the tree under `top`, or into an empty tree for `None`.
    /// Returns the new root node, or `None` if nothing changes.
    pub(crate) fn update(
        &mut self,
        top: Option<&Arc<Page>>,
        edits: &[Edit<'_>],
        fill: Fill,
    ) -> Result<Option<Node>> {
        let Some(top) = top else {
            let items = edits.iter().filter_map(Edit::item).collect();
            return Ok(Some(Node::Leaf(items)));
        };
        let rebuilt = self.apply(top, &mut Vec::new(), edits, fill)?;
        Ok(rebuilt.map(|rebuilt| rebuilt.node))
    }

    /// Writes the pages of the root node `top`, adding levels as needed; returns the root page.
    pub(crate) fn write_tree(&mut self, top: Node, fill: Fill) -> Result<PageId> {
        let mut node = top;
        loop {
            node = match node {
                // Every key was deleted.
                Node::Branch(links) if links.is_empty() => Node::Leaf(Vec::new()),
                Node::Branch(links) if links.len() == 1 => return Ok(links[0].child),
                node => {
                    let links = self.write(&node, fill)?;
                    if let [only] = links.as_slice() {
                        return Ok(only.child);
                    }
                    Node::Branch(links)
                }
            }
        }
    }

    /// Frees all pages of a bucket.
    pub(crate) fn free_bucket(&mut self, bucket: &[u8]) -> Result<()> {
        let mut scan = LeafScan::of_bucket(self.base, bucket)?;
        while let Some(leaf) = scan.next()? {
            self.free(&leaf);
        }
        self.freed.extend_from_slice(scan.branches());
        Ok(())
    }

    fn apply(
        &mut self,
        page: &Arc<Page>,
        path: &mut Vec<Frame<Arc<Page>>>,
        edits: &[Edit<'_>],
        fill: Fill,
    ) -> Result<Option<Rebuilt>> {
        if page.is_leaf() {
            Ok(self.apply_leaf(page, edits))
        } else {
            self.apply_branch(page, path, edits, fill)
        }
    }

    /// Merges sorted edits into a leaf.
    fn apply_leaf(&mut self, page: &Page, edits: &[Edit<'_>]) -> Option<Rebuilt> {
        let mut items = Vec::with_capacity(page.count() + edits.len());
        let mut changed = self.repacks && !edits.is_empty();
        let mut shrunk = false;
        let mut index = 0;
        for edit in edits {
            while index < page.count() && page.key(index) < &edit.key[..] {
                items.push(Item::of_page(page, index));
                index += 1;
            }

            let existed = index < page.count() && page.key(index) == &edit.key[..];
            match edit.item() {
                Some(item) => {
                    changed |= !existed || page.value(index) != &item.value[..];
                    items.push(item);
                }
                None => shrunk |= existed,
            }
            index += usize::from(existed);
        }
        items.extend((index..page.count()).map(|index| Item::of_page(page, index)));

        if !changed && !shrunk {
            return None;
        }
        self.free(page);
        Some(Rebuilt::new(Node::Leaf(items), shrunk))
    }

    /// Distributes the edits to the children by key range, and rebuilds the branch.
    fn apply_branch(
        &mut self,
        page: &Arc<Page>,
        path: &mut Vec<Frame<Arc<Page>>>,
        edits: &[Edit<'_>],
        fill: Fill,
    ) -> Result<Option<Rebuilt>> {
        if path.len() >= DEPTH_MAX {
            return Err(descent::too_deep(self.base.file(), page));
        }

        let mut slots = Vec::with_capacity(page.count());
        let mut rest = edits;
        let mut changed = false;
        path.push(Frame { page: Arc::clone(page), index: 0 });
        for index in 0..page.count() {
            let is_last = index + 1 == page.count();
            let count = if is_last { rest.len() } else { below(rest, page.key(index + 1)) };
            let (child_edits, later_edits) = rest.split_at(count);
            rest = later_edits;

            let child = page.child(index);
            match self.apply_child(child, index, path, child_edits, fill)? {
                Some(rebuilt) => {
                    changed = true;
                    slots.push(Slot::New(rebuilt));
                }
                None => slots.push(Slot::Kept(Link { key: page.shared_key(index), child })),
            }
        }
        path.pop();

        if !changed {
            return Ok(None);
        }
        self.free(page);
        match self.rebalance(slots, fill)? {
            Rebalanced::Lone(rebuilt) => Ok(Some(rebuilt)),
            Rebalanced::Links(links) => {
                let shrunk = links.len() < page.count();
                Ok(Some(Rebuilt::new(Node::Branch(links), shrunk)))
            }
        }
    }

    fn apply_child(
        &mut self,
        child: PageId,
        index: usize,
        path: &mut Vec<Frame<Arc<Page>>>,
        edits: &[Edit<'_>],
        fill: Fill,
    ) -> Result<Option<Rebuilt>> {
        if edits.is_empty() {
            return Ok(None);
        }
        if let Some(parent) = path.last_mut() {
            parent.index = index;
        }
        let child = self.read(child)?;
        descent::check(self.base.file(), path, &child)?;
        self.apply(&child, path, edits, fill)
    }

    /// Splits a node into pages, allocates them and encodes them in memory.
    pub(crate) fn write(&mut self, node: &Node, fill: Fill) -> Result<Vec<Link>> {
        let page_size = self.base.page_size();
        let split_bytes = fill.split_bytes(page_size);
        let is_packed = fill.packs_leaves() && node.is_leaf() && node.len() > 1;
        if !is_packed {
            let pieces = node.pieces(page_size, split_bytes).into_iter();
            return pieces.map(|piece| self.write_piece(node, piece)).collect();
        }

        let mut links = Vec::new();
        let mut start = 0;
        while start < node.len() {
            let pages_max = self.run_pages_max(node.piece_pages(start..start + 1, page_size));
            let end = Packing { page_size, split_bytes, pages_max }.piece_end(node, start);
            links.push(self.write_piece(node, start..end)?);
            start = end;
        }
        Ok(links)
    }

    /// The most pages for a leaf whose first entry takes `pages_min`. If much of the file is free,
    /// but only in short runs, a shorter leaf fills one of those rather than grow the file.
    fn run_pages_max(&self, pages_min: usize) -> usize {
        let longest = self.freelist.longest_free_run().min(RUN_PAGES_MAX as u64) as usize;
        let tolerated = (self.high_water / FRAGMENTED_PART).max(FRAGMENTED_PAGES_MIN);
        let is_fragmented = self.freelist.free_pages() > tolerated && longest >= pages_min;
        if is_fragmented { longest } else { RUN_PAGES_MAX }
    }

    fn write_piece(&mut self, node: &Node, piece: Range<usize>) -> Result<Link> {
        let page_size = self.base.page_size();
        let id = self.allocate(node.piece_pages(piece.clone(), page_size) as u64)?;
        // Only an empty root leaf has no key, and no branch references it.
        let key = if piece.is_empty() { Bytes::new() } else { node.key(piece.start).clone() };
        let content = match node.encode_long(piece.clone(), id, page_size) {
            Some(buffers) => Encoded::Long(buffers),
            None => Encoded::Whole(node.encode(piece, id, page_size).into()),
        };
        self.dirty.push(DirtyRun { id, content, has_locations: self.locations.is_some() });
        Ok(Link { key, child: id })
    }

    fn allocate(&mut self, pages: u64) -> Result<PageId> {
        let id = match self.freelist.take(pages) {
            Some(id) => id,
            None => {
                let id = PageId(self.high_water);
                self.high_water = self.grown(pages)?;
                id
            }
        };
        // The ID is being reused, so any cached page for it is stale.
        self.base.file().cache().forget(id);
        Ok(id)
    }

    /// The high-water mark after adding `pages` pages.
    fn grown(&self, pages: u64) -> Result<u64> {
        let high_water = self.high_water + pages;
        match high_water.checked_mul(self.base.page_size() as u64) {
            Some(_) => Ok(high_water),
            None => {
                let source = std::io::Error::from(std::io::ErrorKind::FileTooLarge);
                Err(Error::io(self.base.file().path(), "grow", source))
            }
        }
    }

    /// Returns the node of a page that will be rewritten, and frees the page. A page that this
    /// transaction wrote, unlike one of the base state, can be reused immediately.
    pub(crate) fn reopen(&mut self, id: PageId) -> Result<Node> {
        let Some(index) = self.dirty.iter().position(|dirty| dirty.id == id) else {
            let page = self.read(id)?;
            self.free(&page);
            return Ok(Node::of_page(&page));
        };

        let bytes = match self.dirty.swap_remove(index).content {
            Encoded::Whole(bytes) => bytes,
            Encoded::Long(buffers) => buffers.concat().into(),
        };
        let file = self.base.file();
        let page = Page::parse(bytes, id).map_err(|fault| file.corrupted(id, fault))?;
        let given_back = self.freelist.give_back(page.run());
        given_back.map_err(|page| freed_twice(self.base, page))?;
        Ok(Node::of_page(&page))
    }

    /// Lists a page of the base state as freed. The page of an inline bucket has no run.
    pub(crate) fn free(&mut self, page: &Page) {
        if page.id() != PageId(0) {
            self.freed.push(page.run());
        }
        if let Some(locations) = self.locations.filter(|_| page.is_leaf()) {
            self.freed_names.extend(locations.names(page));
        }
    }

    pub(crate) fn read(&self, id: PageId) -> Result<Arc<Page>> {
        self.base.file().load_once(id, self.base.meta().high_water)
    }
}

impl Edit<'_> {
    fn item(&self) -> Option<Item> {
        let value = self.value?.clone();
        Some(Item { key: self.key.clone(), value, is_bucket: self.is_bucket })
    }
}

/// How many of the sorted edits are below a key.
fn below(edits: &[Edit<'_>], key: &[u8]) -> usize {
    edits.partition_point(|edit| edit.key[..] < *key)
}
