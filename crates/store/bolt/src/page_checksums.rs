//! A checksum for each page, kept in a side file that other programs ignore.
//!
//! ```text
//! sector 0   "oxetcdcs"  version u32  page size u32  3 * (transaction u64, meta checksum u64)
//! sector 1   the same
//! sector n   125 checksums u32, of the pages from (n - 2) * 125 on; 0: not known
//!            the transaction u64 that was durable when the sector was written
//! ```
//! Each sector ends with a CRC-32C of its other bytes and its number. All integers are
//! little-endian.
//!
//! The checksums of a transaction's pages are durable before its meta page is written. Those pages
//! are unreachable from the previous state, so after a power loss in between, the file is still
//! valid for that state. The header lists the states for which the file is valid. If the database
//! is in any other state, another program has written to it, and the checksums are recomputed. The
//! header is stored twice, because losing it would leave all pages unprotected; the newer copy
//! wins.
//!
//! Invariants: a known checksum of a page reachable from the newest state or a live view is
//! correct, and free pages have no checksum; a mismatch counts only if the page was not written
//! between reading its bytes and reading its checksum ([`PageChecksums::block_writes`]).

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use env::{Disk, File, OpenMode};
use types::locked;

use crate::error::{Error, READ, Result};
use crate::meta::Meta;
use crate::page::{PageId, u32_at, u64_at};
use crate::raw_file::RawFile;

const SECTOR: usize = 512;
const CRC_AT: usize = SECTOR - 4;
const STAMP_AT: usize = CRC_AT - 8;
const PER_SECTOR: usize = STAMP_AT / 4;
const MAGIC: &[u8; 8] = b"oxetcdcs";
const VERSION: u32 = 3;
/// The number of header copies.
const HEADERS: usize = 2;
/// The value stored for a page without a checksum.
const UNKNOWN: u32 = 0;

/// Transactions written with checksums have IDs from this value on. bbolt restarts at 0 in each
/// file that it defragments, and could otherwise reproduce one of oxetcd's meta pages over
/// different pages.
const GUARDED: u64 = 1 << 32;
/// The transaction IDs that other programs use. IDs 0 and 1 belong to a file that is still empty.
pub(crate) const UNGUARDED: Range<u64> = 2..GUARDED;

/// Maps a transaction ID into the guarded range. The parity, and so the meta page, stays the same.
pub(crate) const fn guarded(txid: u64) -> u64 {
    if txid < GUARDED { txid + GUARDED } else { txid }
}

/// Identifies a state of the database: its transaction ID and its meta page's checksum.
pub(crate) type StateId = (u64, u64);

/// How the checksum file relates to the current state of the database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ChecksumState {
    /// The file is valid for this state, except that the checksums of the `missing` pages may be
    /// lost. `is_intact` means that nothing is lost, including either header copy.
    Valid { missing: Vec<Range<u64>>, is_intact: bool },
    /// The database has lost a newer state, which had this transaction ID.
    RolledBack(u64),
    /// Another program has written to the database, or the checksum file does not exist.
    Stale,
}

/// A page whose checksum does not match.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mismatch {
    pub(crate) page: PageId,
    pub(crate) expected: u32,
    pub(crate) found: u32,
}

/// The checksums of an open database.
pub(crate) struct PageChecksums {
    page_size: usize,
    known: RwLock<Vec<u32>>,
    /// Held exclusively to write pages, and shared to read pages that may be written concurrently.
    writing: RwLock<()>,
    /// Whether the checksums of free pages have been dropped, so that any page can be verified.
    knows_free_pages: AtomicBool,
    /// Whether the checksum file was corrupt or stale, so that pages were accepted unverified.
    pub(crate) were_lost: bool,
    side: Mutex<SideFile>,
}

/// The checksum file, and the sectors that have not been written to it yet.
#[derive(Default)]
struct SideFile {
    file: Option<(Arc<dyn File>, PathBuf)>,
    /// The groups of [`PER_SECTOR`] checksums that have changed since they were written.
    stale: BTreeSet<usize>,
    /// The previous, the base and the next state, as in the header.
    states: [StateId; 3],
}

