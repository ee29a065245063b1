//! Scans all leaves of a tree in key order, with a few large reads that bypass the page cache.
//!
//! The lowest branches list the upcoming leaves, and a window of them is read in file order. Only
//! branch pages go through the cache. Keys are not interpreted.
//!
//! Invariants: all leaves are at the same depth; every page is validated against its ancestors; one
//! read takes about `WINDOW_BYTES` at most (or sixteen leaves, if that is more).

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::bitmap::Bitmap;
use crate::descent::{self, DEPTH_MAX, Frame, Tree};
use crate::error::{Error, Fault, Result};
use crate::file::Wait;
use crate::page::{Page, PageId};
use crate::view::View;

/// How far leaves are read ahead.
const WINDOW_BYTES: usize = 2 << 20;
/// The largest gap between two leaves that one read spans instead of starting a new read.
const GAP_PAGES_MAX: u64 = 8;
/// A window of more reads than this is scattered, and they are all started at once. For fewer, the
/// OS's own detection of sequential reads is faster.
const SEQUENTIAL_READS_MAX: usize = 4;

/// Consecutive pages of the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Run {
    pub(crate) start: PageId,
    pub(crate) pages: u64,
}

impl Page {
    pub(crate) const fn run(&self) -> Run {
        Run { start: self.id(), pages: self.pages() }
    }
}

/// An iterator over the leaves of one tree.
pub(crate) struct LeafScan {
    view: View,
    tree: Tree,
    /// The path to the current lowest branch; only the root before the first leaf.
    frames: Vec<Frame<Arc<Page>>>,
    /// How many levels of branches there are.
    branch_levels: usize,
    ahead: VecDeque<Ahead>,
    branches: Vec<Run>,
    /// The root, if it is a leaf that has not been returned yet.
    only_leaf: Option<Arc<Page>>,
}

/// A leaf in the read-ahead window.
struct Ahead {
    id: PageId,
    lower: Bytes,
    upper: Option<Bytes>,
    /// The leaf's first page, and the following pages of the same read.
    bytes: Bytes,
}

impl LeafScan {
    /// Scans the leaves of a bucket; yields none if the bucket does not exist.
    pub(crate) fn of_bucket(view: &View, bucket: &[u8]) -> Result<Self> {
        let root = view.top(bucket)?.cloned();
        Self::new(view, root, Tree::Bucket)
    }

    /// Scans the leaves of the root tree.
    pub(crate) fn of_root(view: &View) -> Result<Self> {
        let root = view.load(view.meta().root)?;
        Self::new(view, Some(root), Tree::Root)
    }

    fn new(view: &View, root: Option<Arc<Page>>, tree: Tree) -> Result<Self> {
        let mut scan = Self {
            view: view.clone(),
            tree,
            frames: Vec::new(),
            branch_levels: 0,
            ahead: VecDeque::new(),
            branches: Vec::new(),
            only_leaf: None,
        };
        match root {
            Some(root) if root.is_leaf() => scan.only_leaf = Some(root),
            Some(root) => {
                scan.branch_levels = scan.count_levels(&root)?;
                scan.push(root)?;
            }
            None => {}
        }
        Ok(scan)
    }

    /// Counts the levels of branches along the left edge.
    fn count_levels(&self, root: &Arc<Page>) -> Result<usize> {
        let mut page = Arc::clone(root);
        for level in 1..=DEPTH_MAX {
            let high_water = self.view.meta().high_water;
            let child = self.view.file().load_once(page.child(0), high_water)?;
            if child.is_leaf() {
                return Ok(level);
            }
            page = child;
        }
        Err(descent::too_deep(self.view.file(), &page))
    }

    /// The branch pages visited so far. Inline pages are never among them.
    pub(crate) fn branches(&self) -> &[Run] {
        &self.branches
    }

    /// Returns the next leaf. The leaf of an inline bucket has ID 0.
    pub(crate) fn next(&mut self) -> Result<Option<Arc<Page>>> {
        let leaf = match self.only_leaf.take() {
            Some(leaf) => leaf,
            None => match self.next_ahead()? {
                Some(leaf) => Arc::new(leaf),
                None => return Ok(None),
            },
        };

        let wrong = (0..leaf.count()).find(|index| !self.tree.allows(&leaf, *index));
        match wrong {
            Some(index) => Err(descent::wrong_element(self.view.file(), &leaf, index)),
            None => Ok(Some(leaf)),
        }
    }

    fn next_ahead(&mut self) -> Result<Option<Page>> {
        if self.ahead.is_empty() {
            self.look_ahead()?;
        }
        let Some(next) = self.ahead.pop_front() else { return Ok(None) };

        let file = self.view.file();
        let high_water = self.view.meta().high_water;
        let run = file.complete_run(next.bytes, next.id, high_water, Wait::Allowed)?;
        let leaf = file.parse(run, next.id)?;
        if !leaf.is_leaf() {
            return Err(self.uneven(next.id, "a leaf", "a branch"));
        }
        descent::check_keys(file, &next.lower, next.upper.as_deref(), &leaf)?;
        Ok(Some(leaf))
    }

