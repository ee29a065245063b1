//! Reads records sequentially across segments.
//!
//! [`Records`] checks the framing, the CRC chain and each record's type, and distinguishes a torn
//! tail from corruption as etcd does (docs/formats/wal.md). It does not interpret record data.
//!
//! Invariants: `offset` is the end of the last valid record in the current segment; a record is
//! returned only if its stored CRC equals the running CRC; no allocation is larger than the file
//! being read.

use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use env::File;
use proto::walpb;

use crate::error::{Context, Error, Result};
use crate::frame;
use crate::kind::{Kind, Place, STATE_BYTES_MAX};

/// The size of the read buffer.
const READ_BYTES: usize = 256 * 1024;

/// A torn write leaves whole sectors of this size unwritten.
const SECTOR_BYTES: u64 = 512;

const FRAME_LEN: u64 = frame::FRAME_BYTES as u64;

/// The maximum size of a record before its data: three tags, and varints of one, five and ten
/// bytes.
const HEAD_BYTES_MAX: usize = 19;

/// A position in the WAL. Positions sort in record order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Position {
    /// The segment's sequence number.
    pub sequence: u64,
    /// The byte offset in the segment.
    pub offset: u64,
}

/// A record that passed validation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The record type.
    pub kind: Kind,
    /// The position of the record's length field.
    pub position: Position,
    /// The CRC stored in the record.
    pub crc: u32,
    /// The running CRC before the record.
    pub crc_before: u32,
    /// The payload, which shares no allocation with other records.
    pub data: Bytes,
}

/// A segment to be read.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) path: PathBuf,
    pub(crate) sequence: u64,
    pub(crate) file: Arc<dyn File>,
    /// Where reading stops: the file's size, or less.
    pub(crate) len: u64,
}

/// Whether the last segment may end in an unfinished write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TailState {
    /// An incomplete last record is reported as [`Error::Torn`].
    MayBeTorn,
    /// All data being read was flushed, so an incomplete record is corruption.
    Complete,
}

/// Reads records across segments.
pub struct Records {
    sources: Vec<Source>,
    current: usize,
    offset: u64,
    /// The offset of the last returned record.
    record_at: u64,
    /// Whether the last returned record was a CRC record.
    is_after_crc: bool,
    crc: u32,
    end: TailState,
    buffer: Vec<u8>,
    /// The file offset of the buffer's first byte.
    buffer_at: u64,
}

impl Records {
    /// Starts reading at the beginning of the first segment.
    pub(crate) fn new(sources: Vec<Source>, end: TailState) -> Self {
        Self::resume(sources, end, 0, 0)
    }

    /// Starts reading at the record at `offset` in the first segment; `crc` is the running CRC
    /// before it.
    pub(crate) fn resume(sources: Vec<Source>, end: TailState, offset: u64, crc: u32) -> Self {
        let (record_at, buffer, buffer_at) = (offset, Vec::new(), 0);
        Self {
            sources,
            current: 0,
            offset,
            record_at,
            is_after_crc: false,
            crc,
            end,
            buffer,
            buffer_at,
        }
    }

    /// The end of the last returned record within its segment. At the end of the WAL, this is where
    /// the next record belongs.
    pub(crate) const fn offset(&self) -> u64 {
        self.offset
    }

    /// [`offset`](Self::offset) together with the segment's sequence number.
    pub(crate) fn end(&self) -> Position {
        Position { sequence: self.source().sequence, offset: self.offset }
    }

    /// The place of the next record in its segment.
    pub(crate) const fn place(&self) -> Place {
        match (self.offset, self.is_after_crc) {
            (0, _) => Place::First,
            (_, true) => Place::AfterCrc,
            (_, false) => Place::Later,
        }
    }

    /// The running CRC.
    pub(crate) const fn crc(&self) -> u32 {
        self.crc
    }

    /// The path of the segment that holds the last returned record.
    pub(crate) fn path(&self) -> &Path {
        &self.source().path
    }

