//! A checksum for each page, in a file beside the database that no other program knows.
//!
//! ```text
//! sector 0   "oxetcdcs"  version u32  page size u32  3 * (transaction u64, its meta's checksum u64)
//! sector 1   the same
//! sector n   125 checksums u32, of the pages from (n - 2) * 125 on; 0: not known
//!            the transaction u64 that was durable when the sector was written
//! ```
//! Each sector ends with a CRC-32C of the rest of it and its number. Little endian, all of it.
//!
//! The checksums of a transaction's pages are durable before its meta page is written. They are those
//! of pages that the state before does not reach, so a power cut in between leaves what is right for
//! that one, too. The head names the states that the file is right for: if the database shows any
//! other, somebody else has written since, and the checksums are made anew. There are two copies of it,
//! since without one nothing would guard the pages; the newer one counts.
//!
//! Invariants: what is known of a page that the newest state or a live view reaches is its checksum, and
//! of a free one nothing is known; a page is never written between a look at its bytes and one at its
//! checksum ([`Sums::still`]).

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use env::{Disk, File, OpenMode};

use crate::error::{Error, Result};
use crate::found::Found;
use crate::meta::Meta;
use crate::page::{u32_at, u64_at};

const SECTOR: usize = 512;
const CRC_AT: usize = SECTOR - 4;
const STAMP_AT: usize = CRC_AT - 8;
const PER_SECTOR: usize = STAMP_AT / 4;
const MAGIC: &[u8; 8] = b"oxetcdcs";
const VERSION: u32 = 3;
/// Copies of the head.
const HEADS: usize = 2;
/// A page of which nothing is known.
const UNKNOWN: u32 = 0;

/// Transactions that are written with checksums have numbers from here on. bbolt counts from 0 again in
/// each file that it defragments, and could else come to a meta page of ours with other pages below it.
const GUARDED: u64 = 1 << 32;
/// The transactions of other programs: those before are of a file that is still empty.
pub(crate) const UNGUARDED: Range<u64> = 2..GUARDED;

/// The number of a transaction that is written with checksums; it goes to the same meta page.
pub(crate) const fn guarded(txid: u64) -> u64 {
    if txid < GUARDED { txid + GUARDED } else { txid }
}

/// A state of the database: its transaction, and the checksum in its meta page.
pub(crate) type Seal = (u64, u64);

/// What the file beside a database says of the state that the database shows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Bond {
    /// It is right for it, but for pages of which it may have lost the checksums. It is whole if it
    /// has lost nothing, no copy of its head either.
    Right { missing: Vec<Range<u64>>, is_whole: bool },
    /// The database has had a newer state, which is gone.
    Back(u64),
    /// Somebody else has written the database, or there is no such file.
    Foreign,
}

/// The checksums of an open database.
pub(crate) struct Sums {
    page_size: usize,
    known: RwLock<Vec<u32>>,
    /// Held by who writes pages, and by who reads such as may be written meanwhile.
    writing: RwLock<()>,
    /// What is known of free pages is right, too.
    is_settled: AtomicBool,
    /// Their file was found damaged or outdated, so that pages were taken as they are.
    pub(crate) were_lost: bool,
    side: Mutex<Side>,
}

/// The file, and what it lacks.
#[derive(Default)]
struct Side {
    file: Option<(Arc<dyn File>, PathBuf)>,
    stale: BTreeSet<usize>,
    states: [Seal; 3],
}

impl Sums {
    /// Those of a database of which nothing is known, in memory only.
    pub(crate) fn new(page_size: usize) -> Self {
        Self {
            page_size,
            known: RwLock::default(),
            writing: RwLock::default(),
            is_settled: AtomicBool::new(false),
            were_lost: false,
            side: Mutex::default(),
        }
    }

    /// Reads the file beside a database; makes it if there is none, and room for one.
    pub(crate) fn open(disk: &dyn Disk, path: &Path, found: &Found<'_>) -> Result<(Self, Bond)> {
        let exists = disk.exists(path).map_err(|source| Error::io(path, "look for", source))?;
        match Self::open_file(disk, path, found, !exists) {
            Err(error) if !exists && error.is_for_want_of_room() => {
                let _ = remove(disk, path);
                Ok((Self::new(found.meta.page_size as usize), Bond::Foreign))
            }
            opened => opened,
        }
    }

