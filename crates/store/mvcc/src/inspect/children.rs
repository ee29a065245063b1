//! One level of the tree of keys, a page at a time.
//!
//! Key counts come from the index and are exact. The index has no sizes, so a page reads a bounded
//! number of records and extrapolates the size of a larger child from its first keys.

use std::ops::ControlFlow;

use bytes::Bytes;
use proto::inspection::{Child, Children};
use types::{KeyRange, prefix_end};

use super::SEPARATOR;
use crate::index::Direction;
use crate::{ReadView, Result};

/// The records, and their bytes, that the children of a page share for their sizes. Each child gets
/// at least one record.
const PAGE_RECORDS: u64 = 20_000;
const PAGE_BYTES: u64 = 64 << 20;
/// The bytes of paths after which a page ends early.
const PATH_BYTES_MAX: usize = 4 << 20;

impl ReadView {
    /// Lists up to `limit` children of `prefix`, from `start` on. Only keys in `visible` are listed
    /// or counted. Its ranges must ascend, be disjoint, and each be a `Range` or a `From`.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn children(
        &self,
        visible: &[KeyRange],
        prefix: &Bytes,
        start: &Bytes,
        limit: usize,
    ) -> Result<Children> {
        let visible = clip(visible, &below(prefix));
        let keys = self.count_in(&visible);
        let mut page = Children { keys, revision: self.revision, ..Children::default() };

        // Each child costs one seek, which skips all keys below the previous child.
        let mut rest = start.clone();
        let mut path_bytes = 0;
        while let Some(key) = self.first_in(&clip(&visible, &KeyRange::From(rest))) {
            let separator = key[prefix.len()..].iter().position(|byte| *byte == SEPARATOR);
            let path = match separator {
                Some(offset) => Bytes::copy_from_slice(&key[..=prefix.len() + offset]),
                None => Bytes::copy_from_slice(&key),
            };
            if page.children.len() >= limit || path_bytes >= PATH_BYTES_MAX {
                page.next = Some(path);
                break;
            }
            let child = Child { path, is_prefix: separator.is_some(), ..Child::default() };
            path_bytes += child.path.len();
            rest = end_of(&child);
            page.children.push(child);
        }

        // The children share the page's reads, so their number must be known first.
        let shares = page.children.len() as u64;
        for child in &mut page.children {
            let ranges = clip(&visible, &KeyRange::Range(child.path.clone(), end_of(child)));
            self.measure(child, &ranges, shares)?;
        }
        Ok(page)
    }

    /// Sets the count and size of a child with keys in `ranges`. The child gets one of `shares`
    /// equal parts of the page's limits on records and bytes.
    fn measure(&self, child: &mut Child, ranges: &[KeyRange], shares: u64) -> Result<()> {
        let mut read = 0;
        let mut bytes = 0;
        let mut result = Ok(());
        for range in ranges {
            self.index.visit(range, self.revision, Direction::Ascending, &mut |key, entry| {
                if read > PAGE_RECORDS / shares || bytes > PAGE_BYTES / shares || result.is_err() {
                    return ControlFlow::Break(());
                }
                read += 1;
                match self.describe(&key.to_vec(), entry) {
                    Ok(change) => bytes += key.len() as u64 + change.value_bytes,
                    Err(error) => result = Err(error),
                }
                ControlFlow::Continue(())
            });
        }

        child.keys = self.count_in(ranges);
        child.is_estimate = read < child.keys;
        child.bytes = (u128::from(bytes) * u128::from(child.keys) / u128::from(read.max(1))) as u64;
        result
    }

    fn count_in(&self, ranges: &[KeyRange]) -> u64 {
        ranges.iter().map(|range| self.index.count(range, self.revision) as u64).sum()
    }

    fn first_in(&self, ranges: &[KeyRange]) -> Option<Vec<u8>> {
        ranges.iter().find_map(|range| {
            let mut first = None;
            self.index.visit(range, self.revision, Direction::Ascending, &mut |key, _| {
                first = Some(key.to_vec());
                ControlFlow::Break(())
            });
            first
        })
    }
}

/// The first key after all keys of a child.
fn end_of(child: &Child) -> Bytes {
    if child.is_prefix { prefix_end(&child.path) } else { [&child.path[..], b"\0"].concat().into() }
}

/// The keys that start with `prefix`.
fn below(prefix: &Bytes) -> KeyRange {
    KeyRange::parse(prefix.clone(), prefix_end(prefix))
}

/// The parts of `ranges` that are inside `bounds`.
fn clip(ranges: &[KeyRange], bounds: &KeyRange) -> Vec<KeyRange> {
    let clipped = |range: &KeyRange| {
        let start = Bytes::copy_from_slice(range.start().max(bounds.start()));
        match range.end().into_iter().chain(bounds.end()).min() {
            Some(end) => KeyRange::Range(start, Bytes::copy_from_slice(end)),
            None => KeyRange::From(start),
        }
    };
    ranges.iter().filter(|range| range.overlaps(bounds)).map(clipped).collect()
}