impl PageChecksums {
    /// Creates an empty set of checksums without a file.
    pub(crate) fn new(page_size: usize) -> Self {
        Self {
            page_size,
            known: RwLock::default(),
            writing: RwLock::default(),
            knows_free_pages: AtomicBool::new(false),
            were_lost: false,
            side: Mutex::default(),
        }
    }

    /// Opens the checksum file of a database. A missing file is created if there is disk space.
    pub(crate) fn open(
        disk: &dyn Disk,
        path: &Path,
        raw: &RawFile<'_>,
    ) -> Result<(Self, ChecksumState)> {
        let exists = disk.exists(path).map_err(|source| Error::io(path, "look for", source))?;
        match Self::open_file(disk, path, raw, !exists) {
            Err(error) if !exists && error.is_disk_full() => {
                // Without the file, the checksums are kept in memory only.
                let _ = remove(disk, path);
                Ok((Self::new(raw.meta.page_size as usize), ChecksumState::Stale))
            }
            opened => opened,
        }
    }

    fn open_file(
        disk: &dyn Disk,
        path: &Path,
        raw: &RawFile<'_>,
        is_new: bool,
    ) -> Result<(Self, ChecksumState)> {
        let failed = |action| move |source| Error::io(path, action, source);
        let file = disk.open(path, OpenMode::Create).map_err(failed("open"))?;
        let (sums, status) = Self::read(&*file, path, &raw.meta)?;

        let [_, (base, _), _] = sums.side().states;
        // A file written by another program may have a lower transaction ID, but has both meta
        // pages.
        if status == ChecksumState::Stale && raw.meta.txid.0 < base && !raw.has_both_metas() {
            return Ok((sums, ChecksumState::RolledBack(base)));
        }

        if is_new {
            sync_parent_dir(disk, path)?;
        }
        if status == ChecksumState::Stale && file.len().map_err(failed("read the size of"))? > 0 {
            // A power loss must not leave a new header with old checksums.
            file.set_len(0).and_then(|()| file.sync_all()).map_err(failed("empty"))?;
        }
        sums.side().file = Some((file, path.to_path_buf()));
        Ok((sums, status))
    }

    /// Loads a checksum file and compares it with the state `meta`. The result is not attached to
    /// the file.
    pub(crate) fn read(file: &dyn File, path: &Path, meta: &Meta) -> Result<(Self, ChecksumState)> {
        // The OS page cache may hold data that an earlier process failed to sync, so read from
        // disk.
        file.sync_data().map_err(|source| Error::io(path, "sync", source))?;
        Self::load(file, path, meta)
    }

    /// [`Self::read`] without its sync, which a read-only file system may refuse.
    pub(crate) fn load(file: &dyn File, path: &Path, meta: &Meta) -> Result<(Self, ChecksumState)> {
        let sectors = (meta.high_water as usize).div_ceil(PER_SECTOR) + HEADERS;
        let mut bytes = vec![0; sectors * SECTOR];
        let len = file.len().map_err(|source| Error::io(path, "read the size of", source))?;
        file.forget_cached(0, len);
        file.read_at(&mut bytes, 0).map_err(|source| Error::io(path, READ, source))?;

        let mut sums = Self::new(meta.page_size as usize);
        let mut corrected = Vec::new();
        for (number, sector) in bytes.chunks_exact_mut(SECTOR).enumerate() {
            if correct_bit_flip(number, sector) {
                corrected.push(number);
            }
        }
        // The next store writes the corrected sectors back. It always writes the headers.
        sums.side().stale.extend(corrected.iter().filter_map(|number| number.checked_sub(HEADERS)));

        let status = sums.load_sectors(&bytes, meta, corrected.is_empty());
        sums.were_lost = match &status {
            ChecksumState::Valid { missing, .. } => !missing.is_empty(),
            _ => len > 0,
        };
        Ok((sums, status))
    }