    fn open_file(
        disk: &dyn Disk,
        path: &Path,
        found: &Found<'_>,
        is_new: bool,
    ) -> Result<(Self, Bond)> {
        let failed = |action| move |source| Error::io(path, action, source);
        let file = disk.open(path, OpenMode::Create).map_err(failed("open"))?;
        let (sums, bond) = Self::read(&*file, path, &found.meta)?;
        let [_, (base, _), _] = sums.side().states;
        // Another program's file may be at a lower transaction, but has both of its meta pages.
        if bond == Bond::Foreign && found.meta.txid.0 < base && !found.has_both_metas() {
            return Ok((sums, Bond::Back(base)));
        }
        if is_new {
            sync_name(disk, path)?;
        }
        if bond == Bond::Foreign && file.len().map_err(failed("read the size of"))? > 0 {
            // A power loss must not leave a new head before old checksums.
            file.set_len(0).and_then(|()| file.sync_all()).map_err(failed("empty"))?;
        }
        sums.side().file = Some((file, path.to_path_buf()));
        Ok((sums, bond))
    }

    /// What a file says of a state, in memory only.
    pub(crate) fn read(file: &dyn File, path: &Path, meta: &Meta) -> Result<(Self, Bond)> {
        let sectors = (meta.high_water as usize).div_ceil(PER_SECTOR) + HEADS;
        let mut bytes = vec![0; sectors * SECTOR];
        // What an earlier process could not write counts as written for the system.
        file.sync_data().map_err(|source| Error::io(path, "sync", source))?;
        let len = file.len().map_err(|source| Error::io(path, "read the size of", source))?;
        file.forget_cached(0, len);
        file.read_at(&mut bytes, 0).map_err(|source| Error::io(path, "read", source))?;
        let mut sums = Self::new(meta.page_size as usize);
        let sectors = bytes.chunks_exact_mut(SECTOR).enumerate();
        let mended: Vec<usize> =
            sectors.filter_map(|(number, sector)| mend(number, sector).then_some(number)).collect();
        sums.side().stale.extend(mended.iter().filter_map(|number| number.checked_sub(HEADS)));
        let bond = sums.take_in(&bytes, meta, mended.is_empty());
        sums.were_lost = match &bond {
            Bond::Right { missing, .. } => !missing.is_empty(),
            _ => len > 0,
        };
        Ok((sums, bond))
    }

    fn take_in(&self, bytes: &[u8], meta: &Meta, is_as_read: bool) -> Bond {
        let mut sectors = bytes.chunks_exact(SECTOR).enumerate();
        let heads = sectors.by_ref().take(HEADS);
        let heads: Vec<[Seal; 3]> = heads
            .filter(|(number, head)| is_whole(*number, head))
            .filter_map(|(_, head)| read_head(head, self.page_size))
            .collect();
        let newest = heads.iter().max_by_key(|[_, base, next]| (base.0, next.0));
        let Some(states @ [before, base, next]) = newest.copied() else { return Bond::Foreign };
        self.side().states = states;
        let found = meta.seal();
        if found != base && found != next {
            return if found == before { Bond::Back(base.0) } else { Bond::Foreign };
        }
        let (mut known, mut missing) = (self.known_mut(), Vec::new());
        for (number, sector) in sectors {
            let is_whole = is_whole(number, sector);
            // A power cut may keep a sector and lose its head: it knows pages that were used anew.
            if is_whole && u64_at(sector, STAMP_AT) > found.0 {
                return Bond::Back(u64_at(sector, STAMP_AT));
            }
            // Of one that a failed write has torn, both halves are right for the pages of this state.
            known.extend((0..STAMP_AT).step_by(4).map(|at| u32_at(sector, at)));
            if !is_whole {
                let first = (number - HEADS) * PER_SECTOR;
                missing.push(first as u64..(first + PER_SECTOR) as u64);
            }
        }
        // A commit that was cut short may have written what is behind, or not.
        known.truncate(meta.high_water as usize);
        let is_whole =
            is_as_read && missing.is_empty() && heads.len() == HEADS && heads[0] == heads[1];
        Bond::Right { missing, is_whole }
    }

