//! How the leaves of a bucket with ascending keys are split and merged, so that little of the file
//! is wasted whatever the size of the values.
//!
//! A leaf may take any number of pages. One page holds a single value of 2 kB and is half empty,
//! while three pages hold five. But reading or deleting one entry costs its whole leaf, so a leaf
//! is the shortest run that is dense.
//!
//! Invariant: a leaf of more than [`RUN_PAGES_MAX`] pages has a single entry.

use crate::node::Node;
use crate::page::{ELEMENTS_MAX, HEADER_BYTES};

/// The longest run that entries share. Values of any one size are about dense within this length.
pub(crate) const RUN_PAGES_MAX: usize = 8;
/// A run is dense if this much of it is in use.
const DENSE_PERCENT: usize = 82;
/// Below this, a leaf that lost entries is worth rewriting a sibling for.
const SPARSE_PERCENT: usize = 65;

/// The limits for the next leaf.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Packing {
    pub(crate) page_size: usize,
    /// A dense leaf takes no entry that would fill its last page beyond this.
    pub(crate) split_bytes: usize,
    /// At most [`RUN_PAGES_MAX`].
    pub(crate) pages_max: usize,
}

impl Packing {
    /// The end of the piece that starts at entry `start`. If only one more piece would follow, the
    /// two are joined, provided that this saves a page.
    pub(crate) fn piece_end(self, leaf: &Node, start: usize) -> usize {
        let end = self.first_dense_end(leaf, start);
        let len = leaf.len();
        if end == len || len - start > ELEMENTS_MAX {
            return end;
        }
        let is_next_piece_last = self.first_dense_end(leaf, end) == len;
        if !is_next_piece_last {
            return end;
        }

        let pages = |piece| leaf.piece_pages(piece, self.page_size);
        let joined = pages(start..len);
        let saves = joined < pages(start..end) + pages(end..len);
        if saves && joined <= self.pages_max { len } else { end }
    }

    /// The end of the shortest dense piece, or else of the fullest one.
    fn first_dense_end(self, leaf: &Node, start: usize) -> usize {
        let mut bytes = HEADER_BYTES + leaf.entry_bytes(start);
        // The highest percentage in use so far, and the end that has it.
        let mut fullest = (0, start);
        for end in start + 1..leaf.len() {
            let percent = used_percent(bytes, self.page_size);
            let last_page = bytes.next_multiple_of(self.page_size) - self.page_size;
            bytes += leaf.entry_bytes(end);
            let is_full = percent >= DENSE_PERCENT && bytes > last_page + self.split_bytes;
            if is_full || end - start == ELEMENTS_MAX {
                return end;
            }

            fullest = fullest.max((percent, end));
            if bytes > self.pages_max * self.page_size {
                return fullest.1;
            }
        }
        leaf.len()
    }
}

/// How much of its run a leaf of `bytes` bytes uses.
const fn used_percent(bytes: usize, page_size: usize) -> usize {
    bytes * 100 / bytes.next_multiple_of(page_size)
}

/// Whether a leaf of `bytes` bytes wastes much of its run.
pub(crate) const fn is_sparse(bytes: usize, page_size: usize) -> bool {
    used_percent(bytes, page_size) < SPARSE_PERCENT
}

/// Whether to merge two adjacent leaves of these sizes. Two sparse leaves are merged even if that
/// saves no page, because a merge with a third one then may.
pub(crate) fn is_merge_useful(left: usize, right: usize, page_size: usize) -> bool {
    let joined = (left + right - HEADER_BYTES).div_ceil(page_size);
    let saves = joined < left.div_ceil(page_size) + right.div_ceil(page_size);
    let are_sparse = is_sparse(left, page_size) && is_sparse(right, page_size);
    joined <= RUN_PAGES_MAX && (saves || are_sparse)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::node::Item;

    const PAGE: usize = 4096;

    /// The entries and pages of each piece of a leaf whose entries have these sizes.
    fn pack(entry_bytes: &[usize], pages_max: usize) -> Vec<(usize, usize)> {
        let item = |bytes: &usize| Item {
            key: Bytes::from_static(b"key."),
            value: Bytes::from(vec![0; bytes - 20]),
            is_bucket: false,
        };
        let leaf = Node::Leaf(entry_bytes.iter().map(item).collect());
        let packing = Packing { page_size: PAGE, split_bytes: PAGE * 9 / 10, pages_max };
        let mut pieces = Vec::new();
        let mut start = 0;
        while start < leaf.len() {
            let end = packing.piece_end(&leaf, start);
            pieces.push((end - start, leaf.piece_pages(start..end, PAGE)));
            start = end;
        }
        pieces
    }

    #[test]
    fn a_leaf_is_the_shortest_dense_run() {
        for (bytes, piece) in
            [(120, (30, 1)), (1090, (7, 2)), (2090, (5, 3)), (3090, (5, 4)), (5090, (2, 3))]
        {
            assert_eq!(pack(&[bytes; 400], RUN_PAGES_MAX)[..10], [piece; 10], "{bytes}");
        }
    }

    #[test]
    fn entries_of_any_size_use_four_fifths_of_their_pages() {
        for bytes in (200..40_000).step_by(97) {
            let (entries, pages) = pack(&[bytes; 40], RUN_PAGES_MAX)[0];
            assert!(entries * bytes * 5 >= pages * PAGE * 4, "{entries} of {bytes} in {pages}");
            assert!(entries == 1 || pages <= RUN_PAGES_MAX, "{entries} of {bytes} in {pages}");
        }
    }

    #[test]
    fn a_long_value_has_a_run_of_its_own() {
        let pieces = pack(&[30, 30, 1 << 20, 30, 30], RUN_PAGES_MAX);
        assert_eq!(pieces, [(2, 1), (1, 257), (2, 1)]);
    }

    #[test]
    fn the_last_piece_is_joined_if_that_saves_a_page() {
        assert_eq!(pack(&[2090; 6], RUN_PAGES_MAX), [(5, 3), (1, 1)]);
        assert_eq!(pack(&[2090; 7], RUN_PAGES_MAX), [(7, 4)]);
    }

    #[test]
    fn a_lower_limit_gives_the_fullest_run_within_it() {
        assert_eq!(pack(&[2090; 7], 2), [(3, 2), (3, 2), (1, 1)]);
    }
}
