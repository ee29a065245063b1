//! Checks a whole file against the rules of the format (docs/dev/formats/bbolt.md).
//!
//! Reads every reachable page, bypassing the cache, and continues after corruption where possible.
//! Invariant: every page below the high-water mark is visited at most once.

use crate::bitmap::Bitmap;
use crate::bucket::Root;
use crate::cursor::Entry;
use crate::descent::{self, DEPTH_MAX, Tree};
use crate::error::{Error, Result};
use crate::free_pages::persisted_list;
use crate::meta::META_PAGES;
use crate::page::{Page, PageId};
use crate::scan::Footprint;
use crate::view::View;
use crate::writer::Writer;

/// A violation of the file format.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    /// The page in which the violation was found.
    pub page: PageId,
    /// A description of the violation.
    pub text: String,
}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "page {}: {}", self.page, self.text)
    }
}

/// The maximum number of problems reported; one corrupt page can cause many.
const PROBLEMS_MAX: usize = 1000;

/// Lists the format violations in the state of a view; empty if the file is valid.
///
/// # Errors
/// If the file cannot be read. Corruption is reported as a problem, not as an error.
pub fn check(view: &View) -> Result<Vec<Problem>> {
    check_after_scan(view, &[])
}

/// As [`check`], but does not read the buckets again that [`View::scan`] has validated on this
/// view. Their footprints stand in for their pages.
///
/// # Errors
/// As [`check`].
pub fn check_after_scan(view: &View, scanned: &[Footprint]) -> Result<Vec<Problem>> {
    let reached = Bitmap::new(view.meta().high_water);
    let mut check = Check { view, scanned, reached, problems: Vec::new() };
    check.reach(PageId(0), META_PAGES);
    check.visit(view.meta().root, Constraints::top(Tree::Root))?;
    check.visit_freelist()?;
    Ok(check.problems)
}

impl Writer {
    /// Lists the violations in the newest committed state, and every page that is not exactly one
    /// of reachable, free, or held for an older view. Meant for tests: it reads the whole file.
    ///
    /// # Errors
    /// As [`check`].
    pub fn check_invariants(&self) -> Result<Vec<Problem>> {
        let problems = check(&self.view)?;
        let Some(freelist) = &self.freelist else { return Ok(problems) };
        if !problems.is_empty() {
            return Ok(problems);
        }

        // The trees are valid. Walk them again, and account for every other page.
        let mut check = Check {
            view: &self.view,
            scanned: &[],
            reached: Bitmap::new(self.view.meta().high_water),
            problems: Vec::new(),
        };
        check.reach(PageId(0), META_PAGES);
        check.visit(self.view.meta().root, Constraints::top(Tree::Root))?;
        // The pages of a persisted freelist stay in use until the first commit.
        if let Some(list) = persisted_list(&self.view)? {
            check.reach(list.run.start, list.run.pages);
        }
        for run in freelist.unreachable() {
            check.reach(PageId(run.start), run.end - run.start);
        }
        let lost: Vec<u64> = check.reached.gaps(META_PAGES).flatten().collect();
        for page in lost {
            check.report(PageId(page), "neither in use nor free");
        }

        for name in self.view.bucket_names() {
            if let Some(top) = self.view.top(name)? {
                check.visit_shape(top)?;
            }
        }
        Ok(check.problems)
    }
}

struct Check<'a> {
    view: &'a View,
    scanned: &'a [Footprint],
    reached: Bitmap,
    problems: Vec<Problem>,
}

/// The constraints that a page's ancestors impose on it.
#[derive(Clone, Copy)]
struct Constraints<'a> {
    depth: usize,
    lower: &'a [u8],
    upper: Option<&'a [u8]>,
    tree: Tree,
}

impl Constraints<'_> {
    const fn top(tree: Tree) -> Self {
        Self { depth: 0, lower: &[], upper: None, tree }
    }
}

