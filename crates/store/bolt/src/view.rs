//! A read-only view of a committed state, valid for as long as it is held.
//!
//! Views rely only on the writer's guarantee that pages reachable from a live view do not change.
//! Invariant: there is one `Snapshot` per transaction, and it is in `PageFile::live` from before it
//! is published until it is dropped.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::bucket::Bucket;
use crate::cursor::Cursor;
use crate::descent::{self, Frame, Tree};
use crate::error::Result;
use crate::file::PageFile;
use crate::image::Image;
use crate::meta::{META_PAGES, Meta};
use crate::page::{Page, PageId, Txid};
use crate::scan::{Footprint, LeafScan};

/// A stable view of the file as of one committed transaction.
///
/// Cheap to clone and usable from any thread. A view stays readable regardless of later commits and
/// prevents reuse of the pages that it can reach, so hold it no longer than needed. The file stays
/// open and locked until the writer and the last view are dropped.
///
/// A missing bucket reads as empty.
#[derive(Clone)]
pub struct View {
    state: Arc<Snapshot>,
}

/// The buckets of a state, by name.
pub(crate) type Buckets = BTreeMap<Bytes, Arc<Bucket>>;

struct Snapshot {
    file: Arc<PageFile>,
    meta: Meta,
    buckets: Buckets,
    /// The numbers of free pages, and of pages that only older states reference.
    unused_pages: OnceLock<(u64, u64)>,
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.file.live().remove(&self.meta.txid);
    }
}

impl View {
    /// Creates the view of a state whose buckets are already known.
    pub(crate) fn new(file: Arc<PageFile>, meta: Meta, buckets: Buckets) -> Self {
        file.live().insert(meta.txid);
        file.cache().fit(meta.high_water * file.page_size() as u64);
        let unused_pages = OnceLock::new();
        Self { state: Arc::new(Snapshot { file, meta, buckets, unused_pages }) }
    }

    /// Creates the view of the state that a meta page describes, by reading the root tree.
    pub(crate) fn read(file: &Arc<PageFile>, meta: Meta) -> Result<Self> {
        let bare = Self::new(Arc::clone(file), meta, Buckets::new());
        let mut cursor = bare.root_cursor()?;
        let mut buckets = Buckets::new();
        while let Some(entry) = cursor.next()? {
            let name = Bytes::copy_from_slice(entry.key());
            let bucket = entry.bucket(file)?;
            buckets.insert(name, Arc::new(bucket));
        }

        // Dropping the temporary view unregisters its transaction ID, so drop it before creating
        // the real one.
        drop(cursor);
        drop(bare);
        Ok(Self::new(Arc::clone(file), meta, buckets))
    }

    /// A cursor over the elements of the root tree.
    pub(crate) fn root_cursor(&self) -> Result<Cursor> {
        let root = self.load(self.meta().root)?;
        Ok(Cursor::new(self.clone(), Some(root), Tree::Root))
    }

    pub(crate) fn file(&self) -> &Arc<PageFile> {
        &self.state.file
    }

    pub(crate) fn meta(&self) -> &Meta {
        &self.state.meta
    }

    pub(crate) fn buckets(&self) -> &Buckets {
        &self.state.buckets
    }

    pub(crate) fn load(&self, id: PageId) -> Result<Arc<Page>> {
        self.state.file.load(id, self.state.meta.high_water)
    }

    /// The root page of a bucket; `None` when there is no such bucket.
    pub(crate) fn top(&self, bucket: &[u8]) -> Result<Option<&Arc<Page>>> {
        let Some(bucket) = self.state.buckets.get(bucket) else { return Ok(None) };
        bucket.top(&self.state.file, self.state.meta.high_water).map(Some)
    }

    /// The ID of the transaction that committed this state.
    #[must_use]
    pub fn txid(&self) -> Txid {
        self.state.meta.txid
    }

    /// The memory that the file's page cache takes now.
    #[must_use]
    pub fn cached_bytes(&self) -> usize {
        self.state.file.cache().bytes()
    }

    /// Removes a page from the file's page cache. A view that still needs it reads it again.
    pub fn uncache(&self, page: PageId) {
        self.state.file.cache().forget(page);
    }

    /// The page size in bytes.
    #[must_use]
    pub fn page_size(&self) -> usize {
        self.state.file.page_size()
    }