    /// Compares the newer header with the state `meta`, and loads the checksums if they are valid
    /// for it. `is_uncorrected` is false if a flipped bit was corrected in `bytes`.
    fn load_sectors(&self, bytes: &[u8], meta: &Meta, is_uncorrected: bool) -> ChecksumState {
        let mut sectors = bytes.chunks_exact(SECTOR).enumerate();
        let headers = sectors.by_ref().take(HEADERS);
        let headers: Vec<[StateId; 3]> = headers
            .filter(|(number, header)| is_intact(*number, header))
            .filter_map(|(_, header)| read_header(header, self.page_size))
            .collect();
        let newest = headers.iter().max_by_key(|[_, base, next]| (base.0, next.0));
        let Some(states @ [before, base, next]) = newest.copied() else {
            return ChecksumState::Stale;
        };
        self.side().states = states;

        let current = meta.state_id();
        if current != base && current != next {
            return if current == before {
                ChecksumState::RolledBack(base.0)
            } else {
                ChecksumState::Stale
            };
        }

        let mut known = self.known_mut();
        let mut missing = Vec::new();
        for (number, sector) in sectors {
            let is_intact = is_intact(number, sector);
            // A power loss may persist a sector but not its header. The sector then describes pages
            // that were reused.
            if is_intact && u64_at(sector, STAMP_AT) > current.0 {
                return ChecksumState::RolledBack(u64_at(sector, STAMP_AT));
            }
            // Both halves of a sector torn by a failed write are valid for the pages of this state.
            known.extend((0..STAMP_AT).step_by(4).map(|at| u32_at(sector, at)));
            if !is_intact {
                let first = (number - HEADERS) * PER_SECTOR;
                missing.push(first as u64..(first + PER_SECTOR) as u64);
            }
        }
        // An interrupted commit may or may not have written the pages beyond the high-water mark.
        known.truncate(meta.high_water as usize);

        let is_intact = is_uncorrected
            && missing.is_empty()
            && headers.len() == HEADERS
            && headers[0] == headers[1];
        ChecksumState::Valid { missing, is_intact }
    }

    /// Whether the loaded file had a valid header.
    pub(crate) fn has_header(&self) -> bool {
        self.side().states != [StateId::default(); 3]
    }

