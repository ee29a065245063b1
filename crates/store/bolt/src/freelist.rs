//! The freelist: the pages that the next commit may overwrite.
//!
//! A page allocated by transaction A and freed by F is visible to the views of A to F - 1. It
//! becomes reusable when none of those views is left, even if an older view is still live; bbolt
//! holds such pages until all older readers finish. This module handles only page IDs.
//!
//! Invariants: a page is in at most one of `free`, `held` and the tree of the newest state; every
//! held run is stored under the newest view that could see it when it was stored.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use crate::page::{PageId, Txid};
use crate::scan::Run;
use crate::spans::Spans;

/// Free pages, and freed pages that are still visible to views.
#[derive(Debug)]
pub(crate) struct Freelist {
    free: Spans,
    /// The runs that became free since the last call of `take_released`.
    released: Vec<Range<u64>>,
    /// Freed runs, by the view that holds them.
    held: BTreeMap<Txid, Vec<Held>>,
    held_pages: u64,
    /// The transaction that allocated each run, by its first page. A run that is missing is older
    /// than all views. Only looked up, never iterated.
    allocated: HashMap<PageId, Txid>,
    /// The inverse of `allocated`, used to prune allocations that are older than all views.
    allocated_by: BTreeMap<Txid, Vec<PageId>>,
}

/// A run that is not reachable from the newest state.
#[derive(Debug)]
struct Held {
    run: Run,
    allocated: Txid,
    freed: Txid,
}

impl Held {
    /// The newest live view that sees the run.
    fn holder(&self, live: &BTreeSet<Txid>) -> Option<Txid> {
        // `BTreeSet::range` panics if its start is above its end.
        if self.allocated >= self.freed {
            return None;
        }
        live.range(self.allocated..self.freed).next_back().copied()
    }
}

impl Freelist {
    /// Creates the freelist of a file that has a single view.
    pub(crate) fn new(free: Spans) -> Self {
        Self {
            free,
            released: Vec::new(),
            held: BTreeMap::new(),
            held_pages: 0,
            allocated: HashMap::new(),
            allocated_by: BTreeMap::new(),
        }
    }

    /// The number of pages available for allocation.
    pub(crate) const fn free_pages(&self) -> u64 {
        self.free.pages()
    }

    /// The most pages that one allocation can get.
    pub(crate) fn longest_free_run(&self) -> u64 {
        self.free.longest()
    }

    /// The runs that are available for allocation, ascending.
    pub(crate) fn free_runs(&self) -> impl Iterator<Item = Range<u64>> + '_ {
        self.free.iter()
    }

    /// Allocates `pages` consecutive pages, if possible.
    pub(crate) fn take(&mut self, pages: u64) -> Option<PageId> {
        self.free.take(pages)
    }

    /// Returns pages that were allocated but not used.
    ///
    /// # Errors
    /// A page that is already free.
    pub(crate) fn give_back(&mut self, run: Run) -> Result<(), PageId> {
        self.free.add(run.start.0..run.start.0 + run.pages)
    }

    /// The runs that became free since the last call.
    pub(crate) fn take_released(&mut self) -> Vec<Range<u64>> {
        std::mem::take(&mut self.released)
    }

    /// Remembers which runs a transaction allocated.
    pub(crate) fn allocated(&mut self, by: Txid, starts: Vec<PageId>) {
        self.allocated.extend(starts.iter().map(|start| (*start, by)));
        self.allocated_by.insert(by, starts);
    }

    /// Takes back the runs that a committed transaction made unreachable.
    ///
    /// # Errors
    /// A page that is already free.
    pub(crate) fn freed(
        &mut self,
        by: Txid,
        runs: Vec<Run>,
        live: &BTreeSet<Txid>,
    ) -> Result<(), PageId> {
        for run in runs {
            let allocated = self.allocated.remove(&run.start).unwrap_or(Txid(0));
            self.hold_or_free(Held { run, allocated, freed: by }, live)?;
        }
        Ok(())
    }

    /// Frees the held runs that no live view can see.
    ///
    /// # Errors
    /// A page that is already free.
    pub(crate) fn release(&mut self, live: &BTreeSet<Txid>) -> Result<(), PageId> {
        let gone: Vec<Txid> =
            self.held.keys().filter(|view| !live.contains(view)).copied().collect();
        for view in gone {
            for held in self.held.remove(&view).unwrap_or_default() {
                self.held_pages -= held.run.pages;
                // An older view may still see the run, and then holds it instead.
                self.hold_or_free(held, live)?;
            }
        }
        self.forget_allocations(live);
        Ok(())
    }

    /// Stores a run under the view that holds it, or frees it if there is none.
    fn hold_or_free(&mut self, held: Held, live: &BTreeSet<Txid>) -> Result<(), PageId> {
        match held.holder(live) {
            Some(view) => {
                self.held_pages += held.run.pages;
                self.held.entry(view).or_default().push(held);
                Ok(())
            }
            None => {
                let pages = held.run.start.0..held.run.start.0 + held.run.pages;
                self.released.push(pages.clone());
                self.free.add(pages)
            }
        }
    }

    /// Prunes allocations made no later than the oldest view. For such a run, any older transaction
    /// ID gives the same result.
    fn forget_allocations(&mut self, live: &BTreeSet<Txid>) {
        let Some(oldest) = live.first() else { return };
        while let Some(entry) = self.allocated_by.first_entry() {
            if entry.key() > oldest {
                return;
            }
            let (by, starts) = entry.remove_entry();
            for start in starts {
                // The page may have been freed and allocated again since.
                if self.allocated.get(&start) == Some(&by) {
                    self.allocated.remove(&start);
                }
            }
        }
    }

    /// Pages freed but still seen by a view.
    pub(crate) const fn held_pages(&self) -> u64 {
        self.held_pages
    }

    /// The number of runs whose allocating transaction is tracked.
    #[cfg(test)]
    pub(crate) fn tracked_allocations(&self) -> usize {
        self.allocated.len()
    }

    /// All pages that no tree of the newest state may reach: free and held ones.
    pub(crate) fn unreachable(&self) -> Vec<Range<u64>> {
        let held = self.held.values().flatten();
        let held = held.map(|held| held.run.start.0..held.run.start.0 + held.run.pages);
        self.free.iter().chain(held).collect()
    }
}