    /// The size up to the high-water mark, which is exactly the length of the
    /// [`image`](Self::image). The file may be longer.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.state.meta.high_water * self.page_size() as u64
    }

    /// [`size_bytes`](Self::size_bytes) minus the pages that were free for the next commit. For a
    /// newly opened file it equals the full size until
    /// [`Writer::find_free_pages`](crate::Writer::find_free_pages) has run.
    #[must_use]
    pub fn size_in_use(&self) -> u64 {
        let (free, _) = self.state.unused_pages.get().copied().unwrap_or_default();
        self.size_bytes().saturating_sub(free * self.page_size() as u64)
    }

    /// The part of [`size_in_use`](Self::size_in_use) that only older states reference. A later
    /// commit frees it.
    #[must_use]
    pub fn size_held(&self) -> u64 {
        self.state.unused_pages.get().map_or(0, |(_, held)| held * self.page_size() as u64)
    }

    /// Records the numbers of free and held pages, unless they are already set.
    pub(crate) fn set_unused_pages(&self, free: u64, held: u64) {
        // The first value wins, so that the size of a state never changes.
        let _ = self.state.unused_pages.set((free, held));
    }

    /// The names of the buckets, ascending.
    pub fn bucket_names(&self) -> impl Iterator<Item = &Bytes> {
        self.state.buckets.keys()
    }

    /// Whether there is such a bucket.
    #[must_use]
    pub fn has_bucket(&self, bucket: &[u8]) -> bool {
        self.state.buckets.contains_key(bucket)
    }

    /// Returns the value of a key as a zero-copy slice of its page. The slice keeps the page, or
    /// the whole run of a large value, in memory: copy it if it outlives the request.
    ///
    /// # Errors
    /// If a page cannot be read or is corrupt.
    pub fn get(&self, bucket: &[u8], key: &[u8]) -> Result<Option<Bytes>> {
        let Some(top) = self.top(bucket)? else { return Ok(None) };
        let mut frames: Vec<Frame<Arc<Page>>> = Vec::new();
        let mut page = Arc::clone(top);
        while !page.is_leaf() {
            let index = page.child_for(key);
            let child = self.load(page.child(index))?;
            frames.push(Frame { page, index });
            descent::check(self.file(), &frames, &child)?;
            page = child;
        }

        let Ok(index) = page.search(key) else { return Ok(None) };
        if page.is_bucket(index) {
            return Err(descent::wrong_element(self.file(), &page, index));
        }
        Ok(Some(page.shared_value(index)))
    }

    /// Returns a cursor positioned before the first key of a bucket.
    ///
    /// # Errors
    /// If the root page cannot be read or is corrupt.
    pub fn cursor(&self, bucket: &[u8]) -> Result<Cursor> {
        let root = self.top(bucket)?.cloned();
        Ok(Cursor::new(self.clone(), root, Tree::Bucket))
    }

    /// Like [`cursor`](Self::cursor), but it and its moves never read the file. Where a page is
    /// not in memory, they fail with an error for which [`would_block`](crate::Error::would_block)
    /// holds.
    ///
    /// # Errors
    /// If the root page is not in memory.
    pub fn memory_cursor(&self, bucket: &[u8]) -> Result<Cursor> {
        if self.state.buckets.get(bucket).is_some_and(|bucket| !bucket.has_top()) {
            return Err(self.state.file.would_block());
        }
        Ok(self.cursor(bucket)?.memory_only())
    }

    /// Calls `visit` for every key and value of a bucket in order, and stops at its first error.
    /// Leaves are fetched in large, mostly sequential reads that bypass the page cache, which suits
    /// startup and hashing. Memory use stays below a few MiB plus one page run.
    ///
    /// The returned footprint lets [`Writer::find_free_pages`](crate::Writer::find_free_pages) skip
    /// this bucket.
    ///
    /// # Errors
    /// If a page cannot be read or is corrupt, or `visit` fails.
    pub fn scan<E: From<crate::Error>>(
        &self,
        bucket: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<Footprint, E> {
        let mut footprint = Footprint::new(self);
        let mut scan = LeafScan::of_bucket(self, bucket)?;
        while let Some(leaf) = scan.next()? {
            footprint.add(self, leaf.run())?;
            for index in 0..leaf.count() {
                visit(leaf.key(index), leaf.value(index))?;
            }
        }
        footprint.add_branches(self, &scan)?;
        footprint.set_bucket(bucket);
        Ok(footprint)
    }

    /// Whether the checksums were corrupt or stale when the file was opened, and were recomputed
    /// from its pages.
    #[must_use]
    pub fn had_lost_checksums(&self) -> bool {
        self.file().sums().is_some_and(|sums| sums.were_lost)
    }

    /// Whether one of the file's two meta pages is invalid. If that was the newer one, opening the
    /// file has lost its last commit.
    ///
    /// # Errors
    /// If the meta pages cannot be read, or neither is valid.
    pub fn has_invalid_meta_page(&self) -> Result<bool> {
        let raw = self.file().raw()?;
        Ok(raw.meta.txid == raw.older.txid)
    }

    /// Whether a checksum mismatch was detected. Further page loads then fail.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.file().is_damaged()
    }

    /// Reads `pages` pages from the disk, reachable or not, and verifies their checksums. Returns
    /// the page to continue from, or `None` at the end.
    ///
    /// # Errors
    /// If a page cannot be read or is corrupt.
    pub fn scrub(&self, from: PageId, pages: u64) -> Result<Option<PageId>> {
        let file = self.file();
        let page_size = self.page_size() as u64;
        // The meta pages have their own checksums, and their stored ones can be outdated.
        let first = from.0.max(META_PAGES);
        let end = self.meta().high_water.min(first.saturating_add(pages));
        if first < end {
            let mut bytes = vec![0; ((end - first) * page_size) as usize];
            file.forget_cached(PageId(first), bytes.len() as u64);
            file.read_any(PageId(first), &mut bytes)?;
        }
        Ok((end < self.meta().high_water).then_some(PageId(end)))
    }

    /// Declares that another file has durably replaced this one. Once the writer and all views are
    /// dropped, its space is [freed gradually](env::File::free_gradually).
    pub fn retire_file(&self) {
        if let Some(locations) = self.file().locations() {
            locations.close();
        }
        self.file().free_gradually();
    }

    /// A consistent copy of the whole file, for a snapshot.
    #[must_use]
    pub fn image(&self) -> Image {
        Image::new(self.clone())
    }
}

impl std::fmt::Debug for View {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("View").field("meta", &self.state.meta).finish_non_exhaustive()
    }
}
