//! The key-values of one deferred range, as the repeated field of a response, piece by piece.
//!
//! Rows and key-values are kept as far as the budget allows. Those that are not kept, or are
//! released later, are selected or read again. Long records are never kept: filling new memory with
//! them costs more than reading a part for each chunk from the OS page cache.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use proto::raw::RangeResponse;
use proto::varint;

use super::draft::Deferred;
use super::memory::{Kept, ResponseMemory};
use super::pieces::Pieces;
use super::rows::{Content, LONG_BYTES_MIN, Row, Selected};
use crate::view::read_error;
use crate::{Error, Result};

/// The size of a block of kept fields, unless one field is larger.
const BLOCK_BYTES: usize = 256 << 10;
/// A kept field of such a size has its own allocation, and is sent without a further copy.
const SEPARATE_BYTES: Range<u32> = (16 << 10)..LONG_BYTES_MIN as u32;
/// The most bytes of a field before its content: the tag and the length.
const PREFIX_BYTES_MAX: usize = 6;

/// The kept fields of a response. They are copies, because a slice would keep its page in memory.
#[derive(Default)]
pub(super) struct Blocks {
    packed: Vec<(Vec<u8>, Kept)>,
    separate: Vec<(Bytes, Kept)>,
}

/// The location of a field in [`Blocks::packed`], which a row keeps as its `place`.
#[derive(Clone, Copy)]
struct PackedPlace {
    block: usize,
    offset: usize,
}

impl PackedPlace {
    /// An offset fits, because a field's length has 32 bits.
    const OFFSET_BITS: u32 = u32::BITS;

    const fn encode(self) -> u64 {
        (self.block as u64) << Self::OFFSET_BITS | self.offset as u64
    }

    const fn decode(place: u64) -> Self {
        Self { block: (place >> Self::OFFSET_BITS) as usize, offset: place as u32 as usize }
    }
}

impl Blocks {
    /// Appends a row's field. Returns false if the budget has no room.
    fn keep(&mut self, row: &mut Row, tag: u8, kv: &[u8], memory: &Arc<ResponseMemory>) -> bool {
        let len = row.len as usize;
        if is_separate(row) {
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
        row.place = PackedPlace { block: last, offset: block.len() }.encode();
        put_field(block, tag, kv);
        true
    }

    /// Appends the fields of `rows`, without the first `skip` bytes, as far as the chunk has room.
    fn append(&self, chunk: &mut Pieces, rows: &[Row], mut skip: usize) {
        for run in rows.chunk_by(|a, b| !is_separate(a) && !is_separate(b)) {
            if !is_separate(&run[0]) {
                let bytes = chunk.room().min(run.iter().map(|row| row.len as usize).sum());
                chunk.tail().reserve(bytes);
            }

            for row in run {
                // Only the first row is partly sent.
                let start = std::mem::take(&mut skip);
                let part = start..(row.len as usize).min(start + chunk.room());
                if is_separate(row) {
                    let (field, _) = &self.separate[row.place as usize];
                    chunk.push(field.slice(part));
                } else {
                    let place = PackedPlace::decode(row.place);
                    let (block, _) = &self.packed[place.block];
                    chunk.tail().extend_from_slice(&block[place.offset..][part]);
                }
            }
        }
    }
}

fn is_separate(row: &Row) -> bool {
    SEPARATE_BYTES.contains(&row.len)
}

impl Deferred {
    /// Whether a row's field holds a stored record that is read in parts.
    fn is_long_record(&self, row: &Row) -> bool {
        row.len as usize >= LONG_BYTES_MIN && !self.request.keys_only
    }
}

/// Whether a read of a long record may wait for the device.
#[derive(Clone, Copy)]
pub(super) enum Wait {
    Allowed,
    /// Fail with [`Error::OverBudget`] instead, and append nothing.
    Never,
}

/// The fields that are left to send.
pub(super) struct Fields {
    pub(super) source: Deferred,
    tag: u8,
    /// The number of fields, sent ones included.
    pub(super) keys: usize,
    /// Their total length.
    pub(super) bytes: usize,
    /// The rows from field `first` on. They may stop before the last field.
    rows: Vec<Row>,
    first: usize,
    /// The share of the budget for the rows; without one they are at most a window.
    kept: Option<Kept>,
    /// The first field that is not sent completely, and how much of it is.
    next: usize,
    sent: usize,
}

impl Fields {
    /// Learns the length of all key-values, and keeps the short ones in `blocks`. Sets `blocks`
    /// to `None` if the budget has no room. Also returns the range's `more` and `count`.
    pub(super) fn measure(
        source: Deferred,
        tag: u8,
        memory: &Arc<ResponseMemory>,
        blocks: &mut Option<Blocks>,
        bytes_max: usize,
    ) -> Result<(Self, RangeResponse)> {
        // `_working` keeps the rows' working memory reserved until this function returns.
        let Selected { mut rows, more, count, working: _working } = source.select(memory)?;
        if rows.len() > bytes_max / PREFIX_BYTES_MAX {
            // Every field is longer than that.
            return Err(Error::OverBudget);
        }

        rows.shrink_to_fit();
        let kept = memory.keep_rows(size_of_val(&rows[..]));
        // A row holds the place of its kept field, so the blocks are useless without the rows.
        if kept.is_none() {
            *blocks = None;
        }

        let mut bytes = 0;
        source.measure(&mut rows, &mut |row, content| {
            row.len = field_len(content.len());
            bytes += row.len as usize;
            if let Content::Whole(kv) = content
                && !source.is_long_record(row)
                && let Some(kept_blocks) = blocks
            {
                let had_room = kept_blocks.keep(row, tag, kv, memory);
                if !had_room {
                    *blocks = None;
                }
            }
            if bytes > bytes_max { Err(Error::OverBudget) } else { Ok(()) }
        })?;

        let keys = rows.len();
        let mut fields = Self { source, tag, keys, bytes, rows, first: 0, kept, next: 0, sent: 0 };
        if fields.kept.is_none() {
            fields.release(memory.window_rows());
        }
        Ok((fields, RangeResponse { more, count, ..RangeResponse::default() }))
    }

