//! The key-values that a large response keeps from its first pass, so that it need not read them
//! again.
//!
//! They are copies, because a slice would keep its leaf in memory. But a list of keys that were
//! written together needs most of each leaf. It keeps those leaves, which saves a copy.
//!
//! Invariant: the budget counts all that is kept, including the whole of each leaf.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::field_writer::{kv_len, put_prefix};
use super::memory::{Kept, ResponseMemory};
use super::rows::{LONG_BYTES_MIN, Row};

/// The size of a block of copies, unless one key-value is larger.
const BLOCK_BYTES: usize = 256 << 10;
/// A kept field of such a size has its own allocation, and is sent without a further copy.
const SEPARATE_BYTES: Range<u32> = (16 << 10)..LONG_BYTES_MIN as u32;
/// The `place` of a row whose key-value is not kept.
pub(super) const NOT_KEPT: u64 = u64::MAX;
/// The `place` of a packed key-value has its block or leaf above these bits, and its offset in
/// them. An offset fits, because no block or kept leaf has 4 GiB.
const OFFSET_BITS: u32 = u32::BITS;
/// Set in the `place` of a key-value that is in a leaf.
const IN_LEAF: u64 = 1 << 63;

/// The kept key-values of a response. Each row has the position of its own as its `place`.
#[derive(Default)]
pub(super) struct Blocks {
    copies: Vec<(Vec<u8>, Kept)>,
    leaves: Vec<(Bytes, Kept)>,
    /// These are whole fields.
    separate: Vec<(Bytes, Kept)>,
    leaf_use: LeafUse,
}

/// How much of the current leaf the list has needed so far.
#[derive(Default)]
struct LeafUse {
    address: usize,
    len: usize,
    needed: usize,
    /// Whether the list has needed most of the previous leaf.
    is_dense: bool,
}

impl LeafUse {
    /// Counts a key-value, and returns whether its leaf is worth keeping.
    fn count(&mut self, kv: &[u8], leaf: &Bytes) -> bool {
        let address = leaf.as_ptr().addr();
        if address != self.address {
            // A much longer leaf has other, large values.
            let is_dense = 2 * self.needed > self.len.max(leaf.len());
            *self = Self { address, len: leaf.len(), needed: 0, is_dense };
        }
        self.needed += kv.len();
        self.is_dense
    }
}

impl Blocks {
    /// Keeps a row's key-value, which is a part of `leaf`. Returns false if the budget has no room.
    pub(super) fn keep(
        &mut self,
        row: &mut Row,
        tag: u8,
        kv: &[u8],
        leaf: Option<&Bytes>,
        memory: &Arc<ResponseMemory>,
    ) -> bool {
        let place = match leaf {
            _ if SEPARATE_BYTES.contains(&row.len) => self.keep_separate(row, tag, kv, memory),
            Some(leaf) if self.leaf_use.count(kv, leaf) => self.keep_leaf(kv, leaf, memory),
            _ => self.keep_copy(kv, memory),
        };
        row.place = place.unwrap_or(NOT_KEPT);
        place.is_some()
    }

    fn keep_separate(
        &mut self,
        row: &Row,
        tag: u8,
        kv: &[u8],
        memory: &Arc<ResponseMemory>,
    ) -> Option<u64> {
        let len = row.len as usize;
        // The allocator rounds the size up.
        let kept = memory.keep_records(len + len / 8)?;

        let mut field = Vec::with_capacity(len);
        put_field(&mut field, tag, kv);
        self.separate.push((field.into(), kept));
        Some(self.separate.len() as u64 - 1)
    }

    fn keep_leaf(&mut self, kv: &[u8], leaf: &Bytes, memory: &Arc<ResponseMemory>) -> Option<u64> {
        if self.leaves.last().is_none_or(|(last, _)| last.as_ptr() != leaf.as_ptr()) {
            self.leaves.push((leaf.clone(), memory.keep_records(leaf.len())?));
        }
        let offset = kv.as_ptr().addr() - leaf.as_ptr().addr();
        Some(IN_LEAF | place(self.leaves.len() - 1, offset))
    }

    fn keep_copy(&mut self, kv: &[u8], memory: &Arc<ResponseMemory>) -> Option<u64> {
        if self.copies.last().is_none_or(|(block, _)| block.capacity() - block.len() < kv.len()) {
            let capacity = kv.len().max(BLOCK_BYTES);
            let kept = memory.keep_records(capacity)?;
            self.copies.push((Vec::with_capacity(capacity), kept));
        }

        let last = self.copies.len() - 1;
        let (block, _) = &mut self.copies[last];
        let offset = block.len();
        block.extend_from_slice(kv);
        Some(place(last, offset))
    }

    /// A row's field, if it has its own allocation.
    pub(super) fn separate(&self, row: &Row) -> Option<&Bytes> {
        let is_separate = row.place != NOT_KEPT && SEPARATE_BYTES.contains(&row.len);
        is_separate.then(|| &self.separate[row.place as usize].0)
    }

    /// The fields of `rows`, which have `len` bytes, if all are packed. Unlike a buffer for reads,
    /// the result need not be zeroed first.
    pub(super) fn join(&self, rows: &[Row], tag: u8, len: usize) -> Option<Bytes> {
        if rows.iter().any(|row| row.place == NOT_KEPT) {
            return None;
        }

        let mut fields = Vec::with_capacity(len);
        for row in rows {
            put_field(&mut fields, tag, self.packed(row)?);
        }
        Some(fields.into())
    }

    /// A row's key-value, if it is in a block or a leaf.
    #[inline]
    pub(super) fn packed(&self, row: &Row) -> Option<&[u8]> {
        if row.place == NOT_KEPT || SEPARATE_BYTES.contains(&row.len) {
            return None;
        }

        let index = ((row.place & !IN_LEAF) >> OFFSET_BITS) as usize;
        let is_in_leaf = row.place & IN_LEAF != 0;
        let bytes: &[u8] = if is_in_leaf { &self.leaves[index].0 } else { &self.copies[index].0 };
        let offset = row.place as u32 as usize;
        Some(&bytes[offset..][..kv_len(row.len)])
    }
}

const fn place(index: usize, offset: usize) -> u64 {
    (index as u64) << OFFSET_BITS | offset as u64
}

#[inline]
fn put_field(out: &mut Vec<u8>, tag: u8, kv: &[u8]) {
    put_prefix(out, tag, kv.len());
    out.extend_from_slice(kv);
}
