//! A leaf: consecutive keys in one exactly sized block.
//!
//! ```text
//! block   prefix | row 0 | row 1 | ... | offset of row 0 (u32 LE) | offset of row 1 | ...
//! row     length of suffix | suffix | main revision | current entry, with a bit: has a history
//! ```
//! Numbers are varints. A key is the prefix followed by its suffix. Histories are stored outside
//! the block, in slot order, so that copying a leaf touches no other memory unless keys were
//! overwritten.
//!
//! Invariants: keys ascend; the prefix is the longest common prefix of all keys; a leaf is
//! immutable until it is replaced.

use std::cmp::Ordering;
use std::sync::Arc;

use super::Key;
use super::entry::{Entry, unpack_varint};
use super::history::History;
use super::summary::Summary;

/// The maximum number of keys in a leaf. Each has a bit in [`Leaf::history_slots`].
pub(super) const KEYS_MAX: usize = u64::BITS as usize;
/// The maximum size of a block in bytes, unless it has only one key.
pub(super) const BYTES_MAX: usize = 4096;

/// The size of a row offset in bytes.
pub(super) const OFFSET_BYTES: usize = 4;

/// A leaf node. The module documentation shows the layout of `block`.
#[derive(Clone, Default)]
pub(super) struct Leaf {
    pub(super) block: Box<[u8]>,
    pub(super) count: u32,
    pub(super) prefix_len: u32,
    /// Bit `n` is set if the key in slot `n` has a history.
    pub(super) history_slots: u64,
    /// One history for each of those bits.
    pub(super) histories: Vec<Arc<History>>,
}

/// A key's current entry and history in a leaf.
#[derive(Clone)]
pub(super) struct Row<'a> {
    pub(super) head: Entry,
    pub(super) history: Option<&'a Arc<History>>,
}

impl Row<'_> {
    /// The newest entry with `main <= at`.
    pub(super) fn newest_at(&self, at: i64) -> Option<Entry> {
        if self.head.revision.main <= at {
            return Some(self.head);
        }
        self.history?.newest_at(at)
    }
}

impl Leaf {
    pub(super) const fn len(&self) -> usize {
        self.count as usize
    }

    pub(super) fn prefix(&self) -> &[u8] {
        &self.block[..self.prefix_len as usize]
    }

    /// The offset of a slot's row. For `slot == len()`, the end of the rows.
    pub(super) fn offset(&self, slot: usize) -> usize {
        let offsets = self.block.len() - self.len() * OFFSET_BYTES;
        if slot == self.len() {
            return offsets;
        }
        let at = offsets + slot * OFFSET_BYTES;
        let bytes = self.block[at..at + OFFSET_BYTES].try_into().expect("four bytes");
        u32::from_le_bytes(bytes) as usize
    }

    /// The offsets of the rows in `slots`.
    pub(super) fn offsets(&self, slots: &std::ops::Range<usize>) -> impl Iterator<Item = u32> {
        let (offsets, _) = self.block[self.offset(self.len())..].as_chunks::<OFFSET_BYTES>();
        offsets[slots.clone()].iter().map(|bytes| u32::from_le_bytes(*bytes))
    }

    /// A slot's key suffix, and the rest of the block after it.
    pub(super) fn split_row(&self, slot: usize) -> (&[u8], &[u8]) {
        let mut row = &self.block[self.offset(slot)..];
        let len = unpack_varint(&mut row) as usize;
        row.split_at(len)
    }

    pub(super) fn key(&self, slot: usize) -> Key<'_> {
        Key { prefix: self.prefix(), suffix: self.split_row(slot).0 }
    }

    pub(super) fn row(&self, slot: usize) -> Row<'_> {
        let (head, has_history) = self.head(slot);
        Row { head, history: has_history.then(|| self.history(slot)) }
    }

    /// A key's current entry, and whether the key has a history.
    pub(super) fn head(&self, slot: usize) -> (Entry, bool) {
        let (_, mut rest) = self.split_row(slot);
        let main = unpack_varint(&mut rest) as i64;
        Entry::unpack(main, &mut rest)
    }

    /// The number of keys in `slots` that were live at a revision. Reads a history only if the key
    /// was created or deleted since then, not if it was merely overwritten.
    pub(super) fn live_at(&self, slots: std::ops::Range<usize>, at: i64) -> i64 {
        let mut live = 0;
        for (slot, offset) in slots.clone().zip(self.offsets(&slots)) {
            let mut row = &self.block[offset as usize..];
            let suffix_len = unpack_varint(&mut row) as usize;
            row = &row[suffix_len..];
            let main = unpack_varint(&mut row) as i64;
            // Most keys have not been written since, and the rest of their rows is not needed.
            if main <= at {
                live += i64::from(Entry::is_packed_live(row));
                continue;
            }

            let (head, has_history) = Entry::unpack(main, &mut row);
            let was_live = if head.liveness_changed_at() <= at {
                head.is_live()
            } else {
                has_history && self.history(slot).newest_at(at).is_some_and(|entry| entry.is_live())
            };
            live += i64::from(was_live);
        }
        live
    }

    fn history(&self, slot: usize) -> &Arc<History> {
        &self.histories[self.histories_before(slot)]
    }

    /// The number of keys before a slot that have a history.
    pub(super) const fn histories_before(&self, slot: usize) -> usize {
        self.history_slots_before(slot).count_ones() as usize
    }

    /// The bits of [`history_slots`](Self::history_slots) below a slot, which may be `len()`.
    pub(super) const fn history_slots_before(&self, slot: usize) -> u64 {
        self.history_slots & !u64::MAX.unbounded_shl(slot as u32)
    }

    /// The slot of a key, or the slot at which it would be inserted.
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        // A key without the common prefix sorts before or after all keys of the leaf.
        let Some(suffix) = key.strip_prefix(self.prefix()) else {
            let before = key < self.prefix();
            return Err(if before { 0 } else { self.len() });
        };

        let mut low = 0;
        let mut high = self.len();
        while low < high {
            let middle = low.midpoint(high);
            match self.split_row(middle).0.cmp(suffix) {
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
                Ordering::Equal => return Ok(middle),
            }
        }
        Err(low)
    }

    /// The slots of the keys in `[start, end)`.
    pub(super) fn slots(&self, start: Option<&[u8]>, end: Option<&[u8]>) -> std::ops::Range<usize> {
        let place = |key| self.search(key).unwrap_or_else(|place| place);
        start.map_or(0, place)..end.map_or(self.len(), place)
    }

    /// The summary of all keys. Visits every history.
    pub(super) fn summary(&self) -> Summary {
        (0..self.len()).fold(Summary::EMPTY, |summary, slot| {
            let Row { head, history } = self.row(slot);
            summary.and(Summary::of(&head, history.map(|history| &**history)))
        })
    }

    /// The heap memory used by the leaf, excluding the node's own allocation, in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        let histories: usize = self.histories.iter().map(|history| history.heap_bytes()).sum();
        self.block.len() + self.histories.capacity() * size_of::<Arc<History>>() + histories
    }
}