impl Check<'_> {
    fn report(&mut self, page: PageId, text: impl ToString) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(Problem { page, text: text.to_string() });
        }
    }

    /// Records a corruption error as a problem, and propagates other errors.
    fn report_if_corrupt<T>(&mut self, page: PageId, result: Result<T>) -> Result<Option<T>> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error @ Error::Corrupted { .. }) => {
                self.report(page, error);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Marks a run as reached. Reports it and returns `false` if one of its pages already was.
    fn reach(&mut self, id: PageId, pages: u64) -> bool {
        let added = self.reached.add(id, pages);
        if let Err(twice) = added {
            self.report(twice, "multiple references");
        }
        added.is_ok()
    }

    fn visit(&mut self, id: PageId, constraints: Constraints<'_>) -> Result<()> {
        let read = self.view.file().read(id, self.view.meta().high_water);
        let Some(page) = self.report_if_corrupt(id, read)? else { return Ok(()) };
        // Stopping at a page that was reached before also ends a cycle.
        if !self.reach(id, page.pages()) {
            return Ok(());
        }
        let keys =
            descent::check_keys(self.view.file(), constraints.lower, constraints.upper, &page);
        self.report_if_corrupt(id, keys)?;

        if page.is_leaf() {
            return self.visit_leaf(&page, constraints.tree);
        }

        if constraints.depth >= DEPTH_MAX {
            self.report(id, descent::too_deep(self.view.file(), &page));
            return Ok(());
        }
        for index in 0..page.count() {
            let is_last = index + 1 == page.count();
            let lower = page.key(index);
            let upper = if is_last { constraints.upper } else { Some(page.key(index + 1)) };
            let depth = constraints.depth + 1;
            self.visit(page.child(index), Constraints { depth, lower, upper, ..constraints })?;
        }
        Ok(())
    }

    fn visit_leaf(&mut self, page: &Page, tree: Tree) -> Result<()> {
        for index in 0..page.count() {
            if !tree.allows(page, index) {
                self.report(page.id(), descent::wrong_element(self.view.file(), page, index));
                continue;
            }
            if tree == Tree::Bucket {
                continue;
            }

            let bucket = Entry::new(page, index).bucket(self.view.file());
            let Some(bucket) = self.report_if_corrupt(page.id(), bucket)? else { continue };
            let footprint = self.scanned.iter().find(|footprint| {
                footprint.txid == self.view.txid() && footprint.bucket == page.key(index)
            });
            match (bucket.root, footprint) {
                (Root::Page(_), Some(footprint)) => {
                    if let Err(twice) = self.reached.add_all(&footprint.pages) {
                        self.report(twice, "multiple references");
                    }
                }
                (Root::Page(root), None) => self.visit(root, Constraints::top(Tree::Bucket))?,
                (Root::Inline(inline), _) => self.visit_leaf(&inline, Tree::Bucket)?,
            }
        }
        Ok(())
    }

    /// Checks what bbolt relies on when it writes to a tree, although its own check does not verify
    /// it: a branch has at least two children, and each separator is the first key of its child.
    fn visit_shape(&mut self, page: &Page) -> Result<()> {
        if page.is_leaf() {
            return Ok(());
        }
        if page.count() < 2 {
            self.report(page.id(), "a branch with a single child");
        }

        for index in 0..page.count() {
            let read = self.view.file().read(page.child(index), self.view.meta().high_water);
            let Some(child) = self.report_if_corrupt(page.child(index), read)? else { continue };
            if child.first_key() != Some(page.key(index)) {
                self.report(child.id(), "a first key other than its separator");
            }
            self.visit_shape(&child)?;
        }
        Ok(())
    }

    /// Checks that a persisted freelist lists exactly the unreachable pages.
    fn visit_freelist(&mut self) -> Result<()> {
        let Some(id) = self.view.meta().freelist else { return Ok(()) };
        let read = persisted_list(self.view);
        let Some(Some(list)) = self.report_if_corrupt(id, read)? else { return Ok(()) };
        self.reach(list.run.start, list.run.pages);

        let mut free = Bitmap::new(self.view.meta().high_water);
        for page in list.free {
            if free.add(page, 1).is_err() {
                self.report(page, "freed twice or not below the high-water mark");
            } else if self.reached.contains(page) {
                self.report(page, "reachable freed");
            }
        }

        let lost: Vec<u64> = self.reached.gaps(META_PAGES).flatten().collect();
        for page in lost.into_iter().map(PageId) {
            if !free.contains(page) {
                self.report(page, "unreachable unfreed");
            }
        }
        Ok(())
    }
}
