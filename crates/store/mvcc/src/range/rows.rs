//! The keys of a deferred range as rows of fixed size: selects and sorts them, and reads their
//! key-values without holding more than one.
//!
//! Invariant: the rows depend only on the request and the revision, so a selection can be repeated.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use backend::{Buffers, Location, RecordReader};
use bytes::Bytes;
use proto::etcdserverpb::range_request::SortTarget;
use types::{KeyRange, RecordKey, Revision};

use super::draft::Deferred;
use super::field_writer::field_len;
use super::memory::{ResponseMemory, Working};
use super::{Order, Selection, field, parsed, unleased_key, without_value};
use crate::Result;
use crate::record::{self, Record};
use crate::view::Found;

/// The memory of a row while it is selected, sorted and read.
const WORKING_ROW_BYTES: usize = 2 * size_of::<Row>();
/// The size from which a record is long, and is sent in parts.
pub(super) const LONG_BYTES_MIN: usize = 64 << 10;
/// The bytes at the start of a long record in which its value must begin. They are mostly in the
/// leaf's first page.
const HEAD_BYTES: usize = 2 << 10;
/// The records of a list that are tried, to learn whether the OS has the list in its page cache.
const CACHE_SAMPLES: usize = 16;

/// A key of the response.
#[derive(Clone, Copy)]
pub(super) struct Row {
    revision: Revision,
    /// The position among the keys that the index yields for the request.
    ordinal: u32,
    /// The length of the key-value as a field of the response; 0 until it has been read.
    pub(super) len: u32,
    /// Scratch space that each phase reuses, since a list can have millions of rows. The selection
    /// stores a sort key. Then it is the position of the row's key-value among the kept blocks.
    pub(super) place: u64,
}

/// The result of a selection.
pub(super) struct Selected<'a> {
    /// In the order of the response.
    pub(super) rows: Vec<Row>,
    pub(super) more: bool,
    pub(super) count: i64,
    /// Covers the rows until they are kept or dropped.
    pub(super) working: Working<'a>,
}

/// The key-value of a row.
#[derive(Clone, Copy)]
pub(super) enum Content<'a> {
    /// The key-value, and the leaf that it is a part of, if that may be kept.
    Whole(&'a [u8], Option<&'a Bytes>),
    /// The length of a long record, which was not read.
    Long(usize),
}

impl Content<'_> {
    pub(super) const fn len(self) -> usize {
        match self {
            Self::Whole(kv, _) => kv.len(),
            Self::Long(len) => len,
        }
    }
}

type Visit<'a> = &'a mut dyn FnMut(&mut Row, &[u8]) -> Result<()>;

impl Deferred {
    fn keys(&self) -> KeyRange {
        KeyRange::parse(self.request.key.clone(), self.request.range_end.clone())
    }

