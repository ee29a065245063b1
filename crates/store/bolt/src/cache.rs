//! The page cache, bounded in bytes.
//!
//! Eviction uses the CLOCK algorithm with credits: an access restores a page's credits, more for a
//! branch than for a leaf, and the hand takes one credit on each pass. The cache does no I/O;
//! before a page ID is reused, the caller must invalidate it ([`Cache::forget`]).
//!
//! Beyond its default size the cache grows only with the file, so a small file needs little memory
//! whatever the configured limit.
//!
//! Invariants: `bytes(shard) <= capacity(shard)`; a page is in at most one slot; the content cached
//! for an ID is correct for every view that can reach that ID.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use types::locked;

use crate::options::CACHE_BYTES_DEFAULT;
use crate::page::{Page, PageId};

const SHARDS_MAX: usize = 16;
/// No shard is smaller than this unless the whole cache is.
const SHARD_BYTES_MIN: usize = 256 << 10;
/// The memory overhead of a cached page: slot, map entry, page struct and reference counts.
const OVERHEAD_BYTES: usize = 192;
/// The cache may grow to the file's size divided by this. That is a few times the size of all
/// branches.
const FILE_DIVISOR: u64 = 32;
const LEAF_CREDITS: u8 = 1;
const BRANCH_CREDITS: u8 = 6;
/// A full shard admits one in this many scattered leaves. A long list then evicts little, and the
/// leaves of a list that is repeated still end up in the cache.
const ADMISSION_INTERVAL: u32 = 16;

/// A sharded cache of parsed pages.
pub(crate) struct Cache {
    shards: Vec<Mutex<Shard>>,
    bytes_max: usize,
    /// The current capacity of each shard, which never shrinks.
    shard_bytes: AtomicUsize,
}

impl Cache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let shards = (bytes_max / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX);
        let shard_bytes = AtomicUsize::new(bytes_max.min(CACHE_BYTES_DEFAULT) / shards);
        let shards = std::iter::repeat_with(Mutex::default).take(shards).collect();
        Self { shards, bytes_max, shard_bytes }
    }

    /// Raises the capacity to that for a file of this size.
    pub(crate) fn fit(&self, file_bytes: u64) {
        let bytes = (file_bytes / FILE_DIVISOR).min(self.bytes_max as u64) as usize;
        self.shard_bytes.fetch_max(bytes / self.shards.len(), Ordering::Relaxed);
    }

    fn shard(&self, id: PageId) -> MutexGuard<'_, Shard> {
        let index = (spread(id.0) >> 32) as usize % self.shards.len();
        // A panic under this lock can at worst leave a page uncached.
        locked(&self.shards[index])
    }

    pub(crate) fn get(&self, id: PageId) -> Option<Arc<Page>> {
        self.shard(id).get(id)
    }

    pub(crate) fn contains(&self, id: PageId) -> bool {
        self.shard(id).index.contains_key(&id)
    }

    /// Counts a page that a scattered read has missed, and returns whether to cache it.
    pub(crate) fn request_admission(&self, page: &Page) -> bool {
        self.shard(page.id()).request_admission(page, self.shard_bytes.load(Ordering::Relaxed))
    }

    /// Caches a page, unless it is too large for its shard.
    pub(crate) fn insert(&self, page: &Arc<Page>) {
        self.shard(page.id()).insert(page, self.shard_bytes.load(Ordering::Relaxed));
    }

    /// Invalidates a page whose ID is about to be reused.
    pub(crate) fn forget(&self, id: PageId) {
        self.shard(id).remove(id);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.shards.iter().map(|shard| locked(shard).bytes).sum()
    }
}

#[derive(Default)]
struct Shard {
    slots: Vec<Option<Slot>>,
    empty: Vec<usize>,
    /// Only looked up, never iterated.
    index: HashMap<PageId, usize, BuildHasherDefault<IdHasher>>,
    hand: usize,
    bytes: usize,
    /// The scattered leaves that found the shard full, modulo [`ADMISSION_INTERVAL`].
    candidates: u32,
    last_candidate: PageId,
}

struct Slot {
    page: Arc<Page>,
    credits: u8,
}

impl Slot {
    fn credits_of(page: &Page) -> u8 {
        if page.is_leaf() { LEAF_CREDITS } else { BRANCH_CREDITS }
    }
}

/// The bytes that a page counts against the capacity.
fn charge(page: &Page) -> usize {
    page.len() + OVERHEAD_BYTES
}

/// One large value must not evict everything else.
fn is_too_large(page: &Page, shard_bytes: usize) -> bool {
    charge(page) > shard_bytes / 4
}

impl Shard {
    fn get(&mut self, id: PageId) -> Option<Arc<Page>> {
        let slot = self.slots[*self.index.get(&id)?].as_mut()?;
        slot.credits = Slot::credits_of(&slot.page);
        Some(Arc::clone(&slot.page))
    }

