//! A model of the OS page cache, for tests that count how often a reader waits for the device.
//!
//! It affects neither the content nor the duration of a read.

use std::collections::BTreeSet;

use crate::disk::SimDisk;
use crate::tree::Id;

const PAGE_BYTES: u64 = 4096;

#[derive(Default)]
pub(crate) struct PageCache {
    /// The pages that were read or read ahead since the eviction. `None` while all are cached.
    pages: Option<BTreeSet<(Id, u64)>>,
    waits: u64,
    pub(crate) hides_misses: bool,
}

fn pages_of(file: Id, offset: u64, len: u64) -> impl Iterator<Item = (Id, u64)> {
    (offset / PAGE_BYTES..(offset + len).div_ceil(PAGE_BYTES)).map(move |page| (file, page))
}

impl PageCache {
    pub(crate) fn has(&self, file: Id, offset: u64, len: u64) -> bool {
        let wanted = || pages_of(file, offset, len);
        self.pages.as_ref().is_none_or(|pages| wanted().all(|page| pages.contains(&page)))
    }

    pub(crate) fn read_ahead(&mut self, file: Id, offset: u64, len: u64) {
        if let Some(pages) = &mut self.pages {
            pages.extend(pages_of(file, offset, len));
        }
    }

    pub(crate) fn read(&mut self, file: Id, offset: u64, len: u64) {
        self.waits += u64::from(!self.has(file, offset, len));
        self.read_ahead(file, offset, len);
    }
}

/// The OS page cache.
impl SimDisk {
    /// Empties the cache. From now on it holds what is read or read ahead.
    pub fn evict(&self) {
        let cache = &mut self.state().page_cache;
        cache.pages = Some(BTreeSet::new());
        cache.waits = 0;
    }

    /// Makes non-blocking reads wait for the device, as on a file system that lacks them.
    pub fn hide_cache_misses(&self) {
        self.state().page_cache.hides_misses = true;
    }

    /// The number of reads since [`evict`](Self::evict) that were not cached.
    #[must_use]
    pub fn waits(&self) -> u64 {
        self.state().page_cache.waits
    }
}