    /// Selects the rows of the response. May wait for working memory.
    pub(super) fn select<'a>(&self, memory: &'a ResponseMemory) -> Result<Selected<'a>> {
        let selection = Selection::of(&self.request);
        let keys = self.keys();
        if let Some((head, count)) = self.view.queue_head(&self.request, &keys, self.at) {
            let rows = vec![Row { revision: head.entry.revision, ordinal: 0, len: 0, place: 0 }];
            return Ok(Selected { rows, more: count > 1, count, working: memory.work(0) });
        }

        let count = self.view.index.count(&keys, self.at);
        if self.request.count_only {
            return Ok(Selected { rows: Vec::new(), more: false, count, working: memory.work(0) });
        }

        // Reserve the memory before any row is allocated.
        let candidates = selection.take.unwrap_or(usize::MAX).min(count as usize);
        let is_by_value = matches!(selection.sort, Some((SortTarget::Value, _)));
        let values = if is_by_value { memory.sort_bytes() } else { 0 };
        let working = memory.work(candidates * WORKING_ROW_BYTES + values);

        let target = selection.sort.map_or(SortTarget::Key, |(target, _)| target);
        let (mut rows, _) = self.view.select(&selection, &keys, self.at, |_, entry| {
            // With the sign bit flipped, unsigned numbers sort like the signed ones.
            let place = field(target, &entry).cast_unsigned() ^ (1 << 63);
            Row { revision: entry.revision, ordinal: 0, len: 0, place }
        });
        for (row, ordinal) in rows.iter_mut().zip(0..) {
            row.ordinal = ordinal;
        }

        let limit = usize::try_from(self.request.limit).ok().filter(|limit| *limit > 0);
        let limit = limit.unwrap_or(usize::MAX);
        match selection.sort {
            Some((SortTarget::Value, order)) => {
                self.sort_by_value(&mut rows, order, limit, memory.sort_bytes())?;
            }
            Some((_, order)) => sort_by_place(&mut rows, order, limit),
            None => {}
        }

        let more = rows.len() > limit;
        rows.truncate(limit);
        Ok(Selected { rows, more, count, working })
    }

    /// Orders the first `limit` rows with at most `bytes_max` of values in memory. It is a
    /// quicksort that reads the values again for each partition, until a partition fits.
    fn sort_by_value(
        &self,
        rows: &mut [Row],
        order: Order,
        limit: usize,
        bytes_max: usize,
    ) -> Result<()> {
        // During the sort, `len` holds the length of the row's value.
        self.read_records(rows, &mut |row, record| {
            row.len = value(record).len() as u32;
            Ok(())
        })?;

        let mut unsorted = vec![(0, rows.len())];
        while let Some((start, end)) = unsorted.pop() {
            let rows = &mut rows[start..end];
            if start >= limit || rows.len() < 2 {
                continue;
            }

            let bytes = |row: &Row| row.len as usize + size_of::<Vec<u8>>();
            if rows.iter().map(bytes).sum::<usize>() <= bytes_max {
                let values = self.values(rows)?;
                let value_of = |row: &Row| &values[row.place as usize];
                rows.sort_unstable_by(|a, b| {
                    order.apply(value_of(a).cmp(value_of(b))).then(a.ordinal.cmp(&b.ordinal))
                });
                continue;
            }

            // With a pseudo-random pivot, no usual order of values makes the sort quadratic.
            let scattered = ((start + end) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
            let pivot = self.values(&mut [rows[scattered as usize % rows.len()]])?;
            self.read_records(rows, &mut |row, record| {
                row.place = match order.apply(value(record).cmp(&pivot[0])) {
                    Ordering::Less => 0,
                    Ordering::Equal => 1,
                    Ordering::Greater => 2,
                };
                Ok(())
            })?;
            sort_by_place(rows, Order::Ascending, usize::MAX);

            // The rows that equal the pivot are in their final order.
            let equal_start = start + rows.partition_point(|row| row.place == 0);
            let equal_end = start + rows.partition_point(|row| row.place <= 1);
            unsorted.push((start, equal_start));
            unsorted.push((equal_end, end));
        }

        for row in rows {
            row.len = 0;
        }
        Ok(())
    }

    /// Copies the values of the rows. Each row's `place` becomes the index of its value.
    fn values(&self, rows: &mut [Row]) -> Result<Vec<Vec<u8>>> {
        let mut values = Vec::with_capacity(rows.len());
        self.read_records(rows, &mut |row, record| {
            row.place = values.len() as u64;
            values.push(value(record).to_vec());
            Ok(())
        })?;
        Ok(values)
    }

    /// Calls `visit` with the encoded key-value of each row, in any order.
    pub(super) fn read(&self, rows: &mut [Row], visit: Visit<'_>) -> Result<()> {
        if !self.request.keys_only {
            return self.read_records(rows, visit);
        }
        if self.request.sort_target() != SortTarget::Value {
            return self.read_keys(rows, visit);
        }
        self.read_records(rows, &mut |row, record| visit(row, &without_value(record)))
    }

    /// The location of a row's key-value, if that is a whole record.
    pub(super) fn locate(&self, row: &Row) -> Option<Location> {
        if self.request.keys_only { None } else { self.view.records.locate(row.revision) }
    }

    /// Sets the length of the rows that are best read at their locations, and returns the sum. No
    /// row may have a length yet.
    pub(super) fn measure_located(&self, rows: &mut [Row]) -> usize {
        let Some(bytes_min) = self.view.records.located_list_bytes_min() else { return 0 };
        if !self.view.records.locates_some(rows, |row| row.revision) {
            return 0;
        }

        let mut bytes = 0;
        let mut located = 0_usize;
        for row in &mut *rows {
            if let Some(location) = self.locate(row) {
                row.len = field_len(location.value_len());
                bytes += row.len as usize;
                located += 1;
            }
        }

        // Locations are read in key order, and so all over the file. If the records must come from
        // the device, one pass in the order of the file is faster, and also brings them into the
        // OS page cache.
        let step = located.div_ceil(CACHE_SAMPLES).max(1);
        let samples = rows.iter().filter(|row| row.len > 0).step_by(step);
        let pages = self.view.committed().pages();
        let is_cached = |location| pages.is_in_os_cache(location);
        if bytes >= bytes_min && samples.filter_map(|row| self.locate(row)).all(is_cached) {
            return bytes;
        }

        for row in rows {
            row.len = 0;
        }
        0
    }

    /// Like [`read`](Self::read), for the rows without a length, and for a caller that needs only
    /// the length of a long record.
    pub(super) fn measure(
        &self,
        rows: &mut [Row],
        visit: &mut dyn FnMut(&mut Row, Content<'_>) -> Result<()>,
    ) -> Result<()> {
        if self.request.keys_only {
            return self.read(rows, &mut |row, kv| visit(row, Content::Whole(kv, None)));
        }

        // The attempt costs a short record a second read, so it is made only after a long one.
        let mut follows_long = false;
        let unmeasured = rows.iter().enumerate().filter(|(_, row)| row.len == 0);
        let mut order = Vec::with_capacity(rows.len());
        order.extend(unmeasured.map(|(at, row)| row.rank(at)));
        self.visit_ranked(rows, order, |reader, row| {
            if follows_long && let Some(len) = self.long_record_len(row)? {
                return visit(row, Content::Long(len));
            }
            let (record, leaf) = self.record(reader, row)?;
            follows_long = record.len() >= LONG_BYTES_MIN;
            visit(row, Content::Whole(record, leaf))
        })
    }

    /// The length of a long record, of which only the fields around the value are read and checked.
    /// `None` if the record is short, unusual or malformed.
    fn long_record_len(&self, row: &Row) -> Result<Option<usize>> {
        let read =
            |part| self.view.records.record_part(row.revision, part, &mut Buffers::default());
        let Some(head) = read(0..HEAD_BYTES)? else { return Ok(None) };
        let len = head.value_len;
        let Some(value_end) = record::value_end(&head.bytes) else { return Ok(None) };
        if len < LONG_BYTES_MIN || value_end > len || len - value_end > HEAD_BYTES {
            return Ok(None);
        }

        let is_well_formed = value_end == len
            || read(value_end..len)?.is_some_and(|tail| Record::parse(&tail.bytes).is_some());
        Ok(is_well_formed.then_some(len))
    }

    fn read_records(&self, rows: &mut [Row], visit: Visit<'_>) -> Result<()> {
        self.read_ranked(rows, ranks(rows), visit)
    }

    /// Reads the records of the rows whose [ranks](Row::rank) are in `order`.
    fn read_ranked(&self, rows: &mut [Row], order: Vec<u128>, visit: Visit<'_>) -> Result<()> {
        self.visit_ranked(rows, order, |reader, row| {
            let (record, _) = self.record(reader, row)?;
            visit(row, record)
        })
    }

    /// Visits the rows whose ranks are in `order` by revision, so that the reader needs each page
    /// once.
    fn visit_ranked(
        &self,
        rows: &mut [Row],
        mut order: Vec<u128>,
        mut visit: impl FnMut(&mut RecordReader<'_>, &mut Row) -> Result<()>,
    ) -> Result<()> {
        order.sort_unstable();
        // A rank has no room for the sub-revision, so each transaction's rows are sorted again.
        for of_txn in order.chunk_by_mut(|a, b| a >> 64 == b >> 64) {
            of_txn.sort_unstable_by_key(|ranked| rows[position_of(*ranked)].revision.sub);
        }

        let mut reader = self.view.records.reader_for(order.len());
        for (done, ranked) in order.iter().enumerate() {
            reader.expect(order[done..].iter().map(|next| rows[position_of(*next)].revision))?;
            visit(&mut reader, &mut rows[position_of(*ranked)])?;
        }
        Ok(())
    }

    /// Reads and checks the record of a row. Also returns its leaf, if that may be kept.
    fn record<'a>(
        &self,
        reader: &'a mut RecordReader<'_>,
        row: &Row,
    ) -> Result<(&'a [u8], Option<&'a Bytes>)> {
        let key = row.record_key();
        let Some((record, leaf)) = reader.get_with_leaf(row.revision)? else {
            return Err(self.view.corrupted(key, "a record for the indexed revision", b""));
        };
        self.view.parse(key, record)?;
        Ok((record, leaf))
    }

    /// Reads the rows of a `keys_only` range. The index has every field except the lease, so only
    /// the records of keys that may have one are read.
    fn read_keys(&self, rows: &mut [Row], visit: Visit<'_>) -> Result<()> {
        // A row does not store its key. Repeat the selection's visit, and match by ordinal.
        let mut order: Vec<usize> = (0..rows.len()).collect();
        order.sort_unstable_by_key(|at| rows[*at].ordinal);
        let mut order = order.into_iter().peekable();

        let selection = Selection::of(&self.request);
        let mut ordinal = 0;
        let mut result = Ok(());
        let mut leased = Vec::new();
        self.view.index.visit(&self.keys(), self.at, selection.direction, &mut |key, entry| {
            if selection.filter.matches(&entry) {
                if let Some(at) = order.next_if(|at| rows[*at].ordinal == ordinal) {
                    if entry.may_have_lease {
                        leased.push(rows[at].rank(at));
                    } else {
                        result = visit(&mut rows[at], &unleased_key(&Found { key, entry }));
                    }
                }
                ordinal += 1;
            }
            let has_more = result.is_ok() && order.peek().is_some();
            if has_more { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        result?;
        // `order` has one element per row, so free it before the records are read.
        drop(order);

        self.read_ranked(rows, leased, &mut |row, record| visit(row, &without_value(record)))
    }
}

impl Row {
    /// The main revision and the row's position in one number, which sorts fastest.
    const fn rank(&self, position: usize) -> u128 {
        (self.revision.main as u128) << 64 | position as u128
    }

    /// A copy whose `place` is a position in a buffer.
    pub(super) const fn at(&self, position: usize) -> Self {
        Self { place: position as u64, ..*self }
    }

    pub(super) const fn record_key(&self) -> RecordKey {
        RecordKey { revision: self.revision, tombstone: false }
    }
}

/// The row's position in a [rank](Row::rank).
const fn position_of(rank: u128) -> usize {
    rank as u64 as usize
}

fn ranks(rows: &[Row]) -> Vec<u128> {
    rows.iter().enumerate().map(|(at, row)| row.rank(at)).collect()
}

/// Orders the first `limit` rows. Rows that sort as equal stay in key order.
fn sort_by_place(rows: &mut [Row], order: Order, limit: usize) {
    let compare =
        |a: &Row, b: &Row| order.apply(a.place.cmp(&b.place)).then(a.ordinal.cmp(&b.ordinal));
    let first =
        if limit < rows.len() { rows.select_nth_unstable_by(limit, compare).0 } else { rows };
    first.sort_unstable_by(compare);
}

fn value(record: &[u8]) -> &[u8] {
    parsed(record).value
}
