//! A file as it is found: its meta pages, and its other pages as bytes. Knows no trees.
//!
//! Invariant: `high water * page size <= file size`.

use std::ops::Range;
use std::path::Path;

use env::File;

use crate::error::{Error, Fault, Result};
use crate::meta::{META_BYTES, Meta, PAGE_SIZES};
use crate::page::PageId;

/// How many pages are read at once.
const PAGES_AT_ONCE: usize = 256;

/// See the module.
pub(crate) struct Found<'a> {
    file: &'a dyn File,
    /// Its name in errors.
    pub(crate) shown: &'a Path,
    /// The newest state.
    pub(crate) meta: Meta,
    /// What the file would show without that one's meta page; the same, if nothing.
    pub(crate) older: Meta,
}

impl<'a> Found<'a> {
    pub(crate) fn of(file: &'a dyn File, shown: &'a Path) -> Result<Self> {
        let (meta, older) = metas(file, shown)?;
        let page_size = u64::from(meta.page_size);
        let len = file.len().map_err(|source| Error::io(shown, "look up the size of", source))?;
        if meta.high_water * page_size > len {
            let expected = format!("{} pages of {page_size} bytes", meta.high_water);
            let fault = Fault::new(0, expected, format!("a file of {len} bytes"));
            return Err(fault.at(shown, meta.page_id().0 * page_size));
        }
        Ok(Self { file, shown, meta, older })
    }

    /// Whether the meta pages are as commits leave them: one transaction apart, or two where the first
    /// commit to an [`Image`](crate::Image) has written over its newer one.
    pub(crate) const fn has_both_metas(&self) -> bool {
        matches!(self.meta.txid.0 - self.older.txid.0, 1 | 2)
    }

    /// Shows pages, as far as they are below the high-water mark, in runs: the first id, the bytes.
    pub(crate) fn read(&self, pages: Range<u64>, mut look: impl FnMut(u64, &[u8])) -> Result<()> {
        let (page_size, end) =
            (u64::from(self.meta.page_size), pages.end.min(self.meta.high_water));
        let mut buffer = Vec::new();
        for first in (pages.start..end).step_by(PAGES_AT_ONCE) {
            let count = (end - first).min(PAGES_AT_ONCE as u64);
            buffer.resize((count * page_size) as usize, 0);
            let read = self.file.read_exact_at(&mut buffer, first * page_size);
            read.map_err(|source| Error::io(self.shown, "read", source))?;
            look(first, &buffer);
        }
        Ok(())
    }
}

/// The valid meta page with the higher transaction, and the other one; the same twice if that is none.
fn metas(file: &dyn File, path: &Path) -> Result<(Meta, Meta)> {
    let first = read_meta(file, path, 0)?;
    let second = match &first {
        Ok(meta) => {
            let offset = u64::from(meta.page_size);
            read_meta(file, path, offset)?.ok().filter(|second| second.page_size == meta.page_size)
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

/// Looks for the second meta page where no first one tells the page size.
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

/// Reads the meta page at an offset; the inner error says why it is none.
fn read_meta(file: &dyn File, path: &Path, offset: u64) -> Result<Result<Meta, Fault>> {
    let mut page = [0; META_BYTES];
    let read = file.read_at(&mut page, offset).map_err(|source| Error::io(path, "read", source))?;
    if read < page.len() {
        return Ok(Err(Fault::new(0, "a meta page", format!("{read} bytes"))));
    }
    let meta = Meta::parse(&page);
    let expected = |meta: &Meta| PageId(offset / u64::from(meta.page_size));
    // The page id is outside of the checksum; a meta page that says it is another one was copied
    // here or written over in part.
    Ok(meta.and_then(|meta| {
        let header = crate::page::Header::parse(&page, expected(&meta))?;
        match header.kind {
            crate::page::Kind::Meta => Ok(meta),
            kind => Err(Fault::new(8, "a meta page", format!("{kind:?}"))),
        }
    }))
}
