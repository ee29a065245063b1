//! Reads records sequentially across segments.
//!
//! [`Records`] checks the framing, the CRC chain and each record's type, and distinguishes a torn
//! tail from corruption as etcd does (docs/dev/formats/wal.md). It does not interpret record data.
//!
//! Invariants: `offset` is the end of the last valid record in the current segment; a record is
//! returned only if its stored CRC equals the running CRC; no allocation is larger than the file
//! being read.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use env::{File, PathContext as _};
use proto::walpb;

use crate::error::{Error, READ, Result};
use crate::frame;
use crate::kind::{Kind, Place};

/// The size of the read buffer, unless a record is larger.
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

/// A [`Record`] whose data is still in the read buffer.
pub(crate) struct RecordRef<'a> {
    kind: Kind,
    position: Position,
    crc: u32,
    crc_before: u32,
    data: &'a [u8],
}

impl RecordRef<'_> {
    /// The index, if this is a normal entry with data whose fields are in the order that etcd
    /// writes. Other entries must be decoded.
    pub(crate) fn normal_entry_index(&self) -> Option<u64> {
        if self.kind != Kind::Entry {
            return None;
        }

        // The fields 1 to 4 of `raftpb.Entry`, starting with the type `Normal`.
        let mut rest = self.data.strip_prefix(&[0x08, 0])?;
        let _term = take_varint_field(&mut rest, 0x10)?;
        let index = take_varint_field(&mut rest, 0x18)?;
        let data_len = take_varint_field(&mut rest, 0x22)?;
        (data_len == rest.len() as u64).then_some(index)
    }

    pub(crate) fn into_owned(self) -> Record {
        let Self { kind, position, crc, crc_before, data } = self;
        Record { kind, position, crc, crc_before, data: Bytes::copy_from_slice(data) }
    }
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
        let record_at = offset;
        let buffer = Vec::new();
        let buffer_at = 0;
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
        Ok(self.next_ref()?.map(RecordRef::into_owned))
    }

    /// [`next`](Self::next) without copying the data. A restart skips most entries of the WAL.
    pub(crate) fn next_ref(&mut self) -> Result<Option<RecordRef<'_>>> {
        while self.current < self.sources.len() {
            if let Some((record_len, padding)) = self.length_field()? {
                let position = self.end();
                let crc_before = self.crc;
                let (kind, data) = match self.record(record_len, padding) {
                    Err(Error::Torn { .. }) => return Err(self.torn_or_corrupt(record_len)?),
                    outcome => outcome?,
                };
                let data = &self.buffer[data];
                return Ok(Some(RecordRef { kind, position, crc: self.crc, crc_before, data }));
            }

            // The current segment has no more records.
            if self.is_last() {
                return self.check_end().map(|()| None);
            }
            self.current += 1;
            self.offset = 0;
            self.buffer.clear();
        }
        Ok(None)
    }

    /// The record's length and padding, from the length field at `offset`; `None` at the end of the
    /// segment.
    fn length_field(&mut self) -> Result<Option<(u64, u64)>> {
        let field = self.fill(self.offset, frame::FRAME_BYTES)?;
        match self.buffer[field.clone()].first_chunk() {
            None if field.is_empty() => Ok(None),
            Some(&field) => {
                let decoded = frame::decode(field);
                // A length field is written atomically, so an invalid one is corrupt, not torn.
                if decoded.is_some_and(|(len, _)| frame::encode(len as usize) != field) {
                    let found = format!("{:#018x}", u64::from_le_bytes(field));
                    return Err(self.corrupted("a valid length field", &found));
                }
                Ok(decoded)
            }
            None => Err(self.torn("a length field", "the end of the file")),
        }
    }

    /// Reads the record at `offset`, and returns its type and the range of its data in the buffer.
    fn record(&mut self, record_len: u64, padding: u64) -> Result<(Kind, Range<usize>)> {
        let left = self.source().len - self.offset - frame::FRAME_BYTES as u64;
        if record_len.checked_add(padding).is_none_or(|len| len > left) {
            let expected = format!("a record of at most {left} bytes");
            return Err(self.torn(&expected, &format!("a length of {record_len}")));
        }

        // The cast cannot truncate: the length is at most the file size.
        let body_at = self.offset + FRAME_LEN;
        let body_len = (record_len + padding) as usize;
        let Range { start, end } = self.fill(body_at, body_len)?;
        let body = &self.buffer[start..end];
        if body.len() < body_len {
            return Err(self.torn("a complete record", "the end of the file"));
        }

        let Some(decoded) = Decoded::parse(&body[..record_len as usize]) else {
            return Err(self.bad_record(body, "a record", "undecodable bytes"));
        };
        let kind = self.check(&decoded, body)?;

        self.crc = decoded.crc;
        self.record_at = self.offset;
        self.is_after_crc = kind == Kind::Crc;
        self.offset = body_at + record_len + padding;
        Ok((kind, start + decoded.data.start..start + decoded.data.end))
    }

    /// Checks type and CRC of the record at `offset`.
    fn check(&self, decoded: &Decoded, body: &[u8]) -> Result<Kind> {
        let data = &body[decoded.data.clone()];
        let is_crc = decoded.record_type == Kind::Crc as i64;

        // A reader that starts at this record has no earlier CRC to compare with.
        let computed = match (is_crc, self.crc) {
            (true, 0) => decoded.crc,
            (true, crc) => crc,
            (false, crc) => crc32c::crc32c_append(crc, data),
        };
        if computed != decoded.crc {
            let expected = format!("crc {:08x}", decoded.crc);
            let found = format!("crc {computed:08x}");
            // A CRC record cannot be torn: it was synced before its segment was named.
            return Err(if is_crc {
                self.corrupted(&expected, &found)
            } else {
                self.bad_record(body, &expected, &found)
            });
        }

        // The CRC does not cover the type.
        let kind = Kind::from_number(decoded.record_type).ok_or_else(|| {
            let found = format!("type {}", decoded.record_type);
            self.corrupted("a record of type 1 to 5", &found)
        })?;
        if let Some(expected) = kind.check_plausible(self.place(), data) {
            return Err(self.corrupted(expected, &format!("type {}", decoded.record_type)));
        }
        Ok(kind)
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
        let is_at_sector_end = (self.offset + FRAME_LEN).is_multiple_of(SECTOR_BYTES);
        if self.end == TailState::Complete || is_at_sector_end {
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
        let head = self.fill(body_at, HEAD_BYTES_MAX)?;
        let Some(head) = Head::parse(&self.buffer[head]) else { return Ok(None) };

        let left = self.source().len.saturating_sub(body_at + head.len);
        let Some(data_len) = head.data_len.filter(|len| *len <= left) else {
            // Only the first record of a segment has no data.
            let is_chained = self.crc == 0 || self.crc == head.crc;
            let is_crc = head.kind == Kind::Crc as u64 && head.data_len.is_none();
            return Ok((is_crc && is_chained).then_some(head.len));
        };

        // The cast cannot truncate: the length is at most the file size.
        let data = self.fill(body_at + head.len, data_len as usize)?;
        let is_whole = data.len() as u64 == data_len;
        let crc_matches = crc32c::crc32c_append(self.crc, &self.buffer[data]) == head.crc;
        let is_valid = is_whole && crc_matches && head.kind != Kind::Crc as u64;
        Ok(is_valid.then_some(head.len + data_len))
    }

    /// Buffers `len` bytes of the current segment from `at` on, or fewer at its end, and returns
    /// their range in the buffer.
    #[inline]
    fn fill(&mut self, at: u64, len: usize) -> Result<Range<usize>> {
        let source = &self.sources[self.current];
        let left = source.len.saturating_sub(at);
        let len = left.min(len as u64) as usize;

        let buffered = self.buffer_at..self.buffer_at + self.buffer.len() as u64;
        let is_buffered = buffered.contains(&at) && at + len as u64 <= buffered.end;
        if !is_buffered {
            // A failed read leaves the buffer empty.
            let mut buffer = std::mem::take(&mut self.buffer);
            let wanted = len.max(left.min(READ_BYTES as u64) as usize);
            if buffer.len() != wanted {
                buffer = vec![0; wanted];
            }
            let read = source.file.read_at(&mut buffer, at).context(READ, &source.path)?;
            buffer.truncate(read);
            self.buffer = buffer;
            self.buffer_at = at;
        }

        let start = (at - self.buffer_at) as usize;
        Ok(start..self.buffer.len().min(start + len))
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

    /// The error for an incomplete record at `offset`. Only the last segment can be torn, because
    /// each earlier one was synced before its successor was named.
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

/// The fields of a record, not yet validated.
struct Decoded {
    record_type: i64,
    crc: u32,
    /// The range of the data within the record.
    data: Range<usize>,
}

impl Decoded {
    /// Allocates only if the record is not a [`Head`] followed by its data.
    #[inline]
    fn parse(record: &[u8]) -> Option<Self> {
        if let Some(Head { kind, crc, data_len, len }) = Head::parse(record)
            && data_len.unwrap_or(0) == record.len() as u64 - len
        {
            return Some(Self { record_type: kind as i64, crc, data: len as usize..record.len() });
        }

        // Go accepts any order of fields, and unknown ones. The decoded data is a slice of `copy`.
        let copy = Bytes::copy_from_slice(record);
        let walpb::Record { record_type, crc, data } = walpb::Record::decode(copy.clone()).ok()?;
        let data = data.unwrap_or_default();
        let start = match data.first() {
            Some(first) => copy.element_offset(first)?,
            None => 0,
        };
        Some(Self { record_type, crc, data: start..start + data.len() })
    }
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

    /// The end and CRC of each record, the final outcome, and the number of entries up to index 3.
    fn read(segment: &[u8], may_skip: bool) -> (Vec<(u64, u32)>, String, usize) {
        let disk = SimDisk::new();
        let path = PathBuf::from("/segment");
        disk.put_file(&path, segment);
        let file = disk.open(&path, OpenMode::Read).unwrap();
        let source = Source { path, sequence: 0, file, len: segment.len() as u64 };
        let mut records = Records::new(vec![source], TailState::MayBeTorn);
        let mut ends = Vec::new();
        let mut skipped = 0;
        loop {
            let index = if may_skip {
                records.next_ref().map(|record| record.map(|it| it.normal_entry_index()))
            } else {
                let index = |it: Record| {
                    let entry = Entry::decode(it.data).ok().filter(|_| it.kind == Kind::Entry);
                    entry.map(|entry| entry.index)
                };
                records.next().map(|record| record.map(index))
            };
            match index {
                Ok(Some(index)) => skipped += usize::from(matches!(index, Some(..=3))),
                outcome => return (ends, format!("{outcome:?}"), skipped),
            }
            ends.push((records.offset(), records.crc()));
        }
    }

    #[test]
    fn records_in_any_layout_parse_as_protobuf() {
        let usual = b"\x08\x02\x10\x85\x01\x1a\x03abc";
        let reordered = b"\x1a\x03abc\x20\x01\x10\x05\x08\x02";
        for valid in [&usual[..], &usual[..5], reordered] {
            for bit in 0..8 * valid.len() {
                let mut record = valid.to_vec();
                record[bit / 8] ^= 1 << (bit % 8);
                let record = Bytes::from(record);
                let parsed = Decoded::parse(&record);
                let expected = walpb::Record::decode(record.clone()).ok();
                assert_eq!(
                    parsed.map(|it| (it.record_type, it.crc, record.slice(it.data))),
                    expected.map(|it| (it.record_type, it.crc, it.data.unwrap_or_default())),
                    "{record:?}"
                );
            }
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
            let skipping = read(&segment, true);
            let reading = read(&segment, false);
            assert_eq!(skipping, reading, "bit {bit}");
            segment[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
