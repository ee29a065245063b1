//! The key-values of one deferred range, as the repeated field of a response, piece by piece.
//!
//! A record with a [location](backend::Location) is read only once, when its piece is due. The
//! others must be read first for their lengths, and are kept as far as the budget allows. Rows and
//! key-values that are not kept, or are released later, are selected or read again. Long records
//! are never kept: filling new memory with them costs more than reading a part for each piece from
//! the OS page cache.

use std::sync::Arc;

use backend::{Buffers, View};
use bytes::Bytes;
use proto::raw::RangeResponse;

use super::blocks::{Blocks, NOT_KEPT};
use super::draft::Deferred;
use super::field_writer::{FieldWriter, PREFIX_BYTES_MAX, field_len, kv_len, put_prefix};
use super::memory::{Kept, ResponseMemory};
use super::rows::{Content, LONG_BYTES_MIN, Row, Selected};
use crate::view::read_error;
use crate::{Error, Result};

/// The most bytes that are read at a time. They stay in the processor's cache until they are sent.
pub const PIECE_BYTES: usize = 192 << 10;
/// What a row's record must still be when it is read again, since its length may have been sent.
const MEASURED: &str = "the record that was read before";

impl Deferred {
    /// Whether a row's field holds a stored record that is read in parts.
    fn is_long_record(&self, row: &Row) -> bool {
        row.len as usize >= LONG_BYTES_MIN && !self.request.keys_only
    }
}

/// What a read may wait for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    Allowed,
    /// Fail with [`Error::OverBudget`], and keep the position, rather than wait for the device or
    /// do more work than a piece's copy.
    Never,
}

/// What the operations of one response share.
pub(super) struct Resources {
    /// The key-values of the first pass, or `None` if they must be read again.
    pub(super) blocks: Option<Blocks>,
    pub(super) buffers: Buffers,
    /// See [`LargeResponse::has_read_file`](super::LargeResponse::has_read_file).
    pub(super) has_read_file: bool,
    pub(super) memory: Arc<ResponseMemory>,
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
    /// The first field that is not read completely.
    next: usize,
    /// If that is a long record's field, how much of it is read.
    long_read: usize,
    /// The rest of the piece that was read last.
    unsent: Bytes,
}

impl Fields {
    /// Learns the length of all key-values, and keeps the short ones that it has read for that.
    /// Drops the blocks if the budget has no room. Also returns the range's `more` and `count`.
    pub(super) fn measure(
        source: Deferred,
        tag: u8,
        resources: &mut Resources,
        bytes_max: usize,
    ) -> Result<(Self, RangeResponse)> {
        let Resources { blocks, memory, .. } = resources;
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
        for row in &mut rows {
            row.place = NOT_KEPT;
        }

        let mut bytes = source.measure_located(&mut rows);
        if bytes > bytes_max {
            return Err(Error::OverBudget);
        }
        source.measure(&mut rows, &mut |row, content| {
            row.len = field_len(content.len());
            bytes += row.len as usize;
            if let Content::Whole(kv, leaf) = content
                && !source.is_long_record(row)
                && let Some(kept_blocks) = blocks
            {
                let had_room = kept_blocks.keep(row, tag, kv, leaf, memory);
                if !had_room {
                    *blocks = None;
                }
            }
            if bytes > bytes_max { Err(Error::OverBudget) } else { Ok(()) }
        })?;

        let mut fields = Self {
            source,
            tag,
            keys: rows.len(),
            bytes,
            rows,
            first: 0,
            kept,
            next: 0,
            long_read: 0,
            unsent: Bytes::new(),
        };
        if fields.kept.is_none() {
            fields.release(memory.window_rows());
        }
        Ok((fields, RangeResponse { more, count, ..RangeResponse::default() }))
    }

    pub(super) const fn is_in_budget(&self) -> bool {
        self.kept.is_some()
    }

    pub(super) const fn is_finished(&self) -> bool {
        self.next == self.keys && self.unsent.is_empty()
    }

    /// A copy of fields that are not sent yet. It has the rows only if the budget has room.
    pub(super) fn copy(&self, memory: &Arc<ResponseMemory>) -> Self {
        let kept = self.kept.as_ref().and_then(|_| memory.keep_rows(size_of_val(&self.rows[..])));
        let rows = if kept.is_some() { self.rows.clone() } else { Vec::new() };
        Self { source: self.source.clone(), rows, kept, unsent: self.unsent.clone(), ..*self }
    }

    /// Gives up the rows' share of the budget, and drops all but the next `window` rows.
    pub(super) fn release(&mut self, window: usize) {
        self.rows = self.unread_rows().iter().take(window).copied().collect();
        self.first = self.next;
        self.kept = None;
    }

    /// Returns from one to `bytes_max` bytes of the fields, which must not be finished.
    pub(super) fn take(
        &mut self,
        bytes_max: usize,
        wait: Wait,
        resources: &mut Resources,
    ) -> Result<Bytes> {
        if self.unsent.is_empty() {
            self.unsent = self.read_piece(wait, resources)?;
        }
        Ok(self.unsent.split_to(bytes_max.min(self.unsent.len())))
    }

    fn unread_rows(&self) -> &[Row] {
        &self.rows[self.next - self.first..]
    }

