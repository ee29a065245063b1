//! Starts the reads for many keys at once, so that the device serves them in parallel.
//!
//! The OS does the reading: this module only finds the pages and requests them. A branch does not
//! store the size of its children, so that size is estimated from the leaves read so far.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::descent::DEPTH_MAX;
use crate::error::Result;
use crate::page::{Page, PageId};
use crate::view::View;

impl View {
    /// Whether [`read_ahead`](Self::read_ahead) is worth its cost. It is not while
    /// [scattered](crate::Cursor::scattered) cursors find their pages in the OS page cache.
    #[must_use]
    pub fn is_cold(&self) -> bool {
        self.file().is_cold()
    }

    /// Has the OS start reading the pages that hold `keys`, which should ascend. Waits for the
    /// branches and for one leaf.
    ///
    /// # Errors
    /// If a page cannot be read or is corrupt.
    pub fn read_ahead<K: AsRef<[u8]>>(&self, bucket: &[u8], keys: &[K]) -> Result<()> {
        let Some(top) = self.top(bucket)?.filter(|top| !top.is_leaf()) else { return Ok(()) };

        // Each round requests one level of the tree at once.
        let mut branches = vec![(Arc::clone(top), keys)];
        for _ in 0..DEPTH_MAX {
            let children: Vec<_> =
                branches.drain(..).flat_map(|(branch, keys)| children(branch, keys)).collect();
            let missing = children.iter().filter(|(id, _)| !self.file().cache().contains(*id));
            self.file().read_ahead(missing.map(|(id, _)| *id), self.meta().high_water);

            for (id, keys) in children {
                let page = self.load(id)?;
                // All leaves are at one depth, so the last level has been requested.
                if page.is_leaf() {
                    return Ok(());
                }
                branches.push((page, keys));
            }
        }
        Ok(())
    }
}

/// The children of a branch that `keys` lead to, each with its keys.
fn children<K: AsRef<[u8]>>(
    branch: Arc<Page>,
    mut keys: &[K],
) -> impl Iterator<Item = (PageId, &[K])> {
    std::iter::from_fn(move || {
        let (first, rest) = keys.split_first()?;
        let index = branch.child_for(first.as_ref());
        let end = (index + 1 < branch.count()).then(|| branch.key(index + 1));
        let count = rest.partition_point(|key| end.is_none_or(|end| key.as_ref() < end));
        Some((branch.child(index), keys.split_off(..=count)?))
    })
}

/// Counts the scattered reads in a row that did not need the device.
#[derive(Default)]
pub(crate) struct WarmReads(AtomicU32);

impl WarmReads {
    /// Several times the number of keys that callers read ahead at once. Those pages may arrive in
    /// time, so a shorter series does not show that the file is cached.
    const ENOUGH: u32 = 512;

    pub(crate) fn are_enough(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= Self::ENOUGH
    }

    pub(crate) fn add(&self) {
        if !self.are_enough() {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// An estimate of the number of pages that nine in ten leaves do not exceed. It moves slowly, so
/// that a leaf is mostly read with the size that it was read ahead with.
#[derive(Default)]
pub(crate) struct LeafPages {
    /// In [`Self::STEPS_PER_PAGE`]ths of a page; 0 before the first leaf.
    steps: AtomicU32,
}

impl LeafPages {
    const STEPS_PER_PAGE: u32 = 128;
    /// A larger leaf raises the estimate by up to this many steps, and a smaller one lowers it by
    /// one. It therefore settles where one leaf in ten is larger.
    const STEPS_UP: u32 = 9;
    /// Next to the transfer of a larger leaf, a second read costs little.
    const BYTES_MAX: usize = 64 << 10;

    pub(crate) fn get(&self) -> u64 {
        self.steps.load(Ordering::Relaxed).div_ceil(Self::STEPS_PER_PAGE).max(1).into()
    }

    /// The pages to read before the size of a run is known. If leaves need a second read anyway,
    /// more than the header would only be copied to the buffer of that read.
    pub(crate) fn first_read(&self, page_size: usize) -> u64 {
        let pages = self.get();
        if pages as usize * page_size < Self::BYTES_MAX { pages } else { 1 }
    }

    /// Moves the estimate towards the size of `leaf`. Concurrent calls may lose a step.
    pub(crate) fn observe(&self, leaf: &Page, page_size: usize) {
        let pages = (leaf.len().min(Self::BYTES_MAX) / page_size).max(1) as u32;
        let before = self.steps.load(Ordering::Relaxed);
        let seen = pages * Self::STEPS_PER_PAGE;
        let after = match before {
            0 => seen,
            _ if seen >= before => seen.min(before + Self::STEPS_UP),
            _ => before - 1,
        };
        if after != before {
            self.steps.store(after, Ordering::Relaxed);
        }
    }
}