    /// The checksums by page ID.
    pub(crate) fn known(&self) -> RwLockReadGuard<'_, Vec<u32>> {
        // A panic cannot leave the checksums half updated.
        self.known.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn known_mut(&self) -> RwLockWriteGuard<'_, Vec<u32>> {
        self.known.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn side(&self) -> MutexGuard<'_, SideFile> {
        locked(&self.side)
    }

    /// Blocks page writes while the guard is held.
    pub(crate) fn block_writes(&self) -> RwLockReadGuard<'_, ()> {
        self.writing.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the free pages are known, so that any page can be verified.
    pub(crate) fn knows_free_pages(&self) -> bool {
        self.knows_free_pages.load(Ordering::Acquire)
    }

    /// Drops the checksums of all free pages, which an interrupted commit may or may not have
    /// written. `free` must be complete.
    pub(crate) fn set_free_pages(&self, free: impl Iterator<Item = Range<u64>>) {
        self.forget(free);
        self.knows_free_pages.store(true, Ordering::Release);
    }

    /// Drops the checksums of pages that have become free.
    pub(crate) fn forget(&self, free: impl Iterator<Item = Range<u64>>) {
        let mut known = self.known_mut();
        for id in free.flatten() {
            if let Some(sum) = known.get_mut(id as usize) {
                *sum = UNKNOWN;
            }
        }
    }

    /// The first page in `bytes` whose checksum does not match.
    pub(crate) fn mismatch(&self, first: u64, bytes: &[u8]) -> Option<Mismatch> {
        let known = self.known();
        for (id, page) in (first..).zip(bytes.chunks_exact(self.page_size)) {
            let expected = known.get(id as usize).copied().unwrap_or(UNKNOWN);
            if expected == UNKNOWN {
                continue;
            }
            let found = checksum(page);
            if found != expected {
                return Some(Mismatch { page: PageId(id), expected, found });
            }
        }
        None
    }

    /// Records the checksums of the pages in `buffers`, and calls `write` under the write lock.
    pub(crate) fn write<T>(
        &self,
        first: u64,
        buffers: &[IoSlice<'_>],
        write: impl FnOnce() -> T,
    ) -> T {
        let pages = buffers.iter().flat_map(|buffer| buffer.chunks(self.page_size));
        let sums: Vec<u32> = pages.map(checksum).collect();
        // Under the lock, a reader in `block_writes` sees both the old page and its old checksum,
        // or both new ones.
        let _writing = self.writing.write().unwrap_or_else(PoisonError::into_inner);
        self.record(first, &sums);
        write()
    }

    /// Computes checksums for the pages that have none, accepting their current content.
    pub(crate) fn adopt(&self, first: u64, bytes: &[u8]) {
        let known = |id: usize| self.known().get(id).copied().filter(|sum| *sum != UNKNOWN);
        let pages = (first as usize..).zip(bytes.chunks(self.page_size));
        let sums: Vec<u32> =
            pages.map(|(id, page)| known(id).unwrap_or_else(|| checksum(page))).collect();
        self.record(first, &sums);
    }

    fn record(&self, first: u64, sums: &[u32]) {
        let first = first as usize;
        let end = first + sums.len();
        let mut known = self.known_mut();
        if known.len() < end {
            known.resize(end, UNKNOWN);
        }
        known[first..end].copy_from_slice(sums);
        // Release `known` before locking `side`, because `store` locks them in the other order.
        drop(known);

        self.side().stale.extend(first / PER_SECTOR..end.div_ceil(PER_SECTOR));
    }

    /// Persists all checksums as valid for the state `base` and its successor `next`.
    pub(crate) fn store(&self, base: StateId, next: StateId) -> Result<()> {
        let side = &mut *self.side();
        let Some((file, path)) = &side.file else { return Ok(()) };

        // The header also names the state before `base`, so that an open can detect a lost commit.
        let before = match side.states {
            [before, last, _] if last == base => before,
            [_, before, last] if last == base => before,
            _ => base,
        };
        side.states = [before, base, next];

        let written = {
            let known = self.known();
            write_sectors(&**file, &side.stale, &known, base.0)
                .and_then(|()| file.write_at(&headers(self.page_size, side.states), 0))
                .and_then(|()| file.sync_data())
        };
        written.map_err(|source| Error::io(path, "write", source))?;
        side.stale.clear();
        Ok(())
    }

    /// Creates a checksum file for a database, which must not be written concurrently.
    pub(crate) fn attach(&self, disk: &dyn Disk, path: &Path, raw: &RawFile<'_>) -> Result<()> {
        // Remove any earlier file, so that none of its sectors survive.
        remove(disk, path)?;
        let file = disk.open(path, OpenMode::CreateNew);
        let file = file.map_err(|source| Error::io(path, "create", source))?;

        let stale = (0..self.known().len().div_ceil(PER_SECTOR)).collect();
        let file = Some((file, path.to_path_buf()));
        *self.side() = SideFile { file, stale, ..SideFile::default() };
        self.store_first(raw)?;
        sync_parent_dir(disk, path)
    }

    /// Updates the path after the checksum file was renamed.
    pub(crate) fn moved_to(&self, path: &Path) {
        if let Some((_, name)) = &mut self.side().file {
            path.clone_into(name);
        }
    }

    /// Persists newly computed checksums of all pages. If the disk is full, continues without the
    /// file: the in-memory checksums still protect the pages, and the next open recreates the file.
    pub(crate) fn persist_unless_disk_full(
        &self,
        disk: &dyn Disk,
        path: &Path,
        raw: &RawFile<'_>,
    ) -> Result<()> {
        match self.store_first(raw) {
            Err(error) if error.is_disk_full() => {
                self.side().file = None;
                // If the removal fails, the remaining content is valid for this state and no other.
                let _ = remove(disk, path);
                Ok(())
            }
            written => written,
        }
    }

    /// Writes the initial header. It includes the older state, so that losing the newer meta page
    /// is not mistaken for a write by another program: in a copied file, the older state may have
    /// only some of the rows.
    fn store_first(&self, raw: &RawFile<'_>) -> Result<()> {
        let state = raw.meta.state_id();
        self.side().states = [raw.older.state_id(), state, state];
        self.store(state, state)
    }
}

/// Durably removes a checksum file, if it exists.
pub(crate) fn remove(disk: &dyn Disk, path: &Path) -> Result<()> {
    match disk.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(Error::io(path, "remove", source)),
        Ok(()) => sync_parent_dir(disk, path),
    }
}

