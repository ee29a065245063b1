//! An open file as an array of pages, shared by its writer and its views.
//!
//! Owns the page cache and the set of transactions still being read. It does not interpret the
//! trees.
//!
//! Invariant: a page that a view can reach below its high-water mark never changes while the view
//! is in [`PageFile::live`].

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use bytes::Bytes;
use types::locked;

use crate::cache::Cache;
use crate::error::{Error, Fault, READ, Result};
use crate::locations::Locations;
use crate::page::{Header, Page, PageId, Txid};
use crate::page_checksums::{Mismatch, PageChecksums};
use crate::raw_file::RawFile;
use crate::read_ahead::{LeafPages, WarmReads};

/// Whether a read may wait for the device.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wait {
    Allowed,
    /// Fail instead, with an error for which [`Error::would_block`] holds.
    Never,
}

/// An open file with its page cache, live views and checksums.
pub(crate) struct PageFile {
    file: Arc<dyn env::File>,
    path: PathBuf,
    page_size: usize,
    cache: Cache,
    locations: Option<Locations>,
    leaf_pages: LeafPages,
    warm_reads: WarmReads,
    live: Mutex<BTreeSet<Txid>>,
    sums: Option<PageChecksums>,
    /// The first checksum mismatch. Once it is set, page loads fail.
    corruption: OnceLock<Mismatch>,
}

impl PageFile {
    pub(crate) fn new(
        file: Arc<dyn env::File>,
        path: PathBuf,
        page_size: usize,
        cache_bytes: usize,
        sums: Option<PageChecksums>,
    ) -> Self {
        Self {
            file,
            path,
            page_size,
            cache: Cache::new(cache_bytes),
            locations: None,
            leaf_pages: LeafPages::default(),
            warm_reads: WarmReads::default(),
            live: Mutex::default(),
            sums,
            corruption: OnceLock::new(),
        }
    }

    pub(crate) fn with_locations(self, locations: Option<Locations>) -> Self {
        Self { locations, ..self }
    }

    pub(crate) const fn locations(&self) -> Option<&Locations> {
        self.locations.as_ref()
    }

    pub(crate) const fn sums(&self) -> Option<&PageChecksums> {
        self.sums.as_ref()
    }

