//! A bounded table of where the values of one bucket are in the file.
//!
//! A list of scattered values would otherwise descend the tree for each, and read and verify a
//! whole leaf of which it needs a sixth. With a *location*, it reads the value's bytes alone. The
//! table is only in memory, and a value without a location is read through its leaf.
//!
//! A location must never outlive its leaf. Suppose that a commit moves a value, and a later commit
//! gives the old leaf's pages to other values. A reader of the old location would get those bytes,
//! and a client can choose a value that has the same checksum. Three rules prevent that:
//!
//! 1. A commit removes the locations in the leaves that it frees, before its state has a view.
//! 2. A location has a transaction in whose state its leaf exists. Earlier views ignore it.
//! 3. A reader adds locations only while its view is the newest. A later commit may have freed the
//!    leaf already, and would not remove them again.
//!
//! So if a view finds a location, the leaf existed in that view's state or an earlier one, and no
//! commit up to that state has freed it. The view therefore reaches the leaf, and keeps its pages
//! from being reused. Each file has its own table, so another file's offsets never apply.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use types::locked;

use crate::cache::{IdHasher, spread};
use crate::page::{Page, Txid};

/// A longer value has a leaf of its own, and is [read in parts](crate::Cursor::value_part).
pub(crate) const VALUE_BYTES_MAX: usize = 64 << 10;
/// The most slots of a shard. Its readers wait while it grows, which takes microseconds.
const SHARD_SLOTS: usize = 4096;
/// The most locations of a shard. The free slots keep it from being rebuilt often.
const SHARD_LOCATIONS: usize = SHARD_SLOTS / 4 * 3;
/// A slot has one control byte besides its entry.
const SLOT_BYTES: usize = size_of::<(u64, Location)>() + 1;

/// Which values of a file get locations.
#[derive(Clone, Copy, Debug)]
pub struct Locating {
    /// The bucket that holds them.
    pub bucket: &'static [u8],
    /// The number that names a key in the table; `None` if its value gets no location. No two keys
    /// may have the same.
    pub name: fn(&[u8]) -> Option<u64>,
    /// The thresholds.
    pub limits: LocationLimits,
}

/// The size of the table of locations, and where it begins to pay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocationLimits {
    /// The most memory that the table takes. If it is full, further values get no locations.
    pub memory_bytes: usize,
    /// Shorter values get no locations, which would take a twentieth of their size or more.
    pub value_bytes_min: usize,
    /// A smaller file is read through its leaves, because they fit the page cache. Its commits
    /// still add locations, which the first lists would lack once it has grown.
    pub file_bytes_min: u64,
    /// A shorter list reads leaves. If it is repeated, it then finds them in the page cache.
    pub list_bytes_min: usize,
}

impl Default for LocationLimits {
    fn default() -> Self {
        Self {
            memory_bytes: 32 << 20,
            value_bytes_min: 1 << 10,
            file_bytes_min: crate::CACHE_BYTES_DEFAULT as u64,
            list_bytes_min: 512 << 10,
        }
    }
}

/// Where a value is. Only the view that has [found](crate::View::locate) it may read it.
#[derive(Clone, Copy, Debug)]
pub struct Location {
    pub(crate) offset: u64,
    len: u32,
    /// The value's CRC-32C. The checksums of pages cannot verify a part of a page.
    pub(crate) checksum: u32,
    /// A transaction in whose state the leaf exists.
    since: Txid,
}

impl Location {
    /// The length of the value.
    #[must_use]
    pub const fn value_len(self) -> usize {
        self.len as usize
    }

    pub(crate) const fn end(self) -> u64 {
        self.offset + self.len as u64
    }
}

type Shard = HashMap<u64, Location, BuildHasherDefault<IdHasher>>;

/// Whether a shard lacks a name, and has room for it.
fn admits(shard: &Shard, name: u64) -> bool {
    shard.len() < SHARD_LOCATIONS && !shard.contains_key(&name)
}

/// The locations of one file, by name.
pub(crate) struct Locations {
    pub(crate) locating: Locating,
    /// Only looked up, never iterated.
    shards: Vec<Mutex<Shard>>,
    /// The last transaction that has begun to change the table.
    newest: AtomicU64,
}