    /// Collects the next window of leaves and reads them, as far as their size is as estimated.
    fn look_ahead(&mut self) -> Result<()> {
        let leaf_pages = self.view.file().leaf_pages().get();
        let window = (WINDOW_BYTES / self.view.page_size() / leaf_pages as usize).max(16);
        while self.ahead.len() < window {
            let has_found_leaf = self.collect()?;
            if !has_found_leaf {
                break;
            }
        }

        // The leaves are in key order, but are read in file order.
        let mut order: Vec<usize> = (0..self.ahead.len()).collect();
        order.sort_by_key(|index| self.ahead[*index].id);
        let reads = self.plan_reads(&order, leaf_pages, window as u64 * leaf_pages)?;

        let file = self.view.file();
        let page_size = self.view.page_size();
        if reads.len() > SEQUENTIAL_READS_MAX {
            for (pages, _) in &reads {
                file.read_pages_ahead(pages.clone());
            }
        }

        for (pages, leaves) in reads {
            let first = PageId(pages.start);
            let mut buffer = vec![0; (pages.end - pages.start) as usize * page_size];
            file.read_bytes(first, file.offset(first), &mut buffer)?;
            let buffer = Bytes::from(buffer);
            for index in &order[leaves] {
                let leaf = &mut self.ahead[*index];
                leaf.bytes = buffer.slice((leaf.id.0 - first.0) as usize * page_size..);
            }
        }
        Ok(())
    }

    /// Groups nearby leaves into reads. Returns the pages of each read, and its part of `order`.
    fn plan_reads(
        &self,
        order: &[usize],
        leaf_pages: u64,
        read_pages_max: u64,
    ) -> Result<Vec<(Range<u64>, Range<usize>)>> {
        let high_water = self.view.meta().high_water;
        let mut reads: Vec<(Range<u64>, Range<usize>)> = Vec::new();
        for (at, index) in order.iter().enumerate() {
            let id = self.ahead[*index].id;
            if !(2..high_water).contains(&id.0) {
                let expected = format!("a child page from 2 up to {high_water}");
                return Err(self.view.file().corrupted(id, Fault::new(0, expected, id)));
            }

            let end = high_water.min(id.0 + leaf_pages);
            match reads.last_mut() {
                Some((pages, leaves))
                    if id.0 < pages.end + GAP_PAGES_MAX && id.0 - pages.start < read_pages_max =>
                {
                    pages.end = end;
                    leaves.end = at + 1;
                }
                _ => reads.push((id.0..end, at..at + 1)),
            }
        }
        Ok(reads)
    }

    /// Adds the next leaf's page ID and key range to the window; returns `false` at the end.
    fn collect(&mut self) -> Result<bool> {
        while let Some(frame) = self.frames.last() {
            if frame.index >= frame.page.count() {
                self.frames.pop();
                if let Some(parent) = self.frames.last_mut() {
                    parent.index += 1;
                }
                continue;
            }

            if self.frames.len() < self.branch_levels {
                let branch = self.view.load(frame.page.child(frame.index))?;
                descent::check(self.view.file(), &self.frames, &branch)?;
                self.push(branch)?;
                continue;
            }

            // The frame is a lowest branch, so its child is a leaf.
            let id = frame.page.child(frame.index);
            let lower = frame.page.shared_key(frame.index);
            let upper = descent::upper_bound(&self.frames).map(Bytes::copy_from_slice);
            self.ahead.push_back(Ahead { id, lower, upper, bytes: Bytes::new() });
            if let Some(frame) = self.frames.last_mut() {
                frame.index += 1;
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Appends a branch to the path, and records its pages.
    fn push(&mut self, branch: Arc<Page>) -> Result<()> {
        if branch.is_leaf() {
            return Err(self.uneven(branch.id(), "a branch", "a leaf"));
        }
        self.branches.push(branch.run());
        self.frames.push(Frame { page: branch, index: 0 });
        Ok(())
    }

    fn uneven(&self, id: PageId, expected: &'static str, found: &str) -> Error {
        let expected = format!("{expected}, like the other pages at this depth");
        self.view.file().corrupted(id, Fault::new(8, expected, found))
    }
}

/// The pages that a bucket occupies, collected by [`View::scan`].
#[derive(Clone, Debug)]
pub struct Footprint {
    pub(crate) txid: crate::Txid,
    pub(crate) bucket: Vec<u8>,
    pub(crate) pages: Bitmap,
}

impl Footprint {
    pub(crate) fn new(view: &View) -> Self {
        let pages = Bitmap::new(view.meta().high_water);
        Self { txid: view.txid(), bucket: Vec::new(), pages }
    }

    pub(crate) fn set_bucket(&mut self, bucket: &[u8]) {
        self.bucket = bucket.to_vec();
    }

    /// Adds a run; a page that is added twice is corruption. An inline page (ID 0) occupies no
    /// page.
    pub(crate) fn add(&mut self, view: &View, run: Run) -> Result<()> {
        if run.start.0 == 0 {
            return Ok(());
        }
        self.pages.add(run.start, run.pages).map_err(|twice| referenced_twice(view, twice))
    }

    pub(crate) fn add_branches(&mut self, view: &View, scan: &LeafScan) -> Result<()> {
        scan.branches().iter().try_for_each(|run| self.add(view, *run))
    }
}

/// The error for a page that has two parents.
pub(crate) fn referenced_twice(view: &View, id: PageId) -> Error {
    view.file().corrupted(id, Fault::new(0, "a page with one parent", "a second parent"))
}