    fn known(&self) -> RwLockReadGuard<'_, Vec<u32>> {
        // No change of it can be left half done.
        self.known.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn known_mut(&self) -> RwLockWriteGuard<'_, Vec<u32>> {
        self.known.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn side(&self) -> MutexGuard<'_, Side> {
        self.side.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Nobody writes pages while this is held.
    pub(crate) fn still(&self) -> RwLockReadGuard<'_, ()> {
        self.writing.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether free pages can be checked as well.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_settled.load(Ordering::Acquire)
    }

    /// Forgets what is known of pages that nothing reaches, all there are: a commit that was cut short
    /// may have written them, or not.
    pub(crate) fn settle(&self, free: impl Iterator<Item = Range<u64>>) {
        self.forget(free);
        self.is_settled.store(true, Ordering::Release);
    }

    /// Forgets what is known of pages that nothing reaches any more.
    pub(crate) fn forget(&self, free: impl Iterator<Item = Range<u64>>) {
        let mut known = self.known_mut();
        for id in free.flatten() {
            if let Some(sum) = known.get_mut(id as usize) {
                *sum = UNKNOWN;
            }
        }
    }

    /// The first of these pages whose bytes are not what was written, with both checksums.
    pub(crate) fn mismatch(&self, first: u64, bytes: &[u8]) -> Option<(u64, u32, u32)> {
        let known = self.known();
        let pages = (first..).zip(bytes.chunks_exact(self.page_size));
        pages.into_iter().find_map(|(id, page)| {
            let expected = known.get(id as usize).copied().filter(|sum| *sum != UNKNOWN)?;
            let found = checksum(page);
            (found != expected).then_some((id, expected, found))
        })
    }

    /// Has pages written, and remembers their checksums.
    pub(crate) fn write<T>(
        &self,
        first: u64,
        buffers: &[IoSlice<'_>],
        write: impl FnOnce() -> T,
    ) -> T {
        let pages = buffers.iter().flat_map(|buffer| buffer.chunks(self.page_size));
        let sums: Vec<u32> = pages.map(checksum).collect();
        let _writing = self.writing.write().unwrap_or_else(PoisonError::into_inner);
        self.learn(first, &sums);
        write()
    }

    /// Takes pages of which nothing is known for what they are.
    pub(crate) fn believe(&self, first: u64, bytes: &[u8]) {
        let known = |id: usize| self.known().get(id).copied().filter(|sum| *sum != UNKNOWN);
        let pages = (first as usize..).zip(bytes.chunks(self.page_size));
        let sums: Vec<u32> =
            pages.map(|(id, page)| known(id).unwrap_or_else(|| checksum(page))).collect();
        self.learn(first, &sums);
    }

    fn learn(&self, first: u64, sums: &[u32]) {
        let (first, end) = (first as usize, first as usize + sums.len());
        let mut known = self.known_mut();
        if known.len() < end {
            known.resize(end, UNKNOWN);
        }
        known[first..end].copy_from_slice(sums);
        drop(known);
        self.side().stale.extend(first / PER_SECTOR..end.div_ceil(PER_SECTOR));
    }

    /// Makes all that is known durable, for a state and the one that is to follow it.
    pub(crate) fn store(&self, base: Seal, next: Seal) -> Result<()> {
        let side = &mut *self.side();
        let Some((file, path)) = &side.file else { return Ok(()) };
        let before = match side.states {
            [before, last, _] if last == base => before,
            [_, before, last] if last == base => before,
            _ => base,
        };
        side.states = [before, base, next];
        let known = self.known();
        let written = write_sectors(&**file, &side.stale, &known, base.0)
            .and_then(|()| file.write_at(&heads(self.page_size, side.states), 0))
            .and_then(|()| file.sync_data());
        drop(known);
        written.map_err(|source| Error::io(path, "write", source))?;
        side.stale.clear();
        Ok(())
    }

    /// Makes a file for what is known of a database, which nobody writes meanwhile.
    pub(crate) fn attach(&self, disk: &dyn Disk, path: &Path, found: &Found<'_>) -> Result<()> {
        // No sector of an earlier one may show through.
        remove(disk, path)?;
        let file = disk.open(path, OpenMode::CreateNew);
        let file = file.map_err(|source| Error::io(path, "create", source))?;
        let stale = (0..self.known().len().div_ceil(PER_SECTOR)).collect();
        let file = Some((file, path.to_path_buf()));
        *self.side() = Side { file, stale, ..Side::default() };
        self.store_first(found)?;
        sync_name(disk, path)
    }

    /// Their file has another name now.
    pub(crate) fn moved_to(&self, path: &Path) {
        if let Some((_, name)) = &mut self.side().file {
            path.clone_into(name);
        }
    }

    /// Makes what was just learned of all pages durable. Goes on without the file where there is no room
    /// for it: what is known in memory still guards the pages, and the next who opens the database makes
    /// the file anew.
    pub(crate) fn keep(&self, disk: &dyn Disk, path: &Path, found: &Found<'_>) -> Result<()> {
        match self.store_first(found) {
            Err(error) if error.is_for_want_of_room() => {
                self.side().file = None;
                // What stays of it is right for this state, and of no other.
                let _ = remove(disk, path);
                Ok(())
            }
            written => written,
        }
    }

    /// The older state is named, so that the loss of the newer meta page is not taken for the work of
    /// somebody else: in a copy it may be a state that has only some of the rows.
    fn store_first(&self, found: &Found<'_>) -> Result<()> {
        let state = found.meta.seal();
        self.side().states = [found.older.seal(), state, state];
        self.store(state, state)
    }
}