    pub(super) const fn is_in_budget(&self) -> bool {
        self.kept.is_some()
    }

    pub(super) const fn is_finished(&self) -> bool {
        self.next == self.keys
    }

    /// A copy of fields that are not sent yet. It has the rows only if the budget has room.
    pub(super) fn copy(&self, memory: &Arc<ResponseMemory>) -> Self {
        let kept = self.kept.as_ref().and_then(|_| memory.keep_rows(size_of_val(&self.rows[..])));
        let rows = if kept.is_some() { self.rows.clone() } else { Vec::new() };
        Self { source: self.source.clone(), rows, kept, ..*self }
    }

    /// Gives up the rows' share of the budget, and drops all but the next `window` rows.
    pub(super) fn release(&mut self, window: usize) {
        self.rows = self.rows[self.next - self.first..].iter().take(window).copied().collect();
        self.first = self.next;
        self.kept = None;
    }

    /// Appends at least one byte of the fields, which must not be finished.
    pub(super) fn append(
        &mut self,
        chunk: &mut Pieces,
        wait: Wait,
        blocks: Option<&Blocks>,
        memory: &Arc<ResponseMemory>,
    ) -> Result<()> {
        self.load(memory)?;
        let row = self.rows[self.next - self.first];
        if self.source.is_long_record(&row) {
            return self.append_long(chunk, &row, wait);
        }

        // Take the following short rows of known length, as far as they reach into the chunk.
        let room = chunk.room();
        let is_short = |row: &Row| row.len > 0 && !self.source.is_long_record(row);
        let rows = &mut self.rows[self.next - self.first..];
        // Offsets count from the start of the first row's field.
        let skip = self.sent;
        let mut end = 0;
        let mut taken = 0;
        while rows.get(taken).is_some_and(is_short) && end < skip.saturating_add(room) {
            end += rows[taken].len as usize;
            taken += 1;
        }

        let rows = &mut rows[..taken];
        let len = room.min(end - skip);
        if let Some(blocks) = blocks {
            blocks.append(chunk, rows, skip);
        } else {
            let tail = chunk.tail();
            let start = tail.len();
            tail.resize(start + len, 0);
            read_fields(&self.source, self.tag, rows, &mut tail[start..], skip)?;
        }

        // The chunk may have ended inside the last field.
        let unsent = end - skip - len;
        if unsent == 0 {
            self.next += taken;
            self.sent = 0;
        } else {
            self.next += taken - 1;
            self.sent = rows[taken - 1].len as usize - unsent;
        }
        Ok(())
    }

