//! In-memory tree nodes: their size, how they are split into pages, and their encoding.
//!
//! This module does no I/O. Invariants: [`Node::encode`] follows docs/dev/formats/bbolt.md; a run
//! of [`Node::pieces`] is a single page, or starts with an entry larger than a page, or is a branch
//! with a few long keys. Module `packing` splits the leaves of buckets with ascending keys.

use std::ops::Range;

use bytes::Bytes;

use crate::bucket;
use crate::page::{ELEMENT_BYTES, ELEMENTS_MAX, HEADER_BYTES, Header, Kind, Page, PageId};

/// The maximum length of a run in which other entries follow an oversized one. In a longer run,
/// reading a short value would cost as much as reading the large one.
const SHARED_RUN_PAGES_MAX: usize = 4;

/// From this length on, a value that is alone in its leaf is written without a copy.
const UNCOPIED_BYTES_MIN: usize = crate::locations::VALUE_BYTES_MAX;

/// A key and value of a leaf.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
    pub(crate) is_bucket: bool,
}

/// A separator key and its child page.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) key: Bytes,
    pub(crate) child: PageId,
}

/// A node of any size, its entries in order.
#[derive(Clone, Debug)]
pub(crate) enum Node {
    Leaf(Vec<Item>),
    Branch(Vec<Link>),
}

impl Node {
    /// Builds a node from a page. Keys and values are slices of the page.
    pub(crate) fn of_page(page: &Page) -> Self {
        if page.is_leaf() {
            Self::Leaf((0..page.count()).map(|index| Item::of_page(page, index)).collect())
        } else {
            let link = |index| Link { key: page.shared_key(index), child: page.child(index) };
            Self::Branch((0..page.count()).map(link).collect())
        }
    }

    pub(crate) const fn is_leaf(&self) -> bool {
        matches!(self, Self::Leaf(_))
    }

    pub(crate) const fn len(&self) -> usize {
        match self {
            Self::Leaf(items) => items.len(),
            Self::Branch(links) => links.len(),
        }
    }

    pub(crate) fn key(&self, index: usize) -> &Bytes {
        match self {
            Self::Leaf(items) => &items[index].key,
            Self::Branch(links) => &links[index].key,
        }
    }

    pub(crate) fn first_key(&self) -> Option<&Bytes> {
        (self.len() > 0).then(|| self.key(0))
    }

    pub(crate) fn last_key(&self) -> Option<&Bytes> {
        self.len().checked_sub(1).map(|last| self.key(last))
    }

    pub(crate) fn entry_bytes(&self, index: usize) -> usize {
        ELEMENT_BYTES
            + match self {
                Self::Leaf(items) => items[index].key.len() + items[index].value.len(),
                Self::Branch(links) => links[index].key.len(),
            }
    }

    fn range_bytes(&self, range: Range<usize>) -> usize {
        HEADER_BYTES + range.map(|index| self.entry_bytes(index)).sum::<usize>()
    }

    /// The encoded size of the node, including the page header.
    pub(crate) fn bytes(&self) -> usize {
        self.range_bytes(0..self.len())
    }

    /// Appends the entries of the right sibling, which must be of the same kind.
    pub(crate) fn append(&mut self, right: Self) {
        match (self, right) {
            (Self::Leaf(items), Self::Leaf(more)) => items.extend(more),
            (Self::Branch(links), Self::Branch(more)) => links.extend(more),
            _ => unreachable!("the caller compares the kinds"),
        }
    }

    /// Splits the node into ranges of entries that fill pages up to `split_bytes`.
    pub(crate) fn pieces(&self, page_size: usize, split_bytes: usize) -> Vec<Range<usize>> {
        if self.bytes() <= page_size && self.len() <= ELEMENTS_MAX {
            return std::iter::once(0..self.len()).collect();
        }

        let mut pieces = Vec::new();
        let mut start = 0;
        let mut bytes = HEADER_BYTES;
        for index in 0..self.len() {
            let entry = self.entry_bytes(index);
            let is_full = bytes + entry > split_bytes || index - start >= ELEMENTS_MAX;
            if is_full && self.may_split(index - start, bytes, bytes + entry, page_size) {
                pieces.push(start..index);
                start = index;
                bytes = HEADER_BYTES;
            }
            bytes += entry;
        }
        pieces.push(start..self.len());

        self.join_tail(&mut pieces, page_size);
        pieces
    }

    /// Whether a piece of `entries` entries and `bytes` bytes may end before an entry that would
    /// grow it to `with_next` bytes. A branch needs two children, or the levels would not shrink
    /// towards the root. A leaf takes a second entry if its page has room, or if it overflows the
    /// page anyway.
    fn may_split(&self, entries: usize, bytes: usize, with_next: usize, page_size: usize) -> bool {
        match self {
            Self::Branch(_) => entries >= 2,
            Self::Leaf(_) if entries == 1 && bytes > page_size => {
                with_next > SHARED_RUN_PAGES_MAX * page_size
            }
            Self::Leaf(_) => entries >= 2 || (entries == 1 && with_next > page_size),
        }
    }

    /// Merges the last piece into the previous one if both fit in a page, or if it is a branch with
    /// a single child.
    fn join_tail(&self, pieces: &mut Vec<Range<usize>>, page_size: usize) {
        let [.., before, last] = pieces.as_slice() else { return };
        let joined = before.start..last.end;
        let has_single_child = !self.is_leaf() && last.len() == 1;
        let fits = self.range_bytes(joined.clone()) <= page_size;
        if joined.len() <= ELEMENTS_MAX && (has_single_child || fits) {
            pieces.truncate(pieces.len() - 2);
            pieces.push(joined);
        }
    }