    fn request_admission(&mut self, page: &Page, bytes_max: usize) -> bool {
        if is_too_large(page, bytes_max) {
            return false;
        }

        let has_room = self.bytes + charge(page) <= bytes_max;
        // Keys that were written together, and are read one by one, miss the same leaf again.
        if has_room || !page.is_leaf() || page.id() == self.last_candidate {
            return true;
        }

        self.last_candidate = page.id();
        self.candidates = (self.candidates + 1) % ADMISSION_INTERVAL;
        self.candidates == 0
    }

    fn insert(&mut self, page: &Arc<Page>, bytes_max: usize) {
        if is_too_large(page, bytes_max) {
            return;
        }

        self.remove(page.id());
        while self.bytes + charge(page) > bytes_max {
            self.evict_one();
        }

        let slot = Some(Slot { page: Arc::clone(page), credits: Slot::credits_of(page) });
        let place = match self.empty.pop() {
            Some(place) => {
                self.slots[place] = slot;
                place
            }
            None => {
                self.slots.push(slot);
                self.slots.len() - 1
            }
        };
        self.index.insert(page.id(), place);
        self.bytes += charge(page);
    }

    /// Advances the hand until a page is evicted. Terminates because the shard is not empty.
    fn evict_one(&mut self) {
        loop {
            self.hand = (self.hand + 1) % self.slots.len();
            match &mut self.slots[self.hand] {
                Some(slot) if slot.credits == 0 => {
                    let id = slot.page.id();
                    return self.remove(id);
                }
                Some(slot) => slot.credits -= 1,
                None => {}
            }
        }
    }

    fn remove(&mut self, id: PageId) {
        let Some(place) = self.index.remove(&id) else { return };
        if let Some(slot) = self.slots[place].take() {
            self.bytes -= charge(&slot.page);
            self.empty.push(place);
        }
    }
}

/// Scatters consecutive page IDs (Fibonacci hashing, Knuth vol. 3, 6.4).
pub(crate) const fn spread(id: u64) -> u64 {
    let product = id.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 29)
}

/// A hasher for numbers that no client chooses, such as page IDs.
#[derive(Default)]
pub(crate) struct IdHasher(u64);

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, id: u64) {
        self.0 = spread(self.0 ^ id);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::page::{Header, Kind};

    fn page(id: u64, kind: Kind) -> Arc<Page> {
        let mut bytes = vec![0; 4096];
        Header { id: PageId(id), kind, count: 0, overflow: 0 }.write(&mut bytes);
        if kind == Kind::Branch {
            bytes[10] = 1;
            bytes[16] = 16;
            bytes[20] = 1;
        }
        Arc::new(Page::parse(Bytes::from(bytes), PageId(id)).unwrap())
    }

    #[test]
    fn cache_stays_within_its_capacity() {
        for bytes_max in [0, 5_000, 100_000, 3 << 20] {
            let cache = Cache::new(bytes_max);
            for id in 2..3000 {
                cache.insert(&page(id, Kind::Leaf));
                assert!(cache.bytes() <= bytes_max);
            }
        }
    }

    #[test]
    fn cache_exceeds_the_default_size_only_for_a_large_file_and_up_to_its_limit() {
        let mebibytes = |bytes_max, file_bytes| {
            let cache = Cache::new(bytes_max);
            cache.fit(file_bytes);
            (2..20_000).for_each(|id| cache.insert(&page(id, Kind::Leaf)));
            cache.bytes().div_ceil(1 << 20)
        };
        assert_eq!(mebibytes(64 << 20, 1 << 30), 32);
        assert_eq!(mebibytes(64 << 20, 3 << 29), 48);
        assert_eq!(mebibytes(64 << 20, 20 << 30), 64);
        assert_eq!(mebibytes(8 << 20, 20 << 30), 8);
    }

    #[test]
    fn branches_outlive_a_stream_of_leaves() {
        let cache = Cache::new(200_000);
        let branch = page(2, Kind::Branch);
        cache.insert(&branch);
        for id in 3..2000 {
            cache.insert(&page(id, Kind::Leaf));
            if id % 30 == 0 {
                assert!(cache.get(PageId(2)).is_some(), "after {id}");
            }
        }
        assert!(cache.get(PageId(3)).is_none());
    }

    #[test]
    fn invalidated_page_is_removed_and_can_be_reinserted() {
        let cache = Cache::new(1 << 20);
        for _ in 0..3 {
            cache.insert(&page(9, Kind::Leaf));
            cache.insert(&page(9, Kind::Leaf));
            assert!(cache.get(PageId(9)).is_some());
            cache.forget(PageId(9));
            assert!(cache.get(PageId(9)).is_none());
        }
        assert_eq!(cache.bytes(), 0);
    }
}