    /// Appends the next part of a long record's field.
    fn append_long(&mut self, chunk: &mut Pieces, row: &Row, wait: Wait) -> Result<()> {
        let kv_len = kv_len(row.len);
        let mut prefix = vec![self.tag];
        varint::put(&mut prefix, kv_len as u64);
        let start = self.sent;
        let end = (row.len as usize).min(start + chunk.room());

        let view = &self.source.view;
        let records = match wait {
            Wait::Allowed => view.records.clone(),
            Wait::Never => view.records.clone().non_blocking(),
        };
        let key = row.record_key();
        let part = start.saturating_sub(prefix.len())..end.saturating_sub(prefix.len());
        let part = records.record_part(key.revision, part).map_err(read_error)?;
        let Some(part) = part.filter(|part| part.value_len == kv_len) else {
            return Err(view.corrupted(key, "the record that was read before", b""));
        };

        chunk.tail().extend_from_slice(&prefix[start.min(prefix.len())..end.min(prefix.len())]);
        chunk.push(part.bytes);
        self.sent = end;
        if end == row.len as usize {
            self.next += 1;
            self.sent = 0;
        }
        Ok(())
    }

    /// Makes sure that the next row and its length are known.
    fn load(&mut self, memory: &Arc<ResponseMemory>) -> Result<()> {
        // The window of rows is used up, so select them again.
        if self.next == self.first + self.rows.len() {
            // `_working` keeps the memory of all rows reserved until `release` has cut them down.
            let Selected { rows, working: _working, .. } = self.source.select(memory)?;
            assert_eq!(rows.len(), self.keys, "a repeated selection has other rows");
            self.rows = rows;
            self.first = 0;
            let kept = memory.keep_rows((self.keys - self.next) * size_of::<Row>());
            self.release(if kept.is_some() { usize::MAX } else { memory.window_rows() });
            self.kept = kept;
        }

        let rows = &mut self.rows[self.next - self.first..];
        if rows[0].len > 0 {
            return Ok(());
        }
        let window = rows.len().min(memory.window_rows());
        self.source.measure(&mut rows[..window], &mut |row, content| {
            row.len = field_len(content.len());
            Ok(())
        })
    }
}

/// Fills `out` with the fields of `rows`, of which the first `skip` bytes are left out.
fn read_fields(
    source: &Deferred,
    tag: u8,
    rows: &mut [Row],
    out: &mut [u8],
    skip: usize,
) -> Result<()> {
    // The records arrive in revision order, so each row first gets its offset in the output.
    let mut offset = 0;
    for row in &mut *rows {
        row.place = offset;
        offset += u64::from(row.len);
    }

    let mut prefix = vec![tag];
    source.read(rows, &mut |row, kv| {
        if field_len(kv.len()) != row.len {
            let expected = "the record that was read before";
            return Err(source.view.corrupted(row.record_key(), expected, kv));
        }
        prefix.truncate(1);
        varint::put(&mut prefix, kv.len() as u64);
        copy_overlap(out, skip, &prefix, row.place as usize);
        copy_overlap(out, skip, kv, row.place as usize + prefix.len());
        Ok(())
    })
}

/// The length of a key-value as a field. The backend limits records to 2 GiB.
const fn field_len(kv_len: usize) -> u32 {
    (1 + varint::len(kv_len as u64) + kv_len) as u32
}

/// The inverse of [`field_len`].
fn kv_len(field_len: u32) -> usize {
    let field_len = field_len as usize;
    let mut candidates = field_len.saturating_sub(PREFIX_BYTES_MAX)..field_len;
    let found = candidates.find(|len| 1 + varint::len(*len as u64) + len == field_len);
    found.expect("the length is that of a field")
}

fn put_field(out: &mut Vec<u8>, tag: u8, kv: &[u8]) {
    out.push(tag);
    varint::put(out, kv.len() as u64);
    out.extend_from_slice(kv);
}

/// Copies the part of `bytes` that overlaps `out`. Both are pieces of one message, at the offsets
/// `bytes_at` and `out_at`.
fn copy_overlap(out: &mut [u8], out_at: usize, bytes: &[u8], bytes_at: usize) {
    let start = out_at.max(bytes_at);
    let end = (out_at + out.len()).min(bytes_at + bytes.len());
    if start < end {
        out[start - out_at..end - out_at].copy_from_slice(&bytes[start - bytes_at..end - bytes_at]);
    }
}