impl Locations {
    /// An empty table for a file whose newest state is that of `txid`. `None` if the memory is too
    /// small for one.
    pub(crate) fn new(locating: Locating, txid: Txid) -> Option<Self> {
        let count = locating.limits.memory_bytes / (SHARD_SLOTS * SLOT_BYTES);
        let shards = std::iter::repeat_with(Mutex::default).take(count).collect();
        (count > 0).then(|| Self { locating, shards, newest: AtomicU64::new(txid.0) })
    }

    fn shard(&self, name: u64) -> MutexGuard<'_, Shard> {
        // The lower bits choose the slot.
        locked(&self.shards[(spread(name) >> 42) as usize % self.shards.len()])
    }

    /// The location of a value for a view of `txid`.
    pub(crate) fn get(&self, name: u64, txid: Txid) -> Option<Location> {
        self.shard(name).get(&name).copied().filter(|location| location.since <= txid)
    }

    /// The name of a leaf's value, if that can have a location.
    fn name(&self, leaf: &Page, index: usize) -> Option<u64> {
        let lengths = self.locating.limits.value_bytes_min..VALUE_BYTES_MAX;
        let can_have = lengths.contains(&leaf.value(index).len()) && !leaf.is_bucket(index);
        if can_have { (self.locating.name)(leaf.key(index)) } else { None }
    }

    /// The names of a leaf's values that can have a location.
    pub(crate) fn names<'a>(&'a self, leaf: &'a Page) -> impl Iterator<Item = u64> + 'a {
        (0..leaf.count()).filter_map(|index| self.name(leaf, index))
    }

    /// Whether a view of `txid` could [add](Self::add) a location for a leaf's value.
    pub(crate) fn lacks(&self, leaf: &Page, index: usize, txid: Txid) -> bool {
        self.is_newest(txid)
            && self.name(leaf, index).is_some_and(|name| admits(&self.shard(name), name))
    }

    fn is_newest(&self, txid: Txid) -> bool {
        self.newest.load(Ordering::Relaxed) == txid.0
    }

    /// Applies a durable commit, before its state has a view. `freed` has the names in the leaves
    /// that it frees, and `written` its new leaves, each with its offset.
    pub(crate) fn commit<'a>(
        &self,
        txid: Txid,
        freed: &[u64],
        written: impl Iterator<Item = (&'a Page, u64)>,
    ) {
        // A reader compares this under a shard's lock. So it either adds a location before the
        // removal below, or sees that its view is outdated.
        self.newest.store(txid.0, Ordering::Relaxed);

        env::planted!("stale-location", freed = &freed[..0]);
        for name in freed {
            self.shard(*name).remove(name);
        }
        for (leaf, offset) in written {
            self.add(leaf, 0..leaf.count(), offset, txid);
        }
    }

    /// Adds the missing locations of some values of a verified leaf at `offset`, which the state of
    /// `txid` has. Does nothing unless that state is the newest.
    pub(crate) fn add(&self, leaf: &Page, indexes: Range<usize>, offset: u64, txid: Txid) {
        for index in indexes {
            let Some(name) = self.name(leaf, index) else { continue };
            let mut shard = self.shard(name);
            if !self.is_newest(txid) {
                return;
            }
            if !admits(&shard, name) {
                continue;
            }

            let value = leaf.value(index);
            let location = Location {
                offset: offset + leaf.value_offset(index),
                len: value.len() as u32,
                checksum: crc32c::crc32c(value),
                since: txid,
            };
            shard.insert(name, location);

            // After many removals, a map grows although it has room.
            if shard.capacity() > SHARD_SLOTS {
                shard.shrink_to(SHARD_LOCATIONS);
            }
        }
    }

    /// Frees the table for good, so that it and the table of the next file share one budget.
    pub(crate) fn close(&self) {
        self.newest.store(u64::MAX, Ordering::Relaxed);
        for shard in &self.shards {
            *locked(shard) = Shard::default();
        }
    }

    /// The memory that the table takes now.
    pub(crate) fn bytes(&self) -> usize {
        let capacities = self.shards.iter().map(|shard| locked(shard).capacity());
        let used = capacities.filter(|capacity| *capacity > 0);
        used.map(|capacity| capacity.next_power_of_two() * SLOT_BYTES).sum()
    }
}