    /// Returns the next record, or `None` at the end of the WAL.
    ///
    /// # Errors
    /// [`Error::Torn`] if the last segment ends inside a record, [`Error::Corrupted`] for any other
    /// invalid bytes, [`Error::Io`]. The reader does not advance after an error.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Result<Option<Record>> {
        while self.current < self.sources.len() {
            if let Some((record_len, padding)) = self.length_field()? {
                return match self.record(record_len, padding) {
                    Err(Error::Torn { .. }) => Err(self.torn_or_corrupt(record_len)?),
                    outcome => outcome.map(Some),
                };
            }
            if self.is_last() {
                return self.check_end().map(|()| None);
            }
            self.current += 1;
            self.offset = 0;
            self.buffer.clear();
        }
        Ok(None)
    }

    /// Verifies and passes the next record without allocating, if it is an entry with one of these
    /// indexes, and returns that index. A restart passes most of the WAL this way.
    ///
    /// Only a valid record that is buffered and in the usual layout is passed. Anything else is left
    /// to [`next`](Self::next), which also reports all errors.
    pub(crate) fn skip_entry(&mut self, indexes: impl RangeBounds<u64>) -> Option<u64> {
        let start = usize::try_from(self.offset.checked_sub(self.buffer_at)?).ok()?;
        let (field, rest) = self.buffer.get(start..)?.split_first_chunk()?;
        let (record_len, padding) = frame::decode(*field)?;
        let body = rest.get(..usize::try_from(record_len.checked_add(padding)?).ok()?)?;
        let record = &body[..record_len as usize];
        let head = Head::parse(record)?;
        let data = &record[head.len as usize..];
        let is_entry = frame::encode(record.len()) == *field
            && head.kind == Kind::Entry as u64
            && head.data_len == Some(data.len() as u64)
            && data.len() > STATE_BYTES_MAX
            && self.place() == Place::Later;
        let index = normal_entry_index(data).filter(|index| is_entry && indexes.contains(index))?;
        if crc32c::crc32c_append(self.crc, data) != head.crc {
            return None;
        }
        (self.crc, self.record_at) = (head.crc, self.offset);
        self.offset += FRAME_LEN + body.len() as u64;
        Some(index)
    }

    /// The length field at `offset`; `None` at the end of the segment.
    fn length_field(&mut self) -> Result<Option<(u64, u64)>> {
        let mut field = [0; frame::FRAME_BYTES];
        match self.read(self.offset, &mut field)? {
            0 => Ok(None),
            frame::FRAME_BYTES => {
                let decoded = frame::decode(field);
                // A length field is written atomically, so an invalid one is corrupt, not torn.
                if decoded.is_some_and(|(len, _)| frame::encode(len as usize) != field) {
                    let found = format!("{:#018x}", u64::from_le_bytes(field));
                    return Err(self.corrupted("a valid length field", &found));
                }
                Ok(decoded)
            }
            _ => Err(self.torn("a length field", "the end of the file")),
        }
    }

    /// Reads the record whose length field is at `offset`.
    fn record(&mut self, record_len: u64, padding: u64) -> Result<Record> {
        let left = self.source().len - self.offset - frame::FRAME_BYTES as u64;
        if record_len.checked_add(padding).is_none_or(|len| len > left) {
            let expected = format!("a record of at most {left} bytes");
            return Err(self.torn(&expected, &format!("a length of {record_len}")));
        }
        // The cast cannot truncate: the length is at most the file size.
        let mut body = vec![0; (record_len + padding) as usize];
        let body_at = self.offset + frame::FRAME_BYTES as u64;
        if self.read(body_at, &mut body)? < body.len() {
            return Err(self.torn("a complete record", "the end of the file"));
        }
        let body = Bytes::from(body);
        let Ok(decoded) = walpb::Record::decode(body.slice(..record_len as usize)) else {
            return Err(self.bad_record(&body, "a record", "undecodable bytes"));
        };
        let record = self.check(decoded, &body)?;
        self.crc = record.crc;
        self.record_at = self.offset;
        self.is_after_crc = record.kind == Kind::Crc;
        self.offset = body_at + record_len + padding;
        Ok(record)
    }

    /// Checks type and CRC of the record at `offset`.
    fn check(&self, decoded: walpb::Record, body: &[u8]) -> Result<Record> {
        let crc_before = self.crc;
        let is_crc = decoded.record_type == Kind::Crc as i64;
        // A reader that starts at this record has no earlier CRC to compare with.
        let computed = match (is_crc, crc_before) {
            (true, 0) => decoded.crc,
            (true, crc) => crc,
            (false, crc) => crc32c::crc32c_append(crc, decoded.data.as_deref().unwrap_or_default()),
        };
        if computed != decoded.crc {
            let (expected, found) =
                (format!("crc {:08x}", decoded.crc), format!("crc {computed:08x}"));
            // A CRC record cannot be torn: it was synced before its segment was named.
            return Err(match is_crc {
                true => self.corrupted(&expected, &found),
                false => self.bad_record(body, &expected, &found),
            });
        }
        let kind = Kind::from_number(decoded.record_type).ok_or_else(|| {
            let found = format!("type {}", decoded.record_type);
            self.corrupted("a record of type 1 to 5", &found)
        })?;
        let position = Position { sequence: self.source().sequence, offset: self.offset };
        let data = decoded.data.unwrap_or_default();
        if let Some(expected) = kind.check_plausible(self.place(), &data) {
            return Err(self.corrupted(expected, &format!("type {}", decoded.record_type)));
        }
        Ok(Record { kind, position, crc: decoded.crc, crc_before, data })
    }

    /// Classifies a record that looks torn. A torn write loses part of the record. If the record is
    /// complete, its length field is corrupt instead, and the later records still exist.
    fn torn_or_corrupt(&mut self, record_len: u64) -> Result<Error> {
        Ok(match self.record_without_length()? {
            // With the right length, the file merely ends inside the record's padding.
            Some(len) if len != record_len => {
                self.corrupted(&format!("a length of {len}"), &format!("a length of {record_len}"))
            }
            _ => self.torn("a complete record", "a partial record"),
        })
    }

    /// Checks that no record follows the zero length field that ends the last segment.
    ///
    /// A length field at the end of a sector is exempt: that sector may have been lost in a torn
    /// write, in which case the bytes after it were never acknowledged and are not corruption.
    fn check_end(&mut self) -> Result<()> {
        if self.end == TailState::Complete || (self.offset + FRAME_LEN).is_multiple_of(SECTOR_BYTES)
        {
            return Ok(());
        }
        match self.record_without_length()? {
            Some(len) => Err(self.corrupted(&format!("a length of {len}"), "a length of 0")),
            None => Ok(()),
        }
    }

    /// Whether the segment was read to its full length. If all of it was written, stopping earlier
    /// means corruption.
    pub(crate) fn is_at_end(&self) -> bool {
        self.offset >= self.source().len
    }

    /// The corruption error for a segment that ends too early.
    pub(crate) fn early_end(&self) -> Error {
        self.corrupted("another record", "the end")
    }

    /// Derives the length of the record at `offset` from its own fields, ignoring its length field.
    /// Returns `None` unless the type is known and the CRC matches.
    fn record_without_length(&mut self) -> Result<Option<u64>> {
        let body_at = self.offset + FRAME_LEN;
        let mut head = [0; HEAD_BYTES_MAX];
        let available = self.read(body_at, &mut head)?;
        let Some(head) = Head::parse(&head[..available]) else { return Ok(None) };
        let left = self.source().len.saturating_sub(body_at + head.len);
        let Some(data_len) = head.data_len.filter(|len| *len <= left) else {
            // Only the first record of a segment has no data.
            let chained = self.crc == 0 || self.crc == head.crc;
            let is_crc = head.kind == Kind::Crc as u64 && head.data_len.is_none();
            return Ok((is_crc && chained).then_some(head.len));
        };
        // The cast cannot truncate: the length is at most the file size.
        let mut data = vec![0; data_len as usize];
        let whole = self.read(body_at + head.len, &mut data)? == data.len();
        let crc_matches = crc32c::crc32c_append(self.crc, &data) == head.crc;
        Ok((whole && crc_matches && head.kind != Kind::Crc as u64).then_some(head.len + data_len))
    }

    /// Fills `out` from the current segment; returns the number of bytes read.
    fn read(&mut self, at: u64, out: &mut [u8]) -> Result<usize> {
        let source = &self.sources[self.current];
        let available = source.len.saturating_sub(at).min(out.len() as u64) as usize;
        let out = &mut out[..available];
        let buffered = self.buffer_at..self.buffer_at + self.buffer.len() as u64;
        if !(buffered.contains(&at) && at + available as u64 <= buffered.end) {
            if out.len() >= READ_BYTES {
                return source.file.read_at(out, at).context("read", &source.path);
            }
            let wanted = (source.len - at.min(source.len)).min(READ_BYTES as u64) as usize;
            self.buffer.resize(wanted, 0);
            self.buffer_at = at;
            let read = source.file.read_at(&mut self.buffer, at).context("read", &source.path)?;
            self.buffer.truncate(read);
        }
        let start = (at - self.buffer_at) as usize;
        let bytes = self.buffer.get(start..).unwrap_or_default();
        let count = bytes.len().min(out.len());
        out[..count].copy_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn source(&self) -> &Source {
        &self.sources[self.current]
    }

    fn is_last(&self) -> bool {
        self.current + 1 == self.sources.len()
    }

    /// The error for a record at `offset` that does not decode or whose CRC does not match.
    fn bad_record(&self, body: &[u8], expected: &str, found: &str) -> Error {
        if has_empty_sector(body, self.offset + frame::FRAME_BYTES as u64) {
            return self.torn(expected, found);
        }
        self.corrupted(expected, found)
    }

    fn torn(&self, expected: &str, found: &str) -> Error {
        if self.end == TailState::MayBeTorn && self.is_last() {
            return Error::Torn { file: self.source().path.clone(), offset: self.offset };
        }
        self.corrupted(expected, found)
    }

    /// A corruption error for the last returned record.
    pub(crate) fn corrupted_record(&self, expected: &str, found: &str) -> Error {
        Error::corrupted(&self.source().path, self.record_at, expected, found)
    }

    /// A corruption error for the record at `offset`.
    fn corrupted(&self, expected: &str, found: &str) -> Error {
        Error::corrupted(&self.source().path, self.offset, expected, found)
    }
}

