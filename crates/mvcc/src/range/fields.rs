//! The key-values of one deferred range, as the repeated field of a response, piece by piece.
//!
//! Rows and key-values are kept as far as the budget allows. What is not kept, or is released
//! later, is selected or read again.

use std::sync::Arc;

use proto::raw::RangeResponse;
use proto::varint;

use super::draft::Deferred;
use super::memory::{Kept, ResponseMemory};
use super::rows::{Row, Selected};
use crate::{Error, Result};

/// The size of a block of kept fields, unless one field is larger.
const BLOCK_BYTES: usize = 256 << 10;
/// The most bytes of a field before its content: the tag and the length.
const PREFIX_BYTES_MAX: usize = 6;

/// The kept fields of a response. They are copies, because a slice would keep its page in memory.
#[derive(Default)]
pub(super) struct Blocks(Vec<(Vec<u8>, Kept)>);

impl Blocks {
    /// Appends a row's field. Returns false if the budget has no room.
    fn keep(&mut self, row: &mut Row, tag: u8, kv: &[u8], memory: &Arc<ResponseMemory>) -> bool {
        let len = row.len as usize;
        if self.0.last().is_none_or(|(block, _)| block.capacity() - block.len() < len) {
            let capacity = len.max(BLOCK_BYTES);
            let Some(kept) = memory.keep_records(capacity) else { return false };
            self.0.push((Vec::with_capacity(capacity), kept));
        }
        let last = self.0.len() - 1;
        let (block, _) = &mut self.0[last];
        row.place = (last as u64) << 32 | block.len() as u64;
        block.push(tag);
        varint::put(block, kv.len() as u64);
        block.extend_from_slice(kv);
        true
    }

    fn field(&self, row: &Row) -> &[u8] {
        let (block, _) = &self.0[(row.place >> 32) as usize];
        &block[row.place as u32 as usize..][..row.len as usize]
    }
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
    /// Reads all key-values once to learn their length, and keeps them in `blocks`. Sets `blocks`
    /// to `None` if the budget has no room. Also returns the range's `more` and `count`.
    pub(super) fn measure(
        (source, tag): (Deferred, u8),
        memory: &Arc<ResponseMemory>,
        blocks: &mut Option<Blocks>,
        bytes_max: usize,
    ) -> Result<(Self, RangeResponse)> {
        let Selected { mut rows, more, count, working: _working } = source.select(memory)?;
        if rows.len() > bytes_max / PREFIX_BYTES_MAX {
            // Every field is longer than that.
            return Err(Error::TooMuch);
        }
        rows.shrink_to_fit();
        let kept = memory.keep_rows(size_of_val(&rows[..]));
        blocks.take_if(|_| kept.is_none());
        let mut bytes = 0;
        source.read(&mut rows, &mut |row, kv| {
            row.len = field_len(kv);
            bytes += row.len as usize;
            blocks.take_if(|blocks| !blocks.keep(row, tag, kv, memory));
            if bytes > bytes_max { Err(Error::TooMuch) } else { Ok(()) }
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

    /// Returns the rows' share of the budget, and drops all but the next `window` rows.
    pub(super) fn release(&mut self, window: usize) {
        self.rows = self.rows[self.next - self.first..].iter().take(window).copied().collect();
        self.first = self.next;
        self.kept = None;
    }

    /// Appends between 1 and `room` bytes of the fields, which must not be finished.
    pub(super) fn append(
        &mut self,
        chunk: &mut Vec<u8>,
        room: usize,
        blocks: Option<&Blocks>,
        memory: &Arc<ResponseMemory>,
    ) -> Result<()> {
        self.load(memory)?;
        let rows = &mut self.rows[self.next - self.first..];
        // Offsets count from the start of the first row's field.
        let skip = self.sent;
        let mut end = 0;
        let mut taken = 0;
        while taken < rows.len() && rows[taken].len > 0 && end < skip.saturating_add(room) {
            end += rows[taken].len as usize;
            taken += 1;
        }
        let rows = &mut rows[..taken];
        let len = room.min(end - skip);
        let stop = chunk.len() + len;
        if let Some(blocks) = blocks {
            let mut skip = skip;
            for row in &*rows {
                let field = &blocks.field(row)[std::mem::take(&mut skip)..];
                chunk.extend_from_slice(&field[..field.len().min(stop - chunk.len())]);
            }
        } else {
            chunk.resize(stop, 0);
            read_fields(&self.source, self.tag, rows, &mut chunk[stop - len..], skip)?;
        }
        (self.next, self.sent) = match end - skip - len {
            0 => (self.next + taken, 0),
            rest => (self.next + taken - 1, rows[taken - 1].len as usize - rest),
        };
        Ok(())
    }

    /// Makes sure that the next row and its length are known.
    fn load(&mut self, memory: &Arc<ResponseMemory>) -> Result<()> {
        if self.next == self.first + self.rows.len() {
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
        self.source.read(&mut rows[..window], &mut |row, kv| {
            row.len = field_len(kv);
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
    let mut offset = 0;
    for row in &mut *rows {
        row.place = offset;
        offset += u64::from(row.len);
    }
    let mut prefix = vec![tag];
    source.read(rows, &mut |row, kv| {
        if field_len(kv) != row.len {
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
const fn field_len(kv: &[u8]) -> u32 {
    (1 + varint::len(kv.len() as u64) + kv.len()) as u32
}

/// Copies what two pieces of one message have in common. Each is followed by its offset.
fn copy_overlap(out: &mut [u8], out_at: usize, bytes: &[u8], bytes_at: usize) {
    let start = out_at.max(bytes_at);
    let end = (out_at + out.len()).min(bytes_at + bytes.len());
    if start < end {
        out[start - out_at..end - out_at].copy_from_slice(&bytes[start - bytes_at..end - bytes_at]);
    }
}
