//! One level of the tree of keys, a page at a time.
//!
//! Key counts come from the index and are exact. The index has no sizes, so a page reads a bounded
//! number of records. Its sizes are exact if all its keys fit into that bound. Otherwise those of the
//! largest children are lower bounds, each with an estimate from a sample.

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
/// 2^64 divided by the golden ratio. Its multiples spread evenly, and follow no period of the keys.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
/// The bytes of paths after which a page ends early.
const PATH_BYTES_MAX: usize = 4 << 20;

/// A number of records, and the length of their keys and values.
#[derive(Clone, Copy, Default)]
struct Amount {
    records: u64,
    bytes: u64,
}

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
        if keys == 0 {
            self.add_deleted(&mut page, &clip(&visible, &KeyRange::From(start.clone())), limit);
            return Ok(page);
        }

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
            let mut child = Child { path, is_prefix: separator.is_some(), ..Child::default() };
            child.keys = self.count_in(&keys_of(&child, &visible));
            path_bytes += child.path.len();
            rest = end_of(&child);
            page.children.push(child);
        }

        self.measure(&mut page.children, &visible)?;
        Ok(page)
    }

    /// Lists up to `limit` deleted keys of `ranges`, which have no live ones.
    fn add_deleted(&self, page: &mut Children, ranges: &[KeyRange], limit: usize) {
        let first_from = |start: &[u8]| self.index.stored_keys(start, b"", 0).pop();
        let after = |key: &Vec<u8>| first_from(&[key, &b"\0"[..]].concat());
        let stored = ranges.iter().flat_map(|range| {
            let keys = std::iter::successors(first_from(range.start()), after);
            keys.take_while(|key| range.contains(key))
        });

        // The index may still have any number of keys that a compaction is removing.
        let mut path_bytes = 0;
        for (key, visited) in stored.zip(0..) {
            if page.deleted.len() >= limit
                || visited >= PAGE_RECORDS
                || path_bytes >= PATH_BYTES_MAX
            {
                page.next = Some(key.into());
                break;
            }
            path_bytes += key.len();
            let deletion = self.entries(&key, self.revision).next();
            page.deleted.extend(deletion.map(|entry| (key.into(), entry.revision.main)));
        }
    }

    /// Sets the children's sizes. The smallest go first, and leave the rest of their share of the
    /// page's records to the larger ones.
    fn measure(&self, children: &mut [Child], visible: &[KeyRange]) -> Result<()> {
        let count = children.len() as u64;
        let mut by_size = Vec::from_iter(children);
        by_size.sort_by_key(|child| child.keys);

        let mut left = Amount { records: PAGE_RECORDS, bytes: PAGE_BYTES };
        for (child, unmeasured) in by_size.into_iter().zip((1..=count).rev()) {
            // Bytes are unknown in advance, so a child may use all that are left. The later ones
            // still get an equal share, which at most doubles the page's reads.
            let bytes = left.bytes.max(PAGE_BYTES / count);
            let limit = Amount { records: left.records / unmeasured, bytes };
            let (read, values) = self.sample(&keys_of(child, visible), child.keys, limit)?;
            left.records = left.records.saturating_sub(read.records);
            left.bytes = left.bytes.saturating_sub(read.bytes);

            let scaled = u128::from(values) * u128::from(child.keys);
            let estimate = (scaled / u128::from(read.records.max(1))) as u64;
            child.bytes = values;
            child.estimate = (read.records < child.keys).then_some(estimate);
        }
        Ok(())
    }

    /// Reads the `keys` records of `ranges` or, if they exceed `limit`, some from all their parts.
    /// Returns what it has read, and the length of the values alone.
    fn sample(&self, ranges: &[KeyRange], keys: u64, limit: Amount) -> Result<(Amount, u64)> {
        let rank_max =
            if keys <= limit.records { u64::MAX } else { u64::MAX / keys * limit.records };
        let mut sample = Vec::new();
        let mut rank = 0_u64;
        for range in ranges {
            self.index.visit(range, self.revision, Direction::Ascending, &mut |key, entry| {
                if rank <= rank_max {
                    sample.push((rank, key, entry));
                }
                rank = rank.wrapping_add(SPREAD);
                ControlFlow::Continue(())
            });
        }
        // In this order, the sample stays spread if the limit on bytes cuts it short.
        sample.sort_unstable_by_key(|(rank, ..)| *rank);

        let mut read = Amount::default();
        let mut values = 0;
        for (_, key, entry) in sample {
            if read.bytes > limit.bytes {
                break;
            }
            let value_bytes = self.describe(&key.to_vec(), entry)?.value_bytes;
            read.records += 1;
            read.bytes += key.len() as u64 + value_bytes;
            values += value_bytes;
        }
        Ok((read, values))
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

/// The visible ranges of a child's keys.
fn keys_of(child: &Child, visible: &[KeyRange]) -> Vec<KeyRange> {
    clip(visible, &KeyRange::Range(child.path.clone(), end_of(child)))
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