#[cfg(test)]
mod tests {
    use env::{Rng, SeededRng};

    use super::*;

    fn run(start: u64, pages: u64) -> Run {
        Run { start: PageId(start), pages }
    }

    fn live(views: &[u64]) -> BTreeSet<Txid> {
        views.iter().copied().map(Txid).collect()
    }

    fn pages_of<'a>(runs: impl IntoIterator<Item = &'a Run>) -> BTreeSet<u64> {
        runs.into_iter().flat_map(|run| run.start.0..run.start.0 + run.pages).collect()
    }

    /// The model keeps the runs of each live view. The calls are in the order of a commit.
    #[test]
    fn page_is_free_exactly_if_no_live_view_reaches_it() {
        for seed in 0..100 {
            let mut rng = SeededRng::new(seed);
            let mut list = Freelist::new(Spans::default());
            let mut newest = vec![run(2, 1), run(3, 2), run(5, 1)];
            let mut high_water = 6;
            let mut views = BTreeMap::from([(Txid(1), newest.clone())]);

            for txid in (2..40).map(Txid) {
                views.retain(|view, _| view.0 + 1 == txid.0 || rng.below(2 + seed % 8) > 0);
                list.release(&views.keys().copied().collect()).unwrap();

                let reached = pages_of(views.values().flatten());
                let unreached = (2..high_water).filter(|page| !reached.contains(page));
                assert!(list.free_runs().flatten().eq(unreached), "seed {seed}, {txid}");
                let held = reached.len() - pages_of(&newest).len();
                assert_eq!(list.held_pages(), held as u64, "seed {seed}, {txid}");

                let freed: Vec<Run> = newest.extract_if(.., |_| rng.below(3) == 0).collect();
                let mut starts = Vec::new();
                for _ in 0..rng.below(4) {
                    let pages = 1 + rng.below(3);
                    let start = list.take(pages).unwrap_or(PageId(high_water));
                    high_water = high_water.max(start.0 + pages);
                    newest.push(Run { start, pages });
                    starts.push(start);
                }

                views.insert(txid, newest.clone());
                list.freed(txid, freed, &views.keys().copied().collect()).unwrap();
                list.allocated(txid, starts);
            }
        }
    }

    #[test]
    fn freed_page_is_held_while_a_view_can_see_it() {
        let mut list = Freelist::new(Spans::default());
        list.freed(Txid(5), vec![run(10, 2)], &live(&[2, 4, 5])).unwrap();
        list.release(&live(&[2, 5])).unwrap();
        assert_eq!((list.free_pages(), list.held_pages()), (0, 2));
        list.release(&live(&[5])).unwrap();
        assert_eq!((list.free_pages(), list.held_pages()), (2, 0));
    }

    #[test]
    fn page_allocated_and_freed_between_two_views_is_reusable() {
        let mut list = Freelist::new(Spans::default());
        list.allocated(Txid(7), vec![PageId(10)]);
        list.release(&live(&[2, 7])).unwrap();
        list.freed(Txid(9), vec![run(10, 1), run(20, 1)], &live(&[2, 8, 9])).unwrap();
        assert_eq!(list.free_pages(), 0);
        list.release(&live(&[2, 9])).unwrap();
        assert_eq!((list.free_pages(), list.held_pages()), (1, 1));
        assert_eq!(list.take(1), Some(PageId(10)));
    }

    #[test]
    fn allocations_older_than_all_views_are_forgotten() {
        let mut list = Freelist::new(Spans::default());
        for txid in 3..50 {
            list.allocated(Txid(txid), vec![PageId(txid), PageId(txid + 100)]);
            list.release(&live(&[txid - 1, txid])).unwrap();
            assert!(list.tracked_allocations() <= 4, "{}", list.tracked_allocations());
        }
    }

    #[test]
    fn freeing_twice_is_an_error() {
        let mut list = Freelist::new(Spans::default());
        list.freed(Txid(5), vec![run(10, 2)], &live(&[5])).unwrap();
        assert_eq!(list.freed(Txid(6), vec![run(11, 1)], &live(&[6])), Err(PageId(11)));
    }
}
