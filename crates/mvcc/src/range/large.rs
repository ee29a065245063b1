//! A range response that is encoded in chunks, so that it need not be in memory as a whole.
//!
//! The length of a message is sent before its content, so all records are first read once, in
//! revision order. They are kept if the caller can spare the memory, and otherwise read again for
//! each chunk. Kept records are copies, because a slice would keep its whole page in memory.
//!
//! Invariant: the chunks, concatenated, are the encoding of [`ReadView::range`]'s response.

use std::ops::Range;

use bytes::{BufMut, Bytes};
use prost::Message;
use proto::etcdserverpb::range_request::SortTarget;
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use proto::raw::RangeResponse;
use proto::varint;
use types::{KeyRange, RecordKey, Revision};

use super::{Selection, Visited, field};
use crate::{Error, ReadView, Result};

/// The tag of `RangeResponse.kvs`.
const KVS_TAG: u8 = 2 << 3 | 2;
/// The size of a block of kept records, unless one record is larger.
const BLOCK_BYTES: usize = 256 << 10;

/// A key of the response.
#[derive(Clone, Copy)]
struct Row {
    revision: Revision,
    /// The length of the record as a field of the response.
    len: u32,
    /// Where the field is kept, if it is.
    block: u32,
    offset: u32,
}

impl Row {
    const fn new(revision: Revision) -> Self {
        Self { revision, len: 0, block: 0, offset: 0 }
    }
}

/// The response to a range request, to be taken chunk by chunk.
pub struct LargeRange {
    /// The response's header, at first with only the revision. It is part of the first chunk.
    pub header: Option<ResponseHeader>,
    /// The fields after the records: `more` and `count`.
    trailer: RangeResponse,
    /// The revision at which the keys were selected.
    at: i64,
    /// In the order of the response.
    rows: Vec<Row>,
    /// The kept records, or `None` if they must be read again.
    blocks: Option<Vec<Vec<u8>>>,
    /// The first row of the next chunk, or `None` after the last chunk.
    next: Option<usize>,
}

impl ReadView {
    /// Executes a range request that [`LargeRange::supports`]. `reserve` is called before memory is
    /// used to keep records. Once it returns false, none are kept and it is not called again.
    ///
    /// # Errors
    /// As for [`range`](Self::range).
    pub fn large_range(
        &self,
        request: &RangeRequest,
        reserve: &mut dyn FnMut(usize) -> bool,
    ) -> Result<LargeRange> {
        debug_assert!(LargeRange::supports(request), "the response is not made of stored records");
        let at = self.read_at(request.revision)?;
        let keys = KeyRange::parse(request.key.clone(), request.range_end.clone());
        let (mut rows, visited) = self.select_rows(&Selection::of(request), &keys, at);
        let count = match visited {
            Visited::All(count) => count as i64,
            Visited::Limited(_) => self.index.count(&keys, at),
        };
        let limit = usize::try_from(request.limit).unwrap_or(0);
        let more = limit > 0 && rows.len() > limit;
        if more {
            rows.truncate(limit);
            rows.shrink_to_fit();
        }
        let mut blocks = Some(Vec::new());
        self.read_rows(&mut rows, at, |row, record| {
            row.len = field_len(record);
            if blocks.as_mut().is_some_and(|blocks| !keep(blocks, row, record, reserve)) {
                blocks = None;
            }
            Ok(())
        })?;
        let header = Some(ResponseHeader { revision: self.revision, ..ResponseHeader::default() });
        let trailer = RangeResponse { more, count, ..RangeResponse::default() };
        Ok(LargeRange { header, trailer, at, rows, blocks, next: Some(0) })
    }

    /// The candidate rows in the order of the response.
    fn select_rows(&self, selection: &Selection, keys: &KeyRange, at: i64) -> (Vec<Row>, Visited) {
        let Some((target, order)) = selection.sort else {
            return self.select(selection, keys, at, |_, entry| Row::new(entry.revision));
        };
        let (mut found, visited) =
            self.select(selection, keys, at, |_, entry| (field(target, &entry), entry.revision));
        found.sort_by(|a, b| order.apply(a.0.cmp(&b.0)));
        (found.into_iter().map(|(_, revision)| Row::new(revision)).collect(), visited)
    }

    /// Calls `visit` with the record of each row that was selected at revision `at`. The calls are
    /// in revision order, so that each page is read once.
    fn read_rows(
        &self,
        rows: &mut [Row],
        at: i64,
        mut visit: impl FnMut(&mut Row, &[u8]) -> Result<()>,
    ) -> Result<()> {
        // Main revision and position in one number, which sorts fastest. Then by sub-revision.
        let rank = |(at, row): (usize, &Row)| (row.revision.main as u128) << 64 | at as u128;
        let mut order: Vec<u128> = rows.iter().enumerate().map(rank).collect();
        order.sort_unstable();
        for of_txn in order.chunk_by_mut(|a, b| a >> 64 == b >> 64) {
            of_txn.sort_unstable_by_key(|ranked| rows[*ranked as u64 as usize].revision.sub);
        }
        let mut reader = self.records.reader();
        for ranked in order {
            let row = &mut rows[ranked as u64 as usize];
            let key = RecordKey { revision: row.revision, tombstone: false };
            let record = match reader.get(row.revision)? {
                Some(record) => record,
                None if at < self.compact_revision => return Err(Error::Compacted),
                None => return Err(self.corrupted(key, "a record for the indexed revision", b"")),
            };
            self.parse(key, record)?;
            visit(row, record)?;
        }
        Ok(())
    }
}

