//! An open file as a row of pages, shared by its writer and its views.
//!
//! Knows the page cache and which transactions are still being read, not what the pages mean.
//!
//! Invariants: a page below a view's high-water mark that the view can reach never changes while
//! the view is in [`PageFile::live`].

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;

use crate::cache::Cache;
use crate::error::{Error, Fault, Result};
use crate::found::Found;
use crate::page::{Header, Page, PageId, Txid};
use crate::sums::Sums;

/// The file and what is remembered of it.
pub(crate) struct PageFile {
    file: Arc<dyn env::File>,
    path: PathBuf,
    page_size: usize,
    cache: Cache,
    live: Mutex<BTreeSet<Txid>>,
    sums: Option<Sums>,
    /// The first page that was found to have other bytes than were written: the file answers nothing
    /// any more.
    damage: OnceLock<Damage>,
}

/// A page that does not have its checksum.
#[derive(Clone, Copy, Debug)]
struct Damage {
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
        sums: Option<Sums>,
    ) -> Self {
        let (cache, damage) = (Cache::new(cache_bytes), OnceLock::new());
        Self { file, path, page_size, cache, live: Mutex::default(), sums, damage }
    }

    pub(crate) const fn sums(&self) -> Option<&Sums> {
        self.sums.as_ref()
    }

    /// As whoever opened it now would find it.
    pub(crate) fn found(&self) -> Result<Found<'_>> {
        Found::of(&*self.file, &self.path)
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

    /// The transactions that some view shows.
    pub(crate) fn live(&self) -> MutexGuard<'_, BTreeSet<Txid>> {
        // The set is never left half changed.
        self.live.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) const fn offset(&self, id: PageId) -> u64 {
        id.0 * self.page_size as u64
    }

    /// The error for damage inside a page.
    pub(crate) fn damaged(&self, id: PageId, fault: Fault) -> Error {
        fault.at(&self.path, id.0.saturating_mul(self.page_size as u64))
    }

    /// The tree page with an id, from the cache or the file.
    pub(crate) fn load(&self, id: PageId, high_water: u64) -> Result<Arc<Page>> {
        self.check_sound()?;
        if let Some(page) = self.cache.get(id) {
            return Ok(page);
        }
        let page = Arc::new(self.read(id, high_water)?);
        self.cache.insert(&page);
        Ok(page)
    }

    /// The tree page with an id, past the cache except that a page in it is taken from there.
    pub(crate) fn load_once(&self, id: PageId, high_water: u64) -> Result<Arc<Page>> {
        match self.cache.get(id) {
            Some(page) => Ok(page),
            None => Ok(Arc::new(self.read(id, high_water)?)),
        }
    }

    /// The tree page with an id, from the file.
    pub(crate) fn read(&self, id: PageId, high_water: u64) -> Result<Page> {
        let bytes = self.read_run(id, high_water)?;
        Page::parse(bytes, id).map_err(|fault| self.damaged(id, fault))
    }

    /// A page of any kind with its overflow pages.
    pub(crate) fn read_run(&self, id: PageId, high_water: u64) -> Result<Bytes> {
        self.check_inside(id, 1, high_water)?;
        let mut first = vec![0; self.page_size];
        self.read_bytes(id, self.offset(id), &mut first)?;
        self.check_sums(id, &first)?;
        self.complete_run(first.into(), id, high_water)
    }

    /// Adds the overflow pages to a page's first bytes.
    pub(crate) fn complete_run(&self, first: Bytes, id: PageId, high_water: u64) -> Result<Bytes> {
        let header = Header::parse(&first, id).map_err(|fault| self.damaged(id, fault))?;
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
        self.check_sums(PageId(id.0 + 1), &run[self.page_size..])?;
        Ok(run.into())
    }

    /// Whether a page was found damaged.
    pub(crate) fn is_damaged(&self) -> bool {
        self.damage.get().is_some()
    }

    /// Refuses everything once a page was found damaged.
    fn check_sound(&self) -> Result<()> {
        let Some(Damage { page, expected, found }) = self.damage.get() else { return Ok(()) };
        let expected = format!("a page with checksum {expected:08x}");
        Err(self.damaged(*page, Fault::new(0, expected, format!("{found:08x}"))))
    }

    /// Compares pages that somebody reaches with what was written.
    pub(crate) fn check_sums(&self, first: PageId, bytes: &[u8]) -> Result<()> {
        let mismatch = self.sums.as_ref().and_then(|sums| sums.mismatch(first.0, bytes));
        if let Some((page, expected, found)) = mismatch {
            let damage = Damage { page: PageId(page), expected, found };
            self.damage.get_or_init(|| damage);
        }
        self.check_sound()
    }

    /// Lets pages be read from the disk the next time.
    pub(crate) fn forget_cached(&self, first: PageId, len: u64) {
        self.file.forget_cached(self.offset(first), len);
    }

    /// Reads pages that may be free, or are perhaps being written, and compares them with what was.
    pub(crate) fn read_any(&self, first: PageId, bytes: &mut [u8]) -> Result<()> {
        let _still = self.sums.as_ref().map(Sums::still);
        self.read_bytes(first, self.offset(first), bytes)?;
        if self.sums.as_ref().is_some_and(Sums::is_settled) {
            return self.check_sums(first, bytes);
        }
        Ok(())
    }

    /// The high-water mark bounds every run, and with it every allocation, by the file's size.
    fn check_inside(&self, id: PageId, pages: u64, high_water: u64) -> Result<()> {
        if id.0 < 2 || id.0.checked_add(pages).is_none_or(|end| end > high_water) {
            let expected = format!("pages from 2 up to {high_water}");
            let found = format!("{pages} pages from {id}");
            return Err(self.damaged(id, Fault::new(12, expected, found)));
        }
        Ok(())
    }

    /// Fills the buffer from an offset; a file that ends before is damaged.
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

    /// Writes buffers that lie one behind the other from a page on.
    pub(crate) fn write(&self, id: PageId, buffers: &[IoSlice<'_>]) -> Result<()> {
        let write = || self.file.write_vectored_at(buffers, self.offset(id));
        let written = match &self.sums {
            Some(sums) => sums.write(id.0, buffers, write),
            None => write(),
        };
        written.map_err(|source| Error::io(&self.path, "write", source))
    }

    /// Makes the writes durable.
    pub(crate) fn sync(&self) -> Result<()> {
        self.file.sync_data().map_err(|source| Error::io(&self.path, "sync", source))
    }

    /// Grows the file to `wanted` bytes, or where that fails to the `needed` ones.
    pub(crate) fn grow(&self, needed: u64, wanted: u64) -> Result<()> {
        let grown = self.file.set_len(wanted).or_else(|_| self.file.set_len(needed));
        grown.map_err(|source| Error::io(&self.path, "grow", source))
    }

    /// The size in bytes.
    pub(crate) fn len(&self) -> Result<u64> {
        self.file.len().map_err(|source| Error::io(&self.path, "look up the size of", source))
    }
}
