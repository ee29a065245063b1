//! Reads leaves from which a cursor probably needs one entry, and only once.
//!
//! Caching such a leaf costs more than reading it, because it takes memory that no processor cache
//! holds, and evicts another page. So it is read into a buffer that the next leaf reuses, unless the
//! cache [admits](crate::cache::Cache::admits) it. It is verified like any other page.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use crate::error::Result;
use crate::file::{PageFile, Wait};
use crate::page::{Page, PageId};

/// The buffer of a [scattered](crate::Cursor::scattered) cursor.
#[derive(Default)]
pub(crate) struct LeafBuffer {
    bytes: Bytes,
}

impl LeafBuffer {
    /// Reads a tree page that is not cached.
    pub(crate) fn read(
        &mut self,
        file: &PageFile,
        id: PageId,
        high_water: u64,
        wait: Wait,
    ) -> Result<Arc<Page>> {
        // The memory is reused only if no slice of the previous leaf is left.
        let mut start: BytesMut =
            std::mem::take(&mut self.bytes).try_into_mut().unwrap_or_default();
        start.resize(file.estimated_run_bytes(id, high_water)?, 0);
        file.fill_and_track_waits(id, &mut start, wait)?;
        self.bytes = start.freeze();

        let run = file.complete_run(self.bytes.clone(), id, high_water, wait)?;
        let page = file.parse(run, id)?;
        if !file.cache().admits(&page) {
            return Ok(Arc::new(page));
        }

        let is_in_buffer = page.len() <= self.bytes.len();
        let page = Arc::new(if is_in_buffer { page.copy() } else { page });
        file.cache().insert(&page);
        Ok(page)
    }

    /// Whether `bytes` is a slice of the buffer.
    pub(crate) fn holds(&self, bytes: &[u8]) -> bool {
        self.bytes.as_ptr_range().contains(&bytes.as_ptr())
    }
}