impl LargeRange {
    /// Whether the response consists of stored records, in an order that the index determines.
    #[must_use]
    pub fn supports(request: &RangeRequest) -> bool {
        !request.count_only && !request.keys_only && request.sort_target() != SortTarget::Value
    }

    /// The number of keys in the response.
    #[must_use]
    pub const fn keys(&self) -> usize {
        self.rows.len()
    }

    /// The response's `count`.
    #[must_use]
    pub const fn count(&self) -> i64 {
        self.trailer.count
    }

    /// The total length of the chunks.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let records: usize = self.rows.iter().map(|row| row.len as usize).sum();
        self.head().encoded_len() + records + self.trailer.encoded_len()
    }

    /// Whether the records are in memory.
    #[must_use]
    pub const fn is_held(&self) -> bool {
        self.blocks.is_some()
    }

    /// Whether the last chunk was taken.
    #[must_use]
    pub const fn is_finished(&self) -> bool {
        self.next.is_none()
    }

    /// The next chunk, of about `bytes`, from memory.
    ///
    /// # Panics
    /// Unless the response [is held](Self::is_held) and not [finished](Self::is_finished).
    pub fn held_chunk(&mut self, bytes: usize) -> Bytes {
        let (mut chunk, rows) = self.begin_chunk(bytes);
        let blocks = self.blocks.as_ref().expect("the records are in memory");
        for row in &self.rows[rows.clone()] {
            let block = &blocks[row.block as usize];
            chunk.extend_from_slice(&block[row.offset as usize..][..row.len as usize]);
        }
        self.finish_chunk(chunk, rows.end)
    }

    /// The next chunk, of about `bytes`, from the original view or a later one.
    ///
    /// # Errors
    /// [`Error::Compacted`] if a later view no longer has a record, or if the backend cannot be
    /// read.
    ///
    /// # Panics
    /// If the response [is finished](Self::is_finished).
    pub fn read_chunk(&mut self, view: &ReadView, bytes: usize) -> Result<Bytes> {
        let (mut chunk, range) = self.begin_chunk(bytes);
        let mut rows = self.rows[range.clone()].to_vec();
        let mut end = chunk.len();
        for row in &mut rows {
            row.offset = end as u32;
            end += row.len as usize;
        }
        chunk.resize(end, 0);
        view.read_rows(&mut rows, self.at, |row, record| {
            if field_len(record) != row.len {
                let key = RecordKey { revision: row.revision, tombstone: false };
                return Err(view.corrupted(key, "the record that was read before", record));
            }
            put_field(&mut &mut chunk[row.offset as usize..], record);
            Ok(())
        })?;
        Ok(self.finish_chunk(chunk, range.end))
    }

    /// The field before the records.
    fn head(&self) -> RangeResponse {
        RangeResponse { header: self.header, ..RangeResponse::default() }
    }

    /// Chooses the rows of the next chunk, and returns its buffer with what precedes them.
    fn begin_chunk(&self, bytes: usize) -> (Vec<u8>, Range<usize>) {
        let start = self.next.expect("the response is not finished");
        let (mut end, mut len) = (start, 0);
        while end < self.rows.len() && (end == start || len < bytes) {
            len += self.rows[end].len as usize;
            end += 1;
        }
        let mut chunk = if start == 0 { self.head().encode_to_vec() } else { Vec::new() };
        chunk.reserve_exact(len + self.trailer.encoded_len());
        (chunk, start..end)
    }

    fn finish_chunk(&mut self, mut chunk: Vec<u8>, end: usize) -> Bytes {
        self.next = (end < self.rows.len()).then_some(end);
        if self.is_finished() {
            chunk.extend(self.trailer.encode_to_vec());
        }
        chunk.into()
    }
}

/// Appends a row's record to the blocks. Returns false if a new block is needed and refused.
fn keep(
    blocks: &mut Vec<Vec<u8>>,
    row: &mut Row,
    record: &[u8],
    reserve: &mut dyn FnMut(usize) -> bool,
) -> bool {
    let len = row.len as usize;
    if blocks.last().is_none_or(|block| block.capacity() - block.len() < len) {
        let capacity = len.max(BLOCK_BYTES);
        if !reserve(capacity) {
            return false;
        }
        blocks.push(Vec::with_capacity(capacity));
    }
    let last = blocks.len() - 1;
    (row.block, row.offset) = (last as u32, blocks[last].len() as u32);
    put_field(&mut blocks[last], record);
    true
}

/// The length of a record as a field. The backend limits records to 2 GiB.
const fn field_len(record: &[u8]) -> u32 {
    (1 + varint::len(record.len() as u64) + record.len()) as u32
}

fn put_field(out: &mut impl BufMut, record: &[u8]) {
    out.put_u8(KVS_TAG);
    varint::put(out, record.len() as u64);
    out.put_slice(record);
}