    fn read_piece(&mut self, wait: Wait, resources: &mut Resources) -> Result<Bytes> {
        let is_loaded = self.unread_rows().first().is_some_and(|row| row.len > 0);
        match wait {
            _ if is_loaded => {}
            Wait::Allowed => self.load(&resources.memory)?,
            Wait::Never => return Err(Error::OverBudget),
        }

        let row = self.unread_rows()[0];
        let blocks = resources.blocks.as_ref();
        if let Some(field) = blocks.and_then(|blocks| blocks.separate(&row)) {
            self.next += 1;
            return Ok(field.clone());
        }

        let (count, len) = self.short_rows(blocks);
        let rows = &self.unread_rows()[..count];
        if let Some(piece) = blocks.and_then(|blocks| blocks.join(rows, self.tag, len)) {
            self.next += count;
            return Ok(piece);
        }

        resources.has_read_file = true;
        let records = match wait {
            Wait::Allowed => self.source.view.records.clone(),
            Wait::Never => self.source.view.records.clone().non_blocking(),
        };
        if self.source.is_long_record(&row) {
            return self.read_long(&row, &records, &mut resources.buffers);
        }

        let fill = |out: &mut [u8]| self.read_short(rows, &records, blocks, wait, out);
        let piece = resources.buffers.fill(len, fill)?;
        self.next += count;
        Ok(piece)
    }

    /// The number of rows that form the next piece, at least one, and the length of their fields.
    fn short_rows(&self, blocks: Option<&Blocks>) -> (usize, usize) {
        let rows = self.unread_rows();
        let mut count = 1;
        let mut len = rows[0].len as usize;
        for row in &rows[1..] {
            let is_own_piece = self.source.is_long_record(row)
                || blocks.is_some_and(|blocks| blocks.separate(row).is_some());
            if row.len == 0 || is_own_piece || len + row.len as usize > PIECE_BYTES {
                break;
            }
            count += 1;
            len += row.len as usize;
        }
        (count, len)
    }

    /// Fills `out` with the fields of `rows`: from the blocks, their locations or their leaves.
    fn read_short(
        &self,
        rows: &[Row],
        records: &View,
        blocks: Option<&Blocks>,
        wait: Wait,
        out: &mut [u8],
    ) -> Result<()> {
        // In these copies of the rows, `place` is the position of the key-value in `out`.
        let mut located = Vec::new();
        let mut others = Vec::new();
        let mut writer = FieldWriter::new(out, self.tag);
        for row in rows {
            if let Some(kv) = blocks.and_then(|blocks| blocks.packed(row)) {
                writer.add(kv);
                continue;
            }
            match self.source.locate(row).filter(|found| field_len(found.value_len()) == row.len) {
                Some(location) => located.push(row.at(writer.add_located(location))),
                // The leaves of a piece can be a hundred times its size.
                None if wait == Wait::Never => return Err(Error::OverBudget),
                None => others.push(row.at(writer.reserve(kv_len(row.len)))),
            }
        }
        writer.finish(records)?;

        let view = &self.source.view;
        for row in located {
            view.parse(row.record_key(), &out[row.place as usize..][..kv_len(row.len)])?;
        }

        if others.is_empty() {
            return Ok(());
        }
        self.source.read(&mut others, &mut |row, kv| {
            if field_len(kv.len()) != row.len {
                return Err(view.corrupted(row.record_key(), MEASURED, kv));
            }
            out[row.place as usize..][..kv.len()].copy_from_slice(kv);
            Ok(())
        })
    }

    /// Reads the next part of a long record's field. Its prefix is a part of its own.
    fn read_long(&mut self, row: &Row, records: &View, buffers: &mut Buffers) -> Result<Bytes> {
        let kv_len = kv_len(row.len);
        let prefix_len = row.len as usize - kv_len;
        let Some(start) = self.long_read.checked_sub(prefix_len) else {
            let mut prefix = Vec::with_capacity(prefix_len);
            put_prefix(&mut prefix, self.tag, kv_len);
            self.long_read = prefix_len;
            return Ok(prefix.into());
        };

        // Parts of equal size can reuse each other's buffers.
        let part_len = kv_len.div_ceil(kv_len.div_ceil(PIECE_BYTES));
        let key = row.record_key();
        let part = records.record_part(key.revision, start..start + part_len, buffers);
        let Some(part) = part.map_err(read_error)?.filter(|part| part.value_len == kv_len) else {
            return Err(self.source.view.corrupted(key, MEASURED, b""));
        };

        self.long_read += part.bytes.len();
        if self.long_read == row.len as usize {
            self.next += 1;
            self.long_read = 0;
        }
        Ok(part.bytes)
    }

    /// Makes sure that the next row and its length are known.
    fn load(&mut self, memory: &Arc<ResponseMemory>) -> Result<()> {
        // The window of rows is used up, so select them again.
        if self.unread_rows().is_empty() {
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
        let window = rows.len().min(memory.window_rows());
        let rows = &mut rows[..window];
        self.source.measure_located(rows);
        self.source.measure(rows, &mut |row, content| {
            row.len = field_len(content.len());
            Ok(())
        })
    }
}
