//! A consistent copy of the file, readable while commits continue.
//!
//! The two meta pages are synthesized: page 0 has the view's transaction ID and page 1 the previous
//! one, so that any reader opens the view's state (bbolt `Tx.WriteTo`,
//! docs/dev/formats/snapshot.md). The other pages are copied as they are: the view's pages do not
//! change while it is live, and the rest are unreachable in the copy.
//!
//! Invariant: `position <= len == high water * page size`.

use crate::error::Result;
use crate::meta::Meta;
use crate::page::{PageId, Txid};
use crate::view::View;

/// The size of one read.
const BLOCK_BYTES: usize = 256 << 10;

/// A sequential reader of a consistent copy. Created by [`View::image`]; keeps the view alive.
pub struct Image {
    view: View,
    /// The buffered pages, initially the synthesized meta pages. They start at offset `block_at`.
    block: Vec<u8>,
    block_at: u64,
    position: u64,
}

impl Image {
    pub(crate) fn new(view: View) -> Self {
        let meta = *view.meta();
        let before = Meta { txid: Txid(meta.txid.0.saturating_sub(1)), ..meta };
        let metas = [meta.page_at(PageId(0)), before.page_at(PageId(1))].concat();
        Self { view, block: metas, block_at: 0, position: 0 }
    }

    /// The total size in bytes, equal to [`View::size_bytes`].
    #[must_use]
    pub fn len(&self) -> u64 {
        self.view.size_bytes()
    }

    /// Always `false`: a file has at least its meta pages.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many bytes are left.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        self.len() - self.position
    }

    /// Moves to a byte offset. The synthesized meta pages are returned only if no later page has
    /// been read yet.
    ///
    /// # Panics
    /// If `position` is beyond the end.
    pub fn seek(&mut self, position: u64) {
        assert!(position <= self.len(), "byte {position} of {}", self.len());
        self.position = position;
    }

    /// Reads the next bytes and returns their number. A read is short only at the end of a block or
    /// of the copy, and returns 0 after the end.
    ///
    /// # Errors
    /// If the file cannot be read, is corrupt or is too short.
    pub fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        let is_here =
            |at: u64| (self.block_at..self.block_at + self.block.len() as u64).contains(&at);
        if !is_here(self.position) {
            self.next_block()?;
        }

        let rest = self.block.get((self.position - self.block_at) as usize..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        self.position += count as u64;
        Ok(count)
    }

    /// Buffers the block that starts with the page at `position`; empty at the end.
    fn next_block(&mut self) -> Result<()> {
        let file = self.view.file();
        let page_size = file.page_size() as u64;
        let first = self.position / page_size;
        self.block_at = first * page_size;
        let wanted = (BLOCK_BYTES as u64).next_multiple_of(page_size);
        let bytes = (self.len() - self.block_at).min(wanted);
        self.block.resize(bytes as usize, 0);
        if bytes == 0 {
            return Ok(());
        }

        // Discard the block after an error, so that none of it is returned.
        file.read_any(PageId(first), &mut self.block).inspect_err(|_| self.block.clear())
    }
}
