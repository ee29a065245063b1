//! Raw access to a file: its meta pages, and its other pages as bytes, without interpreting trees.
//!
//! Invariant: `high water * page size <= file size`.

use std::ops::Range;
use std::path::Path;

use env::File;

use crate::error::{Error, Fault, READ, Result};
use crate::meta::{META_BYTES, Meta, PAGE_SIZES};
use crate::page::{Header, Kind, PageId};

/// How many pages are read at once.
const PAGES_AT_ONCE: usize = 256;

/// A file whose meta pages have been read and validated.
pub(crate) struct RawFile<'a> {
    file: &'a dyn File,
    /// The path to report in errors.
    pub(crate) error_path: &'a Path,
    /// The newest valid meta page.
    pub(crate) meta: Meta,
    /// The other meta page, or a copy of `meta` if the other one is invalid.
    pub(crate) older: Meta,
}

impl<'a> RawFile<'a> {
    pub(crate) fn of(file: &'a dyn File, error_path: &'a Path) -> Result<Self> {
        let (meta, older) = metas(file, error_path)?;
        let page_size = u64::from(meta.page_size);
        let len =
            file.len().map_err(|source| Error::io(error_path, "look up the size of", source))?;
        if meta.high_water * page_size > len {
            let expected = format!("{} pages of {page_size} bytes", meta.high_water);
            let fault = Fault::new(0, expected, format!("a file of {len} bytes"));
            return Err(fault.at(error_path, meta.page_id().0 * page_size));
        }
        Ok(Self { file, error_path, meta, older })
    }

    /// Whether the two meta pages are as commits leave them: one transaction apart, or two if the
    /// first commit to an [`Image`](crate::Image) overwrote its newer meta page.
    pub(crate) const fn has_both_metas(&self) -> bool {
        matches!(self.meta.txid.0 - self.older.txid.0, 1 | 2)
    }

    /// Reads the given pages, up to the high-water mark, in batches. Passes each batch's first page
    /// ID and bytes to `visit`.
    pub(crate) fn read(&self, pages: Range<u64>, mut visit: impl FnMut(u64, &[u8])) -> Result<()> {
        let page_size = u64::from(self.meta.page_size);
        let end = pages.end.min(self.meta.high_water);
        let mut buffer = Vec::new();
        for first in (pages.start..end).step_by(PAGES_AT_ONCE) {
            let count = (end - first).min(PAGES_AT_ONCE as u64);
            buffer.resize((count * page_size) as usize, 0);
            let read = self.file.read_exact_at(&mut buffer, first * page_size);
            read.map_err(|source| Error::io(self.error_path, READ, source))?;
            visit(first, &buffer);
        }
        Ok(())
    }
}

/// Returns the valid meta page with the higher transaction ID, and the other one. If only one is
/// valid, it is returned twice.
fn metas(file: &dyn File, path: &Path) -> Result<(Meta, Meta)> {
    let first = read_meta(file, path, 0)?;
    // The offset of the second meta page is the page size, which the first one stores.
    let second = match &first {
        Ok(meta) => {
            let second = read_meta(file, path, u64::from(meta.page_size))?;
            second.ok().filter(|second| second.page_size == meta.page_size)
        }
        Err(_) => find_second(file, path)?,
    };

    match (first, second) {
        (Ok(first), Some(second)) if second.txid > first.txid => Ok((second, first)),
        (Ok(first), second) => Ok((first, second.unwrap_or(first))),
        (Err(_), Some(second)) => Ok((second, second)),
        (Err(fault), None) => Err(fault.at(path, 0)),
    }
}

/// Finds the second meta page by trying each page size, for when the first one is invalid.
fn find_second(file: &dyn File, path: &Path) -> Result<Option<Meta>> {
    let mut page_size = *PAGE_SIZES.start();
    while page_size <= *PAGE_SIZES.end() {
        let found = read_meta(file, path, page_size as u64)?;
        if let Ok(meta) = found
            && meta.page_size as usize == page_size
        {
            return Ok(Some(meta));
        }
        page_size *= 2;
    }
    Ok(None)
}

/// Reads the meta page at an offset. The inner error explains why it is invalid.
fn read_meta(file: &dyn File, path: &Path, offset: u64) -> Result<Result<Meta, Fault>> {
    let mut page = [0; META_BYTES];
    let read = file.read_at(&mut page, offset).map_err(|source| Error::io(path, READ, source))?;
    if read < page.len() {
        return Ok(Err(Fault::new(0, "a meta page", format!("{read} bytes"))));
    }
    Ok(parse_meta_page(&page, offset))
}

/// Parses the meta page that was read at `offset`.
fn parse_meta_page(page: &[u8], offset: u64) -> Result<Meta, Fault> {
    let meta = Meta::parse(page)?;

    // The checksum does not cover the page header. A meta page with the wrong ID was misdirected or
    // partly overwritten.
    let id = PageId(offset / u64::from(meta.page_size));
    match Header::parse(page, id)?.kind {
        Kind::Meta => Ok(meta),
        kind => Err(Fault::new(8, "a meta page", format!("{kind:?}"))),
    }
}

#[cfg(test)]
#[path = "raw_file_test.rs"]
mod tests;