    /// How many pages a piece takes.
    pub(crate) fn piece_pages(&self, piece: Range<usize>, page_size: usize) -> usize {
        self.range_bytes(piece).div_ceil(page_size)
    }

    /// Encodes a piece as a run of pages starting at page `id`.
    pub(crate) fn encode(&self, piece: Range<usize>, id: PageId, page_size: usize) -> Vec<u8> {
        let pages = self.piece_pages(piece.clone(), page_size);
        let mut bytes = Vec::with_capacity(pages * page_size);
        self.encode_onto(&mut bytes, piece, id, pages);
        bytes.resize(pages * page_size, 0);
        bytes
    }

    /// Like [`encode`](Self::encode), but in several buffers of whole pages, of which one is a
    /// slice of the value. `None` unless the piece is a leaf with one long value.
    pub(crate) fn encode_long(
        &self,
        piece: Range<usize>,
        id: PageId,
        page_size: usize,
    ) -> Option<Vec<Bytes>> {
        let Self::Leaf(items) = self else { return None };
        let [Item { key, value, .. }] = &items[piece.clone()] else { return None };
        if value.len() < UNCOPIED_BYTES_MIN.max(2 * page_size) {
            return None;
        }

        // The value's start fills the first pages.
        let before_value = HEADER_BYTES + ELEMENT_BYTES + key.len();
        let start = before_value.next_multiple_of(page_size) - before_value;
        let mut head = Vec::with_capacity(before_value + start);
        self.encode_elements(&mut head, piece.clone(), id, self.piece_pages(piece, page_size));
        head.extend_from_slice(key);
        head.extend_from_slice(&value[..start]);

        let end = value.len() - (value.len() - start) % page_size;
        let mut tail = value[end..].to_vec();
        tail.resize(tail.len().next_multiple_of(page_size), 0);

        let buffers = [head.into(), value.slice(start..end), tail.into()];
        Some(buffers.into_iter().filter(|buffer: &Bytes| !buffer.is_empty()).collect())
    }

    /// Encodes this leaf as the value of an inline bucket.
    pub(crate) fn encode_inline(&self, sequence: u64) -> Bytes {
        let mut bytes = bucket::header(PageId(0), sequence).to_vec();
        bytes.reserve_exact(self.bytes());
        self.encode_onto(&mut bytes, 0..self.len(), PageId(0), 1);
        bytes.into()
    }

    /// Appends the header, elements, keys and values to a buffer.
    fn encode_onto(&self, bytes: &mut Vec<u8>, piece: Range<usize>, id: PageId, pages: usize) {
        self.encode_elements(bytes, piece.clone(), id, pages);
        for index in piece {
            bytes.extend_from_slice(self.key(index));
            if let Self::Leaf(items) = self {
                bytes.extend_from_slice(&items[index].value);
            }
        }
    }

    /// Appends the header and the elements to a buffer.
    fn encode_elements(&self, bytes: &mut Vec<u8>, piece: Range<usize>, id: PageId, pages: usize) {
        let kind = if self.is_leaf() { Kind::Leaf } else { Kind::Branch };
        let count = u16::try_from(piece.len()).expect("a piece has at most 0xFFFE entries");
        let overflow = u32::try_from(pages - 1).expect("a run is bounded by its longest value");
        let start = bytes.len();
        bytes.resize(start + HEADER_BYTES, 0);
        Header { id, kind, count, overflow }.write(&mut bytes[start..]);

        // A key's position counts from its own element, so each step subtracts one element.
        let mut position = (piece.len() * ELEMENT_BYTES) as u32;
        for index in piece {
            bytes.extend_from_slice(&self.element(index, position));
            let data = (self.entry_bytes(index) - ELEMENT_BYTES) as u32;
            position = position + data - ELEMENT_BYTES as u32;
        }
    }

    /// Encodes an element whose key starts `position` bytes after the start of the element.
    fn element(&self, index: usize, position: u32) -> [u8; ELEMENT_BYTES] {
        let mut element = [0; ELEMENT_BYTES];
        let key = (self.key(index).len() as u32).to_le_bytes();
        match self {
            Self::Leaf(items) => {
                element[0..4].copy_from_slice(&u32::from(items[index].is_bucket).to_le_bytes());
                element[4..8].copy_from_slice(&position.to_le_bytes());
                element[8..12].copy_from_slice(&key);
                element[12..16].copy_from_slice(&(items[index].value.len() as u32).to_le_bytes());
            }
            Self::Branch(links) => {
                element[0..4].copy_from_slice(&position.to_le_bytes());
                element[4..8].copy_from_slice(&key);
                element[8..16].copy_from_slice(&links[index].child.0.to_le_bytes());
            }
        }
        element
    }

    /// Whether a bucket that consists of this leaf is stored inline (docs/dev/formats/bbolt.md).
    pub(crate) fn fits_inline(&self, page_size: usize) -> bool {
        self.is_leaf() && self.bytes() <= page_size / 4 && self.len() <= ELEMENTS_MAX
    }
}

impl Item {
    pub(crate) fn of_page(page: &Page, index: usize) -> Self {
        let is_bucket = page.is_bucket(index);
        Self { key: page.shared_key(index), value: page.shared_value(index), is_bucket }
    }
}

#[cfg(test)]
#[path = "node_test.rs"]
mod tests;