/// The fields before a record's data, in the layout that every writer uses ([`crate::batch`]).
struct Head {
    kind: u64,
    crc: u32,
    /// `None` if the record has no data.
    data_len: Option<u64>,
    /// The number of bytes before the data.
    len: u64,
}

impl Head {
    /// Returns `None` if the bytes do not start like a record of a known type.
    #[inline]
    fn parse(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        let kind = take_varint_field(&mut rest, 0x08)?;
        Kind::from_number(i64::try_from(kind).ok()?)?;
        let crc = u32::try_from(take_varint_field(&mut rest, 0x10)?).ok()?;
        let without_data = rest.len();
        let data_len = take_varint_field(&mut rest, 0x1a);
        let left = if data_len.is_some() { rest.len() } else { without_data };
        Some(Self { kind, crc, data_len, len: (bytes.len() - left) as u64 })
    }
}

/// The index of an encoded normal entry with data, if its fields are in the order that etcd writes.
fn normal_entry_index(entry: &[u8]) -> Option<u64> {
    let mut rest = entry.strip_prefix(&[0x08, 0])?;
    take_varint_field(&mut rest, 0x10)?;
    let index = take_varint_field(&mut rest, 0x18)?;
    (take_varint_field(&mut rest, 0x22)? == rest.len() as u64).then_some(index)
}

