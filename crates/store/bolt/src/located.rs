//! Reads values at their [locations](crate::locations), without their leaves.
//!
//! Invariant: no value is returned unless it matches the checksum of its location.

use crate::error::{Fault, Result};
use crate::file::{PageFile, Wait};
use crate::locations::{Location, LocationLimits, Locations};
use crate::page::PageId;
use crate::view::View;

/// Values that are at most this far apart share a read. The gap between two leaves is mostly less.
const GAP_BYTES_MAX: u64 = 5 << 10;
/// The longest shared read.
const SHARED_READ_BYTES_MAX: u64 = 64 << 10;
/// Copying a longer value out of a shared read costs more than a read of its own.
const SHARING_VALUE_BYTES_MAX: usize = 12 << 10;

/// A value to read, and its position in the output.
pub type LocatedRead = (Location, usize);

impl View {
    /// The table of locations, if the file is large enough to use it.
    pub(crate) fn locations(&self) -> Option<&Locations> {
        let is_used =
            |table: &&Locations| self.size_bytes() >= table.locating.limits.file_bytes_min;
        self.file().locations().filter(is_used)
    }

    /// The limits of the table of locations; `None` if this state has no locations.
    #[must_use]
    pub fn location_limits(&self) -> Option<LocationLimits> {
        self.locations().map(|table| table.locating.limits)
    }

    /// The memory that the file's table of locations takes now.
    #[must_use]
    pub fn location_bytes(&self) -> usize {
        self.file().locations().map_or(0, Locations::bytes)
    }

    /// The location of the value whose key has this [name](crate::Locating::name), if it is known.
    #[must_use]
    pub fn locate(&self, name: u64) -> Option<Location> {
        self.locations()?.get(name, self.txid())
    }

    /// Whether the OS is known to have the start of a value in its page cache.
    #[must_use]
    pub fn is_in_os_cache(&self, location: Location) -> bool {
        let file = self.file();
        file.require_non_blocking_reads().is_ok()
            && file.fill(first_page(file, location), location.offset, &mut [0], Wait::Never).is_ok()
            // The read may have shown that the file system cannot tell.
            && file.require_non_blocking_reads().is_ok()
    }

    /// Reads each value to its position in `out`, and verifies it. This view must have
    /// [found](Self::locate) the locations. Reorders `reads`.
    ///
    /// # Errors
    /// If a value cannot be read or is corrupt. Unless `may_wait` is true, also if the device is
    /// needed, with an error for which [`would_block`](crate::Error::would_block) holds.
    pub fn read_located(
        &self,
        reads: &mut [LocatedRead],
        out: &mut [u8],
        may_wait: bool,
    ) -> Result<()> {
        let file = self.file();
        file.check_not_corrupt()?;
        reads.sort_unstable_by_key(|(location, _)| location.offset);

        // Read what the OS has, and have it fetch the rest in parallel.
        let mut reader = Reader { file, out, shared: Vec::new() };
        let mut missing = Vec::new();
        for neighbors in split_into_neighbors(reads) {
            let cached = file.require_non_blocking_reads();
            match cached.and_then(|()| reader.read(neighbors, Wait::Never)) {
                Err(error) if error.would_block() && may_wait => {
                    file.read_bytes_ahead(extent(neighbors));
                    missing.push(neighbors);
                }
                result => result?,
            }
        }

        missing.into_iter().try_for_each(|neighbors| reader.read(neighbors, Wait::Allowed))
    }
}

/// Splits reads in the order of the file into groups, each of which takes one call of the OS.
fn split_into_neighbors(mut reads: &[LocatedRead]) -> impl Iterator<Item = &[LocatedRead]> {
    std::iter::from_fn(move || {
        let start = reads.first()?.0.offset;
        let is_neighbor = |pair: &&[LocatedRead]| {
            let [(before, _), (next, _)] = **pair else { return false };
            next.offset <= before.end() + GAP_BYTES_MAX
                && next.end() - start <= SHARED_READ_BYTES_MAX
                && before.value_len().max(next.value_len()) <= SHARING_VALUE_BYTES_MAX
        };
        let count = 1 + reads.windows(2).take_while(is_neighbor).count();
        reads.split_off(..count)
    })
}

/// The bytes of the file from the first of some neighbors to the last.
fn extent(neighbors: &[LocatedRead]) -> std::ops::Range<u64> {
    let ends = neighbors.iter().map(|(location, _)| location.end());
    neighbors[0].0.offset..ends.max().unwrap_or_default()
}

const fn first_page(file: &PageFile, location: Location) -> PageId {
    PageId(location.offset / file.page_size() as u64)
}

struct Reader<'a> {
    file: &'a PageFile,
    out: &'a mut [u8],
    /// The buffer of shared reads.
    shared: Vec<u8>,
}

impl Reader<'_> {
    fn read(&mut self, neighbors: &[LocatedRead], wait: Wait) -> Result<()> {
        let extent = extent(neighbors);
        let page = first_page(self.file, neighbors[0].0);
        let len = (extent.end - extent.start) as usize;

        if let [(_, at)] = *neighbors {
            self.file.fill(page, extent.start, &mut self.out[at..][..len], wait)?;
        } else {
            self.shared.resize(len.max(self.shared.len()), 0);
            self.file.fill(page, extent.start, &mut self.shared[..len], wait)?;
            for &(location, at) in neighbors {
                let start = (location.offset - extent.start) as usize;
                let value = &self.shared[start..][..location.value_len()];
                self.out[at..][..value.len()].copy_from_slice(value);
            }
        }

        neighbors.iter().try_for_each(|read| self.verify(*read))
    }

    fn verify(&self, (location, at): LocatedRead) -> Result<()> {
        let found = crc32c::crc32c(&self.out[at..][..location.value_len()]);
        if found == location.checksum {
            return Ok(());
        }

        // Only the mismatch of a page marks the file as corrupt, which starts its repair.
        let first = first_page(self.file, location);
        let len = (location.end() - self.file.offset(first)) as usize;
        let mut pages = vec![0; len.next_multiple_of(self.file.page_size())];
        self.file.read_bytes(first, self.file.offset(first), &mut pages)?;
        self.file.verify_checksums(first, &pages)?;

        let expected = format!("a value with checksum {:08x}", location.checksum);
        Err(Fault::new(0, expected, format!("{found:08x}")).at(self.file.path(), location.offset))
    }
}