    /// Reads the meta pages from the file, as a fresh open would.
    pub(crate) fn raw(&self) -> Result<RawFile<'_>> {
        RawFile::of(&*self.file, &self.path)
    }

    pub(crate) const fn page_size(&self) -> usize {
        self.page_size
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) const fn cache(&self) -> &Cache {
        &self.cache
    }

    /// The transaction IDs of the live views.
    pub(crate) fn live(&self) -> MutexGuard<'_, BTreeSet<Txid>> {
        // A panic cannot leave the set inconsistent.
        locked(&self.live)
    }

    pub(crate) const fn offset(&self, id: PageId) -> u64 {
        id.0 * self.page_size as u64
    }

    /// The error for corruption inside a page.
    pub(crate) fn corrupted(&self, id: PageId, fault: Fault) -> Error {
        fault.at(&self.path, id.0.saturating_mul(self.page_size as u64))
    }

    /// The estimate of a leaf's size, which sizes a read before the run's header is known.
    pub(crate) const fn leaf_pages(&self) -> &LeafPages {
        &self.leaf_pages
    }

    /// Loads a tree page through the cache.
    pub(crate) fn load(&self, id: PageId, high_water: u64) -> Result<Arc<Page>> {
        match self.cached(id)? {
            Some(page) => Ok(page),
            None => self.read_into_cache(id, high_water, Wait::Allowed),
        }
    }

    /// Looks a page up in the cache. After a checksum mismatch, even cached pages are refused.
    pub(crate) fn cached(&self, id: PageId) -> Result<Option<Arc<Page>>> {
        self.check_not_corrupt()?;
        Ok(self.cache.get(id))
    }

    /// Reads a tree page from the file, and caches it.
    pub(crate) fn read_into_cache(
        &self,
        id: PageId,
        high_water: u64,
        wait: Wait,
    ) -> Result<Arc<Page>> {
        let run = self.read_run_with(id, high_water, wait)?;
        let page = Arc::new(self.parse(run, id)?);
        self.cache.insert(&page);
        Ok(page)
    }

    /// Loads a tree page, using the cache if the page is there but not adding it.
    pub(crate) fn load_once(&self, id: PageId, high_water: u64) -> Result<Arc<Page>> {
        match self.cache.get(id) {
            Some(page) => Ok(page),
            None => Ok(Arc::new(self.read(id, high_water)?)),
        }
    }

    /// Reads a tree page from the file.
    pub(crate) fn read(&self, id: PageId, high_water: u64) -> Result<Page> {
        self.parse(self.read_run(id, high_water)?, id)
    }

    /// Validates a run that was read as a tree page.
    pub(crate) fn parse(&self, run: Bytes, id: PageId) -> Result<Page> {
        let page = Page::parse(run, id).map_err(|fault| self.corrupted(id, fault))?;
        if page.is_leaf() {
            self.leaf_pages.observe(&page, self.page_size);
        }
        Ok(page)
    }

    /// Reads a page of any kind, with its overflow pages.
    pub(crate) fn read_run(&self, id: PageId, high_water: u64) -> Result<Bytes> {
        self.read_run_with(id, high_water, Wait::Allowed)
    }

    fn read_run_with(&self, id: PageId, high_water: u64, wait: Wait) -> Result<Bytes> {
        let len = self.estimated_run_bytes(id, high_water)?;
        let mut start = vec![0; len];
        self.fill(id, self.offset(id), &mut start, wait)?;
        let run = self.complete_run(start.into(), id, high_water, wait)?;

        // A slice would keep the surplus pages in memory.
        Ok(if run.len() < len { Bytes::copy_from_slice(&run) } else { run })
    }

    /// The size of the first read of the run at `id`.
    pub(crate) fn estimated_run_bytes(&self, id: PageId, high_water: u64) -> Result<usize> {
        self.check_inside(id, 1, high_water)?;
        let pages = self.leaf_pages.first_read(self.page_size);
        Ok(pages.min(high_water - id.0) as usize * self.page_size)
    }

    /// Fills the buffer from page `id` on, and records whether that needs the device.
    pub(crate) fn fill_and_track_waits(
        &self,
        id: PageId,
        buffer: &mut [u8],
        wait: Wait,
    ) -> Result<()> {
        if self.file.reports_cache_misses() {
            let read = self.fill(id, self.offset(id), buffer, Wait::Never);
            if !read.as_ref().is_err_and(Error::would_block) {
                self.warm_reads.add();
                return read;
            }
        }

        self.warm_reads.reset();
        self.fill(id, self.offset(id), buffer, wait)
    }

    /// See [`View::is_cold`](crate::View::is_cold).
    pub(crate) fn is_cold(&self) -> bool {
        !self.warm_reads.are_enough()
    }

    /// Returns the verified run of page `id`. `start` holds one or more pages from there on, of
    /// which those after the run may have any content.
    pub(crate) fn complete_run(
        &self,
        mut start: Bytes,
        id: PageId,
        high_water: u64,
        wait: Wait,
    ) -> Result<Bytes> {
        let len = self.run_bytes(self.verified_header(&start, id, high_water)?);
        if start.len() < len {
            start = self.extended(&start, id, len, wait)?.into();
        }
        start.truncate(len);
        self.verify_overflow(id, &start)?;
        Ok(start)
    }

    /// Like [`complete_run`](Self::complete_run), in a buffer whose first `filled` bytes are the
    /// start. Replaces the buffer if it is too short. Returns the size of the run.
    pub(crate) fn complete_run_in(
        &self,
        buffer: &mut Vec<u8>,
        filled: usize,
        id: PageId,
        high_water: u64,
        wait: Wait,
    ) -> Result<usize> {
        let len = self.run_bytes(self.verified_header(buffer, id, high_water)?);
        if buffer.len() < len {
            *buffer = self.extended(&buffer[..filled], id, len, wait)?;
        } else if filled < len {
            self.fill(id, self.offset(id) + filled as u64, &mut buffer[filled..len], wait)?;
        }
        self.verify_overflow(id, &buffer[..len])?;
        Ok(len)
    }

    /// Copies `start` into a new buffer, and reads the rest of the `len` bytes from page `id` on.
    fn extended(&self, start: &[u8], id: PageId, len: usize, wait: Wait) -> Result<Vec<u8>> {
        let mut run = Vec::with_capacity(len);
        run.extend_from_slice(start);

        let offset = self.offset(id) + start.len() as u64;
        let rest = len - start.len();
        let read = match wait {
            Wait::Allowed => self.file.read_to_vec_at(&mut run, rest, offset),
            Wait::Never => {
                run.resize(len, 0);
                self.file.read_cached_at(&mut run[start.len()..], offset)
            }
        };
        self.check_filled(read, id, offset, rest)?;
        Ok(run)
    }

    /// Verifies page `id`, with which `bytes` starts, and checks that its run is inside the file.
    pub(crate) fn verified_header(
        &self,
        bytes: &[u8],
        id: PageId,
        high_water: u64,
    ) -> Result<Header> {
        self.verify_checksums(id, &bytes[..self.page_size])?;
        let header = Header::parse(bytes, id).map_err(|fault| self.corrupted(id, fault))?;
        self.check_inside(id, u64::from(header.overflow) + 1, high_water)?;
        Ok(header)
    }

    fn verify_overflow(&self, id: PageId, run: &[u8]) -> Result<()> {
        if run.len() == self.page_size {
            return Ok(());
        }
        self.verify_checksums(PageId(id.0 + 1), &run[self.page_size..])
    }

    /// The size of a page with its overflow pages.
    pub(crate) const fn run_bytes(&self, header: Header) -> usize {
        (header.overflow as usize + 1) * self.page_size
    }

    /// Has the OS start reading the runs at `ids`. Adjacent runs share a request.
    pub(crate) fn read_ahead(&self, ids: impl Iterator<Item = PageId>, high_water: u64) {
        let pages = self.leaf_pages.get();
        let mut pending = 0..0;
        for PageId(id) in ids.filter(|id| id.0 < high_water) {
            if !(pending.start..=pending.end).contains(&id) {
                self.read_pages_ahead(pending);
                pending = id..id;
            }
            pending.end = pending.end.max(high_water.min(id + pages));
        }
        self.read_pages_ahead(pending);
    }

    /// Has the OS start reading pages below the high-water mark.
    pub(crate) fn read_pages_ahead(&self, pages: Range<u64>) {
        self.read_bytes_ahead(self.offset(PageId(pages.start))..self.offset(PageId(pages.end)));
    }

    /// Has the OS start reading a part of the file.
    pub(crate) fn read_bytes_ahead(&self, bytes: Range<u64>) {
        if !bytes.is_empty() {
            self.file.read_ahead(bytes.start, bytes.end - bytes.start);
        }
    }

    /// See [`env::File::free_gradually`].
    pub(crate) fn free_gradually(&self) {
        self.file.free_gradually();
    }

    /// Whether a checksum mismatch was detected.
    pub(crate) fn is_damaged(&self) -> bool {
        self.corruption.get().is_some()
    }

    /// Fails if a checksum mismatch was detected.
    pub(crate) fn check_not_corrupt(&self) -> Result<()> {
        let Some(Mismatch { page, expected, found }) = self.corruption.get() else { return Ok(()) };
        let expected = format!("a page with checksum {expected:08x}");
        Err(self.corrupted(*page, Fault::new(0, expected, format!("{found:08x}"))))
    }

    /// Verifies the checksums of reachable pages, and remembers the first mismatch.
    pub(crate) fn verify_checksums(&self, first: PageId, bytes: &[u8]) -> Result<()> {
        let mismatch = self.sums.as_ref().and_then(|sums| sums.mismatch(first.0, bytes));
        if let Some(mismatch) = mismatch {
            self.corruption.get_or_init(|| mismatch);
        }
        self.check_not_corrupt()
    }

    /// Evicts pages from the OS page cache, so that the next read goes to the disk.
    pub(crate) fn forget_cached(&self, first: PageId, len: u64) {
        self.file.forget_cached(self.offset(first), len);
    }

    /// Reads pages that may be free or concurrently written. Verifies their checksums once the free
    /// pages are known.
    pub(crate) fn read_any(&self, first: PageId, bytes: &mut [u8]) -> Result<()> {
        self.read_bytes(first, self.offset(first), bytes)?;
        let Some(sums) = self.sums.as_ref().filter(|sums| sums.knows_free_pages()) else {
            return Ok(());
        };
        if sums.mismatch(first.0, bytes).is_none() {
            return self.check_not_corrupt();
        }

        // A commit may have reused a page meanwhile. Only the second read blocks commits, and it
        // does not wait for the device.
        let _guard = sums.block_writes();
        self.read_bytes(first, self.offset(first), bytes)?;
        self.verify_checksums(first, bytes)
    }

    /// Checks that a run lies below the high-water mark, which bounds every allocation by the file
    /// size.
    pub(crate) fn check_inside(&self, id: PageId, pages: u64, high_water: u64) -> Result<()> {
        if id.0 < 2 || id.0.checked_add(pages).is_none_or(|end| end > high_water) {
            let expected = format!("pages from 2 up to {high_water}");
            let found = format!("{pages} pages from {id}");
            return Err(self.corrupted(id, Fault::new(12, expected, found)));
        }
        Ok(())
    }

    /// Fills the buffer from an offset. A short read is reported as corruption.
    pub(crate) fn read_bytes(&self, id: PageId, offset: u64, buffer: &mut [u8]) -> Result<()> {
        self.fill(id, offset, buffer, Wait::Allowed)
    }

    /// Fails like a read that would block, unless the file system supports non-blocking reads.
    pub(crate) fn require_non_blocking_reads(&self) -> Result<()> {
        if self.file.reports_cache_misses() {
            return Ok(());
        }
        Err(self.would_block())
    }

    /// The error of a read that would wait for the device.
    pub(crate) fn would_block(&self) -> Error {
        Error::io(&self.path, READ, ErrorKind::WouldBlock.into())
    }

    /// Like [`read_bytes`](Self::read_bytes), but waits for the device only if `wait` allows it.
    pub(crate) fn fill(
        &self,
        id: PageId,
        offset: u64,
        buffer: &mut [u8],
        wait: Wait,
    ) -> Result<()> {
        let read = match wait {
            Wait::Allowed => self.file.read_at(buffer, offset),
            Wait::Never => self.file.read_cached_at(buffer, offset),
        };
        self.check_filled(read, id, offset, buffer.len())
    }

    /// Checks that a read at `offset` has returned all `len` bytes.
    fn check_filled(
        &self,
        read: io::Result<usize>,
        id: PageId,
        offset: u64,
        len: usize,
    ) -> Result<()> {
        let read = read.map_err(|source| Error::io(&self.path, READ, source))?;
        if read < len {
            let expected = format!("{len} bytes of page {id}");
            return Err(Fault::new(0, expected, format!("{read}")).at(&self.path, offset));
        }
        Ok(())
    }

    /// Writes buffers contiguously, starting at page `id`.
    pub(crate) fn write(&self, id: PageId, buffers: &[IoSlice<'_>]) -> Result<()> {
        let write = || self.file.write_vectored_at(buffers, self.offset(id));
        let written = match &self.sums {
            Some(sums) => sums.write(id.0, buffers, write),
            None => write(),
        };
        written.map_err(|source| Error::io(&self.path, "write", source))
    }

    /// Returns the disk space of a run of free pages to the file system.
    pub(crate) fn punch_hole(&self, pages: Range<u64>) -> Result<()> {
        let start = self.offset(PageId(pages.start));
        let end = self.offset(PageId(pages.end));
        let punched = self.file.punch_hole(start, end - start);
        punched.map_err(|source| Error::io(&self.path, "release the free pages of", source))
    }

    /// Makes the writes durable.
    pub(crate) fn sync(&self) -> Result<()> {
        self.file.sync_data().map_err(|source| Error::io(&self.path, "sync", source))
    }

    /// Grows the file to `wanted` bytes, or to `needed` bytes if that fails.
    pub(crate) fn grow(&self, needed: u64, wanted: u64) -> Result<()> {
        let grown = self.file.set_len(wanted).or_else(|_| self.file.set_len(needed));
        grown.map_err(|source| Error::io(&self.path, "grow", source))
    }

    /// The size in bytes.
    pub(crate) fn len(&self) -> Result<u64> {
        self.file.len().map_err(|source| Error::io(&self.path, "look up the size of", source))
    }
}
