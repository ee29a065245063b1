//! The key-values that a large response keeps from its first pass, so that it need not read them
//! again.
//!
//! They are copies, because a slice would keep its page in memory.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::field_writer::put_prefix;
use super::memory::{Kept, ResponseMemory};
use super::rows::{LONG_BYTES_MIN, Row};

/// The size of a block of kept fields, unless one field is larger.
const BLOCK_BYTES: usize = 256 << 10;
/// A kept field of such a size has its own allocation, and is sent without a further copy.
const SEPARATE_BYTES: Range<u32> = (16 << 10)..LONG_BYTES_MIN as u32;
/// The `place` of a row whose field is not kept.
pub(super) const NOT_KEPT: u64 = u64::MAX;
/// The `place` of a packed field has its block above these bits, and its offset in them. An offset
/// fits, because a field's length has 32 bits.
const OFFSET_BITS: u32 = u32::BITS;

/// The kept fields of a response. Each row has the position of its field as its `place`.
#[derive(Default)]
pub(super) struct Blocks {
    packed: Vec<(Vec<u8>, Kept)>,
    separate: Vec<(Bytes, Kept)>,
}

impl Blocks {
    /// Appends a row's field. Returns false if the budget has no room.
    pub(super) fn keep(
        &mut self,
        row: &mut Row,
        tag: u8,
        kv: &[u8],
        memory: &Arc<ResponseMemory>,
    ) -> bool {
        let len = row.len as usize;
        if SEPARATE_BYTES.contains(&row.len) {
            // The allocator rounds the size up.
            let Some(kept) = memory.keep_records(len + len / 8) else { return false };
            let mut field = Vec::with_capacity(len);
            put_field(&mut field, tag, kv);
            row.place = self.separate.len() as u64;
            self.separate.push((field.into(), kept));
            return true;
        }

        if self.packed.last().is_none_or(|(block, _)| block.capacity() - block.len() < len) {
            let capacity = len.max(BLOCK_BYTES);
            let Some(kept) = memory.keep_records(capacity) else { return false };
            self.packed.push((Vec::with_capacity(capacity), kept));
        }
        let last = self.packed.len() - 1;
        let (block, _) = &mut self.packed[last];
        row.place = (last as u64) << OFFSET_BITS | block.len() as u64;
        put_field(block, tag, kv);
        true
    }

    /// A row's field, if it has its own allocation.
    pub(super) fn separate(&self, row: &Row) -> Option<&Bytes> {
        let is_separate = row.place != NOT_KEPT && SEPARATE_BYTES.contains(&row.len);
        is_separate.then(|| &self.separate[row.place as usize].0)
    }

    /// The fields of `rows`, which have `len` bytes, if all are in blocks. Unlike a buffer for
    /// reads, the result need not be zeroed first.
    pub(super) fn join(&self, rows: &[Row], len: usize) -> Option<Bytes> {
        if rows.iter().any(|row| row.place == NOT_KEPT) {
            return None;
        }

        let mut fields = Vec::with_capacity(len);
        for row in rows {
            fields.extend_from_slice(self.packed(row)?);
        }
        Some(fields.into())
    }

    /// A row's field, if it is in a block.
    pub(super) fn packed(&self, row: &Row) -> Option<&[u8]> {
        if row.place == NOT_KEPT || SEPARATE_BYTES.contains(&row.len) {
            return None;
        }
        let (block, _) = &self.packed[(row.place >> OFFSET_BITS) as usize];
        let offset = row.place as u32 as usize;
        Some(&block[offset..][..row.len as usize])
    }
}

fn put_field(out: &mut Vec<u8>, tag: u8, kv: &[u8]) {
    put_prefix(out, tag, kv.len());
    out.extend_from_slice(kv);
}