/// Removes a file of checksums for good, if it is there.
pub(crate) fn remove(disk: &dyn Disk, path: &Path) -> Result<()> {
    match disk.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(Error::io(path, "remove", source)),
        Ok(()) => sync_name(disk, path),
    }
}

/// Makes durable what stands at a path, or that nothing does.
pub(crate) fn sync_name(disk: &dyn Disk, path: &Path) -> Result<()> {
    let synced = path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir));
    synced.map_err(|source| Error::io(path, "sync the directory of", source))
}

fn checksum(page: &[u8]) -> u32 {
    crc32c::crc32c(page).max(UNKNOWN + 1)
}

/// The checksum at the end of a sector.
fn seal(number: usize, sector: &[u8]) -> u32 {
    crc32c::crc32c_append(number as u32, &sector[..CRC_AT])
}

fn is_whole(number: usize, sector: &[u8]) -> bool {
    u32_at(sector, CRC_AT) == seal(number, sector)
}

/// Puts a sector right in which one bit is flipped, and says so. No two whole sectors differ in fewer than
/// six bits (Koopman, 32-bit cyclic redundancy codes for Internet applications).
fn mend(number: usize, sector: &mut [u8]) -> bool {
    if is_whole(number, sector) || sector.iter().all(|byte| *byte == 0) {
        return false;
    }
    for bit in 0..8 * SECTOR {
        sector[bit / 8] ^= 1 << (bit % 8);
        if is_whole(number, sector) {
            return true;
        }
        sector[bit / 8] ^= 1 << (bit % 8);
    }
    false
}

fn finish(number: usize, sector: &mut [u8]) {
    let crc = seal(number, sector);
    sector[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
}

fn read_head(head: &[u8], page_size: usize) -> Option<[Seal; 3]> {
    let is_ours = head.starts_with(MAGIC)
        && u32_at(head, 8) == VERSION
        && u32_at(head, 12) as usize == page_size;
    let state = |at| (u64_at(head, at), u64_at(head, at + 8));
    is_ours.then(|| [state(16), state(32), state(48)])
}

fn heads(page_size: usize, states: [Seal; 3]) -> [u8; HEADS * SECTOR] {
    let mut heads = [0; HEADS * SECTOR];
    for (number, head) in heads.chunks_exact_mut(SECTOR).enumerate() {
        head[..8].copy_from_slice(MAGIC);
        head[8..12].copy_from_slice(&VERSION.to_le_bytes());
        head[12..16].copy_from_slice(&(page_size as u32).to_le_bytes());
        for (state, (txid, checksum)) in head[16..64].chunks_exact_mut(16).zip(states) {
            state[..8].copy_from_slice(&txid.to_le_bytes());
            state[8..].copy_from_slice(&checksum.to_le_bytes());
        }
        finish(number, head);
    }
    heads
}

/// Writes groups of checksums, each to its sector behind the heads, neighbours with one call.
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
            finish(group + HEADS, sector);
        }
        file.write_at(&bytes, ((row[0] + HEADS) * SECTOR) as u64)?;
    }
    Ok(())
}