/// Syncs the parent directory, which makes the creation, rename or removal of `path` durable.
pub(crate) fn sync_parent_dir(disk: &dyn Disk, path: &Path) -> Result<()> {
    let Some(dir) = path.parent() else { return Ok(()) };
    disk.sync_dir(dir).map_err(|source| Error::io(path, "sync the directory of", source))
}

/// The checksum of a page, which is never [`UNKNOWN`].
fn checksum(page: &[u8]) -> u32 {
    crc32c::crc32c(page).max(UNKNOWN + 1)
}

/// The checksum at the end of a sector.
fn sector_crc(number: usize, sector: &[u8]) -> u32 {
    crc32c::crc32c_append(number as u32, &sector[..CRC_AT])
}

fn is_intact(number: usize, sector: &[u8]) -> bool {
    u32_at(sector, CRC_AT) == sector_crc(number, sector)
}

/// Corrects a single flipped bit in a sector and returns whether it did. Any two valid sectors
/// differ in at least six bits (Koopman, 32-bit cyclic redundancy codes for Internet applications).
fn correct_bit_flip(number: usize, sector: &mut [u8]) -> bool {
    if is_intact(number, sector) || sector.iter().all(|byte| *byte == 0) {
        return false;
    }
    for bit in 0..8 * SECTOR {
        sector[bit / 8] ^= 1 << (bit % 8);
        if is_intact(number, sector) {
            return true;
        }
        sector[bit / 8] ^= 1 << (bit % 8);
    }
    false
}

/// Stores a sector's CRC at its end.
fn finish(number: usize, sector: &mut [u8]) {
    let crc = sector_crc(number, sector);
    sector[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
}

/// The three states in a header; `None` if it has another magic number, version or page size.
fn read_header(header: &[u8], page_size: usize) -> Option<[StateId; 3]> {
    let is_supported = header.starts_with(MAGIC)
        && u32_at(header, 8) == VERSION
        && u32_at(header, 12) as usize == page_size;
    let state = |at| (u64_at(header, at), u64_at(header, at + 8));
    is_supported.then(|| [state(16), state(32), state(48)])
}

/// Both copies of the header, each with its CRC.
fn headers(page_size: usize, states: [StateId; 3]) -> [u8; HEADERS * SECTOR] {
    let mut headers = [0; HEADERS * SECTOR];
    for (number, header) in headers.chunks_exact_mut(SECTOR).enumerate() {
        header[..8].copy_from_slice(MAGIC);
        header[8..12].copy_from_slice(&VERSION.to_le_bytes());
        header[12..16].copy_from_slice(&(page_size as u32).to_le_bytes());
        for (state, (txid, checksum)) in header[16..64].chunks_exact_mut(16).zip(states) {
            state[..8].copy_from_slice(&txid.to_le_bytes());
            state[8..].copy_from_slice(&checksum.to_le_bytes());
        }
        finish(number, header);
    }
    headers
}

/// Writes each group of checksums to its sector after the headers, with one call for adjacent
/// sectors. `durable` is the transaction that each sector is stamped with.
fn write_sectors(
    file: &dyn File,
    groups: &BTreeSet<usize>,
    known: &[u32],
    durable: u64,
) -> io::Result<()> {
    let groups: Vec<usize> = groups.iter().copied().collect();
    for row in groups.chunk_by(|one, next| one + 1 == *next) {
        let mut bytes = vec![0; row.len() * SECTOR];
        for (group, sector) in row.iter().zip(bytes.chunks_exact_mut(SECTOR)) {
            let sums = known.iter().skip(group * PER_SECTOR).take(PER_SECTOR);
            for (sum, place) in sums.zip(sector.chunks_exact_mut(4)) {
                place.copy_from_slice(&sum.to_le_bytes());
            }
            sector[STAMP_AT..CRC_AT].copy_from_slice(&durable.to_le_bytes());
            finish(group + HEADERS, sector);
        }

        file.write_at(&bytes, ((row[0] + HEADERS) * SECTOR) as u64)?;
    }
    Ok(())
}
