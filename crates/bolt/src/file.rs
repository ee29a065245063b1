//! An open file as an array of pages, shared by its writer and its views.
//!
//! Owns the page cache and the set of transactions still being read. It does not interpret the
//! trees.
//!
//! Invariant: a page that a view can reach below its high-water mark never changes while the view
//! is in [`PageFile::live`].

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;

use crate::cache::Cache;
use crate::error::{Error, Fault, Result};
use crate::page::{Header, Page, PageId, Txid};
use crate::page_checksums::PageChecksums;
use crate::raw_file::RawFile;

/// An open file with its page cache, live views and checksums.
pub(crate) struct PageFile {
    file: Arc<dyn env::File>,
    path: PathBuf,
    page_size: usize,
    cache: Cache,
    live: Mutex<BTreeSet<Txid>>,
    sums: Option<PageChecksums>,
    /// The first checksum mismatch. Once it is set, page loads fail.
    corruption: OnceLock<Mismatch>,
}

/// A page whose checksum does not match.
#[derive(Clone, Copy, Debug)]
struct Mismatch {
    page: PageId,
    expected: u32,
    found: u32,
}

impl PageFile {
    pub(crate) fn new(
        file: Arc<dyn env::File>,
        path: PathBuf,
        page_size: usize,
        cache_bytes: usize,
        sums: Option<PageChecksums>,
    ) -> Self {
        let (cache, corruption) = (Cache::new(cache_bytes), OnceLock::new());
        Self { file, path, page_size, cache, live: Mutex::default(), sums, corruption }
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
        self.live.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) const fn offset(&self, id: PageId) -> u64 {
        id.0 * self.page_size as u64
    }

    /// The error for corruption inside a page.
    pub(crate) fn corrupted(&self, id: PageId, fault: Fault) -> Error {
        fault.at(&self.path, id.0.saturating_mul(self.page_size as u64))
    }

    /// Loads a tree page through the cache.
    pub(crate) fn load(&self, id: PageId, high_water: u64) -> Result<Arc<Page>> {
        self.check_not_corrupt()?;
        if let Some(page) = self.cache.get(id) {
            return Ok(page);
        }
        let page = Arc::new(self.read(id, high_water)?);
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
        let bytes = self.read_run(id, high_water)?;
        Page::parse(bytes, id).map_err(|fault| self.corrupted(id, fault))
    }

    /// Reads a page of any kind, with its overflow pages.
    pub(crate) fn read_run(&self, id: PageId, high_water: u64) -> Result<Bytes> {
        self.check_inside(id, 1, high_water)?;
        let mut first = vec![0; self.page_size];
        self.read_bytes(id, self.offset(id), &mut first)?;
        self.verify_checksums(id, &first)?;
        self.complete_run(first.into(), id, high_water)
    }

    /// Reads the overflow pages that follow the page `first` and returns the whole run.
    pub(crate) fn complete_run(&self, first: Bytes, id: PageId, high_water: u64) -> Result<Bytes> {
        let header = Header::parse(&first, id).map_err(|fault| self.corrupted(id, fault))?;
        if header.overflow == 0 {
            return Ok(first);
        }
        let pages = u64::from(header.overflow) + 1;
        self.check_inside(id, pages, high_water)?;
        let mut run = Vec::with_capacity(pages as usize * self.page_size);
        run.extend_from_slice(&first);
        run.resize(pages as usize * self.page_size, 0);
        let rest = self.offset(id) + self.page_size as u64;
        self.read_bytes(id, rest, &mut run[self.page_size..])?;
        self.verify_checksums(PageId(id.0 + 1), &run[self.page_size..])?;
        Ok(run.into())
    }

    /// Whether a checksum mismatch was detected.
    pub(crate) fn is_damaged(&self) -> bool {
        self.corruption.get().is_some()
    }

    /// Fails if a checksum mismatch was detected.
    fn check_not_corrupt(&self) -> Result<()> {
        let Some(Mismatch { page, expected, found }) = self.corruption.get() else { return Ok(()) };
        let expected = format!("a page with checksum {expected:08x}");
        Err(self.corrupted(*page, Fault::new(0, expected, format!("{found:08x}"))))
    }

    /// Verifies the checksums of reachable pages, and remembers the first mismatch.
    pub(crate) fn verify_checksums(&self, first: PageId, bytes: &[u8]) -> Result<()> {
        let mismatch = self.sums.as_ref().and_then(|sums| sums.mismatch(first.0, bytes));
        if let Some((page, expected, found)) = mismatch {
            let corruption = Mismatch { page: PageId(page), expected, found };
            self.corruption.get_or_init(|| corruption);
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
        let _guard = self.sums.as_ref().map(PageChecksums::block_writes);
        self.read_bytes(first, self.offset(first), bytes)?;
        if self.sums.as_ref().is_some_and(PageChecksums::knows_free_pages) {
            return self.verify_checksums(first, bytes);
        }
        Ok(())
    }

    /// Checks that a run lies below the high-water mark, which bounds every allocation by the file
    /// size.
    fn check_inside(&self, id: PageId, pages: u64, high_water: u64) -> Result<()> {
        if id.0 < 2 || id.0.checked_add(pages).is_none_or(|end| end > high_water) {
            let expected = format!("pages from 2 up to {high_water}");
            let found = format!("{pages} pages from {id}");
            return Err(self.corrupted(id, Fault::new(12, expected, found)));
        }
        Ok(())
    }

    /// Fills the buffer from an offset. A short read is reported as corruption.
    pub(crate) fn read_bytes(&self, id: PageId, offset: u64, buffer: &mut [u8]) -> Result<()> {
        let read = self
            .file
            .read_at(buffer, offset)
            .map_err(|source| Error::io(&self.path, "read", source))?;
        if read < buffer.len() {
            let expected = format!("{} bytes of page {id}", buffer.len());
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
        let (start, end) = (self.offset(PageId(pages.start)), self.offset(PageId(pages.end)));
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
