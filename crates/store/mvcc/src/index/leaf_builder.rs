//! Builds new leaves from rows of old leaves and changed rows.
//!
//! Rows are copied verbatim if the leaf's prefix stays the same, and re-encoded only if it changes.
//! The histories of all rows are passed as one list, in key order, so that a write can move them
//! into the new leaf without touching their reference counts.

use std::ops::Range;
use std::sync::Arc;

use super::Key;
use super::branch::Siblings;
use super::entry::Entry;
use super::history::History;
use super::leaf::{BYTES_MAX, KEYS_MAX, Leaf, OFFSET_BYTES};
use proto::varint;

/// One or more rows of a leaf being built.
#[derive(Clone)]
pub(super) enum Item<'a> {
    /// Consecutive unchanged rows of an existing leaf. The range may be empty.
    Rows(&'a Leaf, Range<usize>),
    /// A new row, or one that replaces an old one.
    Row { key: Key<'a>, head: Entry, has_history: bool },
}

/// The approximate size of a new row without its key, in bytes.
const ROW_BYTES: usize = 16;

impl<'a> Item<'a> {
    fn is_empty(&self) -> bool {
        matches!(self, Self::Rows(_, slots) if slots.is_empty())
    }

    fn len(&self) -> usize {
        match self {
            Self::Rows(_, slots) => slots.len(),
            Self::Row { .. } => 1,
        }
    }

    /// The approximate size of the rows in a leaf with a prefix of `prefix_len` bytes.
    fn bytes(&self, prefix_len: usize) -> usize {
        match self {
            Self::Rows(leaf, slots) => {
                let stored = leaf.offset(slots.end) - leaf.offset(slots.start);
                let with_prefixes =
                    stored + slots.len() * (leaf.prefix_len as usize + OFFSET_BYTES);
                with_prefixes.saturating_sub(slots.len() * prefix_len)
            }
            Self::Row { key, .. } => (key.len() + ROW_BYTES).saturating_sub(prefix_len),
        }
    }

    fn first_key(&self) -> Key<'a> {
        match self {
            Self::Rows(leaf, slots) => leaf.key(slots.start),
            Self::Row { key, .. } => *key,
        }
    }

    fn last_key(&self) -> Key<'a> {
        match self {
            Self::Rows(leaf, slots) => leaf.key(slots.end - 1),
            Self::Row { key, .. } => *key,
        }
    }
}

/// Builds one leaf from the rows, or several if they do not fit into one.
pub(super) fn build(items: Vec<Item<'_>>, histories: Vec<Arc<History>>) -> Siblings<Leaf> {
    let items = without_empty(items);
    let prefix_len = prefix_len(&items);
    let keys: usize = items.iter().map(Item::len).sum();
    let bytes = bytes_of(&items, prefix_len);
    if keys <= 1 || (keys <= KEYS_MAX && bytes <= BYTES_MAX) {
        let first = Leaf { histories, ..leaf_of(&items, prefix_len, bytes) };
        return Siblings { first, others: Vec::new() };
    }

    env::cover!("index: a leaf is split");
    let rows = single_rows(items, keys);
    let mut pieces = pieces(&rows, prefix_len).into_iter();
    let mut histories = histories.into_iter();
    let mut leaf = |rows: &[Item<'_>]| {
        // Each piece may have a longer common prefix than all rows together.
        let prefix_len = self::prefix_len(rows);
        let leaf = leaf_of(rows, prefix_len, bytes_of(rows, prefix_len));
        let count = leaf.histories_before(leaf.len());
        Leaf { histories: histories.by_ref().take(count).collect(), ..leaf }
    };

    let first = leaf(&rows[pieces.next().expect("there are rows")]);
    let others = pieces.map(|piece| {
        let separator = separator(rows[piece.start - 1].last_key(), rows[piece.start].first_key());
        (separator, leaf(&rows[piece]))
    });
    Siblings { first, others: others.collect() }
}

/// Builds one leaf from rows that are a subset of a single existing leaf.
pub(super) fn build_smaller(items: Vec<Item<'_>>, histories: Vec<Arc<History>>) -> Leaf {
    let items = without_empty(items);
    let prefix_len = prefix_len(&items);
    Leaf { histories, ..leaf_of(&items, prefix_len, bytes_of(&items, prefix_len)) }
}

