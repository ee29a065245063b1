//! Computes the free pages of a file.
//!
//! etcd does not persist the freelist (`NoFreelistSync`): every page below the high-water mark that
//! no tree reaches is free. A freelist persisted by another program is read only for the
//! consistency check. Walking the trees is more reliable, and recovers pages that such a list has
//! leaked.
//!
//! Invariant: a page reached twice during the walk is corruption, so no page is ever both free and
//! in use.

use crate::bitmap::Bitmap;
use crate::error::{Error, Fault, Result};
use crate::file::PageFile;
use crate::freelist::Freelist;
use crate::meta::META_PAGES;
use crate::page::{HEADER_BYTES, Header, Kind, PageId, u64_at};
use crate::scan::{Footprint, LeafScan, Run, referenced_twice};
use crate::spans::Spans;
use crate::view::View;
use crate::writer::Writer;

impl Writer {
    /// Computes the free pages of a newly opened file by walking every bucket whose footprint was
    /// not [supplied](Self::learn). The first commit does this if it has not been done; later calls
    /// do nothing.
    ///
    /// # Errors
    /// If the file cannot be read or is corrupt. The call can be retried.
    pub fn find_free_pages(&mut self) -> Result<()> {
        find(self)
    }

    /// Returns the disk space of the free pages to the file system, by punching holes. The file
    /// keeps its size, and no view changes. Returns the bytes of all free pages.
    ///
    /// # Errors
    /// If the file system cannot do that, or as [`find_free_pages`](Self::find_free_pages). The
    /// writer stays usable. [`Error::Poisoned`].
    pub fn release_free_pages(&mut self) -> Result<u64> {
        self.update_held_pages()?;
        let Some(freelist) = &self.freelist else { return Ok(0) };
        for run in freelist.free_runs() {
            self.file.punch_hole(run)?;
        }
        Ok(freelist.free_pages() * self.file.page_size() as u64)
    }

    /// Frees the pages whose last view has been dropped, as the next commit would. Returns the
    /// bytes of the pages that earlier views still hold.
    ///
    /// # Errors
    /// As [`find_free_pages`](Self::find_free_pages). [`Error::Poisoned`].
    pub fn update_held_pages(&mut self) -> Result<u64> {
        self.check_open()?;
        find(self)?;
        let Some(freelist) = &mut self.freelist else { return Ok(0) };
        freelist.release(&self.file.live()).map_err(|page| freed_twice(&self.view, page))?;
        forget_released(&self.file, freelist);
        Ok(freelist.held_pages() * self.file.page_size() as u64)
    }
}

/// Fills the writer's freelist, if it has none.
pub(crate) fn find(writer: &mut Writer) -> Result<()> {
    if writer.freelist.is_some() {
        return Ok(());
    }
    let used = used_pages(&writer.view, &writer.footprints)?;
    set_used(writer, &used)
}

/// Fills the writer's freelist with the pages that are not in `used`.
pub(crate) fn set_used(writer: &mut Writer, used: &Bitmap) -> Result<()> {
    let mut free = Spans::default();
    for gap in used.gaps(META_PAGES) {
        free.add(gap).map_err(|page| freed_twice(&writer.view, page))?;
    }

    writer.view.set_unused_pages(free.pages(), 0);
    if let Some(sums) = writer.file.sums() {
        sums.set_free_pages(free.iter());
    }
    writer.freelist = Some(Freelist::new(free));
    writer.footprints = Vec::new();
    Ok(())
}

/// All pages that a state uses.
fn used_pages(view: &View, footprints: &[Footprint]) -> Result<Bitmap> {
    let mut used = Footprint::new(view);
    used.pages.add(PageId(0), META_PAGES).map_err(|page| referenced_twice(view, page))?;
    if let Some(list) = persisted_list(view)? {
        used.add(view, list.run)?;
    }

    add_tree(&mut used, view, LeafScan::of_root(view)?)?;
    for name in view.bucket_names() {
        match footprints.iter().find(|footprint| footprint.bucket == name[..]) {
            Some(known) => {
                used.pages.add_all(&known.pages).map_err(|page| referenced_twice(view, page))?;
            }
            None => add_tree(&mut used, view, LeafScan::of_bucket(view, name)?)?,
        }
    }
    Ok(used.pages)
}

fn add_tree(used: &mut Footprint, view: &View, mut scan: LeafScan) -> Result<()> {
    while let Some(leaf) = scan.next()? {
        used.add(view, leaf.run())?;
    }
    used.add_branches(view, &scan)
}

/// Drops the checksums of newly freed pages, because corruption in them is harmless.
pub(crate) fn forget_released(file: &PageFile, freelist: &mut Freelist) {
    let released = freelist.take_released();
    if let Some(sums) = file.sums() {
        sums.forget(released.into_iter());
    }
}

/// The error for a page that is freed twice.
pub(crate) fn freed_twice(view: &View, page: PageId) -> Error {
    let found = "a free page";
    view.file().corrupted(page, Fault::new(0, "a page in use", found))
}

/// A freelist that is persisted in the file.
#[derive(Debug)]
pub(crate) struct PersistedList {
    /// The pages of the list itself.
    pub(crate) run: Run,
    pub(crate) free: Vec<PageId>,
}

/// Reads the persisted freelist in either encoding; returns `None` if the file has none.
pub(crate) fn persisted_list(view: &View) -> Result<Option<PersistedList>> {
    let Some(id) = view.meta().freelist else { return Ok(None) };
    let bytes = view.file().read_run(id, view.meta().high_water)?;
    let corrupted = |fault| view.file().corrupted(id, fault);
    let header = Header::parse(&bytes, id).map_err(corrupted)?;
    if header.kind != Kind::Freelist {
        let found = format!("{:?}", header.kind);
        return Err(corrupted(Fault::new(8, "a freelist page", found)));
    }

    // A count of 0xFFFF means that the real count is stored in the first element.
    let (start, count) = match header.count {
        u16::MAX => (HEADER_BYTES + 8, u64_at(&bytes, HEADER_BYTES)),
        count => (HEADER_BYTES, u64::from(count)),
    };
    let room = (bytes.len() - start) as u64 / 8;
    if count > room {
        return Err(corrupted(Fault::new(10, format!("at most {room} free pages"), count)));
    }

    let free = bytes[start..start + count as usize * 8].chunks_exact(8);
    let free = free.map(|word| PageId(u64_at(word, 0))).collect();
    let run = Run { start: id, pages: u64::from(header.overflow) + 1 };
    Ok(Some(PersistedList { run, free }))
}