/// Consumes the tag `key` and a varint from the start of `bytes`, and returns the varint.
#[inline(always)]
fn take_varint_field(bytes: &mut &[u8], key: u8) -> Option<u64> {
    let mut rest = bytes.strip_prefix(&[key])?;
    let number = proto::varint::take(&mut rest).ok()?;
    *bytes = rest;
    Some(number)
}

/// Whether the part of `bytes` within some sector is all zeros, which suggests that the sector was
/// never written.
fn has_empty_sector(bytes: &[u8], offset: u64) -> bool {
    let first = (SECTOR_BYTES - offset % SECTOR_BYTES) as usize;
    let (head, rest) = bytes.split_at(first.min(bytes.len()));
    std::iter::once(head)
        .chain(rest.chunks(SECTOR_BYTES as usize))
        .any(|part| !part.is_empty() && part.iter().all(|byte| *byte == 0))
}

#[cfg(test)]
mod tests {
    use env::{Disk, OpenMode};
    use proto::raftpb::{Entry, HardState};
    use simenv::SimDisk;

    use super::*;
    use crate::batch::Batch;

    /// The end and CRC of each record, the final outcome, and the number of skipped entries.
    fn read(segment: &[u8], may_skip: bool) -> (Vec<(u64, u32)>, String, usize) {
        let (disk, path) = (SimDisk::new(), PathBuf::from("/segment"));
        disk.put_file(&path, segment);
        let file = disk.open(&path, OpenMode::Read).unwrap();
        let source = Source { path, sequence: 0, file, len: segment.len() as u64 };
        let mut records = Records::new(vec![source], TailState::MayBeTorn);
        let (mut ends, mut skipped) = (Vec::new(), 0);
        loop {
            if may_skip && records.skip_entry(..=3).is_some() {
                skipped += 1;
            } else if let outcome @ (Ok(None) | Err(_)) = records.next() {
                return (ends, format!("{outcome:?}"), skipped);
            }
            ends.push((records.offset(), records.crc()));
        }
    }

    #[test]
    fn skipping_entries_detects_every_flipped_bit_as_reading_does() {
        let mut batch = Batch::new(0);
        batch.push_crc();
        batch.push_metadata(b"meta");
        for index in 1..=4 {
            let data = vec![7; 40 + index as usize].into();
            batch.push_entry(&Entry { term: 1, index, data, ..Entry::default() });
            batch.push_state(&HardState { term: 1, vote: 1, commit: index });
        }
        let mut segment: Vec<u8> = batch.slices().iter().flat_map(|part| part.to_vec()).collect();
        let (ends, outcome, skipped) = read(&segment, true);
        assert_eq!((ends.len(), outcome.as_str(), skipped), (10, "Ok(None)", 3));
        for bit in 0..8 * segment.len() {
            segment[bit / 8] ^= 1 << (bit % 8);
            let (skipping, reading) = (read(&segment, true), read(&segment, false));
            assert_eq!((skipping.0, skipping.1), (reading.0, reading.1), "bit {bit}");
            segment[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
