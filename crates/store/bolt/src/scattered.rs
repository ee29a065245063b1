//! Reads leaves from which a cursor probably needs one entry, and only once.
//!
//! Caching such a leaf costs more than reading it, because it takes memory that no processor cache
//! holds, and evicts another page. So it is read into a buffer that the next leaf reuses, unless
//! the cache [admits](crate::cache::Cache::request_admission) it. It is verified like any other
//! page.

use std::sync::Arc;

use bytes::Bytes;

use crate::error::Result;
use crate::file::{PageFile, Wait};
use crate::page::{Page, PageId};

/// A shorter value is copied out of the buffer, which then stays in the processor's cache.
const SHARED_BYTES_MIN: usize = 64 << 10;

/// The buffer of a [scattered](crate::Cursor::scattered) cursor. It grows to the longest leaf.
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
        let previous = std::mem::take(&mut self.bytes);
        let estimate = file.estimated_run_bytes(id, high_water)?;
        let is_reusable = previous.is_unique() && previous.len() >= estimate;
        let mut buffer = if is_reusable { previous.into() } else { vec![0; estimate] };
        file.fill_and_track_waits(id, &mut buffer[..estimate], wait)?;
        let len = file.complete_run_in(&mut buffer, estimate, id, high_water, wait)?;
        self.bytes = buffer.into();

        let page = file.parse(self.bytes.slice(..len), id)?;
        let is_admitted = file.cache().request_admission(&page);
        if !is_admitted {
            return Ok(Arc::new(page));
        }

        // A cached slice keeps the whole buffer in memory, so only a long page that fills the
        // buffer is cached without a copy.
        let takes_buffer = len >= SHARED_BYTES_MIN && len == self.bytes.len();
        let page = Arc::new(if takes_buffer { page } else { page.copy() });
        file.cache().insert(&page);
        Ok(page)
    }

    /// Whether `value` is a slice of the buffer that is too small to keep the buffer for.
    pub(crate) fn needs_copy(&self, value: &[u8]) -> bool {
        let bytes_min = SHARED_BYTES_MIN.max(self.bytes.len() / 8 * 7);
        value.len() < bytes_min && self.holds(value)
    }

    /// Whether `slice` is a part of the buffer.
    pub(crate) fn holds(&self, slice: &[u8]) -> bool {
        self.bytes.as_ptr_range().contains(&slice.as_ptr())
    }
}