fn bytes_of(items: &[Item<'_>], prefix_len: usize) -> usize {
    items.iter().map(|item| item.bytes(prefix_len)).sum()
}

fn without_empty(mut items: Vec<Item<'_>>) -> Vec<Item<'_>> {
    items.retain(|item| !item.is_empty());
    items
}

/// The length of the common prefix of all keys. They ascend, so the first and the last decide it.
fn prefix_len(items: &[Item<'_>]) -> usize {
    match items {
        [] => 0,
        [first, .., last] => first.first_key().common_prefix_len(last.last_key()),
        [only] => only.first_key().common_prefix_len(only.last_key()),
    }
}

/// Splits the items into one item per row.
fn single_rows(items: Vec<Item<'_>>, keys: usize) -> Vec<Item<'_>> {
    let mut rows = Vec::with_capacity(keys);
    for item in items {
        match item {
            Item::Rows(leaf, slots) => {
                rows.extend(slots.map(|slot| Item::Rows(leaf, slot..slot + 1)));
            }
            row @ Item::Row { .. } => rows.push(row),
        }
    }
    rows
}

/// Partitions rows into leaves of about equal size.
fn pieces(rows: &[Item<'_>], prefix_len: usize) -> Vec<Range<usize>> {
    let bytes = bytes_of(rows, prefix_len);
    let leaves = rows.len().div_ceil(KEYS_MAX).max(bytes.div_ceil(BYTES_MAX));
    let bytes_each = bytes.div_ceil(leaves);

    let mut pieces = Vec::new();
    let mut start = 0;
    let mut size = 0;
    for (at, row) in rows.iter().enumerate() {
        let row_bytes = row.bytes(prefix_len);
        let full = at - start == KEYS_MAX || size + row_bytes / 2 > bytes_each;
        if at > start && full {
            pieces.push(start..at);
            start = at;
            size = 0;
        }
        size += row_bytes;
    }
    pieces.push(start..rows.len());
    pieces
}

/// The shortest key above `left` and not above `right`.
fn separator(left: Key<'_>, right: Key<'_>) -> Box<[u8]> {
    let len = left.common_prefix_len(right) + 1;
    let mut key = right.to_vec();
    key.truncate(len);
    key.into()
}

/// Builds a leaf, still without its histories, from rows of about `bytes` whose longest common
/// prefix has `prefix_len` bytes.
fn leaf_of(items: &[Item<'_>], prefix_len: usize, bytes: usize) -> Leaf {
    let Some(first) = items.first() else { return Leaf::default() };
    let mut builder = Builder {
        prefix_len,
        // The sizes of new rows are estimates.
        block: Vec::with_capacity(prefix_len + bytes + ROW_BYTES),
        count: 0,
        offsets: [[0; OFFSET_BYTES]; KEYS_MAX],
        history_slots: 0,
    };

    first.first_key().write_range(0..prefix_len, &mut builder.block);
    for item in items {
        builder.push(item);
    }
    builder.finish()
}

struct Builder {
    prefix_len: usize,
    /// The prefix and the rows written so far.
    block: Vec<u8>,
    /// The number of those rows.
    count: usize,
    offsets: [[u8; OFFSET_BYTES]; KEYS_MAX],
    history_slots: u64,
}

impl Builder {
    fn push(&mut self, item: &Item<'_>) {
        match item {
            Item::Rows(leaf, slots) if leaf.prefix_len as usize == self.prefix_len => {
                self.push_verbatim(leaf, slots);
            }
            Item::Rows(leaf, slots) => {
                self.push_history_slots(leaf, slots);
                for slot in slots.clone() {
                    let (_, rest) = leaf.split_row(slot);
                    self.begin_row(leaf.key(slot));
                    self.block.extend_from_slice(rest_of_row(leaf, slot, rest));
                }
            }
            Item::Row { key, head, has_history } => {
                self.history_slots |= u64::from(*has_history) << self.count;
                self.begin_row(*key);
                varint::put(&mut self.block, head.revision.main as u64);
                head.pack(&mut self.block, *has_history);
            }
        }
    }

    /// Copies rows whose prefix stays the same in one piece, and shifts their offsets.
    fn push_verbatim(&mut self, leaf: &Leaf, slots: &Range<usize>) {
        self.push_history_slots(leaf, slots);
        let start = leaf.offset(slots.start);
        let end = leaf.offset(slots.end);
        let to = self.block.len();
        // `offset_of` checks the new end of the rows. No shifted offset is above it, so the
        // wrapping sums below are exact.
        let shift = offset_of(to + end - start).wrapping_sub(end as u32);
        for (new, old) in self.offsets[self.count..].iter_mut().zip(leaf.offsets(slots)) {
            *new = old.wrapping_add(shift).to_le_bytes();
        }
        self.count += slots.len();
        self.block.extend_from_slice(&leaf.block[start..end]);
    }

    fn push_history_slots(&mut self, leaf: &Leaf, slots: &Range<usize>) {
        let bits = leaf.history_slots_before(slots.end) >> slots.start;
        self.history_slots |= bits << self.count;
    }

    fn begin_row(&mut self, key: Key<'_>) {
        self.offsets[self.count] = offset_of(self.block.len()).to_le_bytes();
        self.count += 1;
        varint::put(&mut self.block, (key.len() - self.prefix_len) as u64);
        key.write_range(self.prefix_len..key.len(), &mut self.block);
    }

    fn finish(self) -> Leaf {
        let Self { prefix_len, mut block, count, offsets, history_slots } = self;
        block.extend_from_slice(offsets[..count].as_flattened());
        Leaf {
            block: block.into(),
            count: count as u32,
            prefix_len: prefix_len as u32,
            history_slots,
            histories: Vec::new(),
        }
    }
}

/// The bytes of a row after its key suffix.
fn rest_of_row<'a>(leaf: &'a Leaf, slot: usize, rest: &'a [u8]) -> &'a [u8] {
    let rest_start = leaf.block.len() - rest.len();
    &leaf.block[rest_start..leaf.offset(slot + 1)]
}

fn offset_of(at: usize) -> u32 {
    u32::try_from(at).expect("a leaf has few keys, and a request is below 4 GiB")
}
