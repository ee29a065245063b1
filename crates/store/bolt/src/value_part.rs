//! Reads a part of a long value without the rest of its leaf.
//!
//! Each page has its own checksum, so only the pages with the leaf's elements, its keys and the
//! part are read and verified. The leaf is not cached.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::buffers::Buffers;
use crate::descent::{self, DEPTH_MAX};
use crate::error::{Fault, Result};
use crate::file::{PageFile, Wait};
use crate::page::{ELEMENT_BYTES, Header, Kind, Page, PageId, u32_at};
use crate::view::View;

/// The result of [`Cursor::value_part`](crate::Cursor::value_part).
#[derive(Debug)]
pub struct ValuePart {
    /// The requested bytes, as far as the value has them. They do not keep the value in memory.
    pub bytes: Bytes,
    /// The length of the whole value.
    pub value_len: usize,
}

impl ValuePart {
    /// Copies a part of a value that is in memory.
    #[must_use]
    pub fn of(value: &[u8], part: Range<usize>) -> Self {
        let bytes = Bytes::copy_from_slice(&value[clamp(part, value.len())]);
        Self { bytes, value_len: value.len() }
    }
}

fn clamp(part: Range<usize>, len: usize) -> Range<usize> {
    let end = part.end.min(len);
    part.start.min(end)..end
}

/// Reads a part of the value of `key` in the tree under `root`.
pub(crate) fn read(
    view: &View,
    root: &Arc<Page>,
    key: &[u8],
    part: Range<usize>,
    wait: Wait,
    buffers: &mut Buffers,
) -> Result<Option<ValuePart>> {
    let file = view.file();
    let high_water = view.meta().high_water;
    let mut page = Arc::clone(root);
    for _ in 0..DEPTH_MAX {
        if page.is_leaf() {
            let index = page.search(key).ok().filter(|index| !page.is_bucket(*index));
            return Ok(index.map(|index| ValuePart::of(page.value(index), part)));
        }

        let id = page.child(page.child_for(key));
        if let Some(child) = file.cached(id)? {
            page = child;
            continue;
        }

        // The first page shows whether the child is a leaf, which must not be read whole.
        let mut run = UnreadRun::open(file, id, high_water, wait, buffers)?;
        if run.header.kind == Kind::Leaf {
            return run.value_part(key, part);
        }
        page = file.read_into_cache(id, high_water, wait)?;
    }
    Err(descent::too_deep(file, &page))
}

/// A run of which only the first page is in memory.
struct UnreadRun<'a> {
    file: &'a PageFile,
    header: Header,
    first_page: Bytes,
    wait: Wait,
    buffers: &'a mut Buffers,
}

impl<'a> UnreadRun<'a> {
    fn open(
        file: &'a PageFile,
        id: PageId,
        high_water: u64,
        wait: Wait,
        buffers: &'a mut Buffers,
    ) -> Result<Self> {
        // A caller may read gigabytes in parts, so it cannot risk a wait for each.
        if matches!(wait, Wait::Never) {
            file.require_non_blocking_reads()?;
        }

        file.check_inside(id, 1, high_water)?;
        let mut first_page = vec![0; file.page_size()];
        file.fill(id, file.offset(id), &mut first_page, wait)?;
        let header = file.verified_header(&first_page, id, high_water)?;
        Ok(Self { file, header, first_page: first_page.into(), wait, buffers })
    }

    /// The search is linear, because a leaf with a long value has few entries.
    fn value_part(&mut self, key: &[u8], part: Range<usize>) -> Result<Option<ValuePart>> {
        for index in 0..usize::from(self.header.count) {
            let element_at = Page::element_offset(index);
            let element = self.read(element_at, ELEMENT_BYTES)?;
            let is_value = u32_at(&element, 0) == 0;
            let key_at = element_at + u64::from(u32_at(&element, 4));
            let key_len = u32_at(&element, 8) as usize;
            let value_len = u32_at(&element, 12) as usize;

            if is_value && key_len == key.len() && self.read(key_at, key_len)? == key {
                let part = clamp(part, value_len);
                let bytes = self.read(key_at + key_len as u64 + part.start as u64, part.len())?;
                return Ok(Some(ValuePart { bytes, value_len }));
            }
        }
        Ok(None)
    }

    /// Returns `len` verified bytes from an offset in the run.
    fn read(&mut self, offset: u64, len: usize) -> Result<Bytes> {
        let id = self.header.id;
        let run_bytes = self.file.run_bytes(self.header);
        if offset + len as u64 > run_bytes as u64 {
            let found = format!("{len} at {offset} of {run_bytes} bytes");
            let fault = Fault::new(0, "keys and values inside the page", found);
            return Err(self.file.corrupted(id, fault));
        }

        let offset = offset as usize;
        let page_size = self.file.page_size();
        if offset + len <= page_size {
            return Ok(self.first_page.slice(offset..offset + len));
        }

        let first = PageId(id.0 + (offset / page_size) as u64);
        let skipped = offset % page_size;
        let pages = self.buffers.fill((skipped + len).next_multiple_of(page_size), |pages| {
            self.file.fill(id, self.file.offset(first), pages, self.wait)?;
            self.file.verify_checksums(first, pages)
        })?;
        Ok(pages.slice(skipped..skipped + len))
    }
}
