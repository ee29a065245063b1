//! The index file's header and frames.
//!
//! ```text
//! header   "oxetcdix" | version u32 | journal's offset u64 | running CRC there u32 | CRC u32
//! frame    length of the payload u32 | kind u8 | payload | running CRC u32
//! ```
//! All integers are little-endian. The running CRC is the CRC-32C of all frames so far, without
//! their CRCs, so a frame is valid only after its predecessors.

use bytes::{Buf, BufMut};

const MAGIC: &[u8; 8] = b"oxetcdix";
const VERSION: u32 = 1;
pub(super) const HEADER_BYTES: usize = 28;
/// The bytes of a frame besides its payload.
const OVERHEAD: usize = 9;

/// What a frame holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// A part of the key index.
    Keys = 1,
    /// The summaries of appended records.
    Records = 2,
    /// The revisions of removed records.
    Removed = 3,
    /// A record of [`bolt::PageUsage`]. It is the last frame of a commit.
    Pages = 4,
}

/// The end of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Tail {
    pub(super) offset: u64,
    crc: u32,
}

impl Tail {
    /// The position of the first frame.
    pub(super) const FIRST: Self = Self { offset: HEADER_BYTES as u64, crc: 0 };

    /// The header of a file whose journal starts here.
    pub(super) fn header(self) -> Vec<u8> {
        let mut header = MAGIC.to_vec();
        header.put_u32_le(VERSION);
        header.put_u64_le(self.offset);
        header.put_u32_le(self.crc);
        header.put_u32_le(crc32c::crc32c(&header));
        header
    }

    /// The start of the journal, if the header is valid.
    pub(super) fn of_header(header: &[u8; HEADER_BYTES]) -> Option<Self> {
        let mut fields = &header[MAGIC.len() + 4..];
        let tail = Self { offset: fields.get_u64_le(), crc: fields.get_u32_le() };
        // Encoding the header again checks its magic number, version and CRC.
        (tail.header() == header && tail.offset >= Self::FIRST.offset).then_some(tail)
    }

    /// Appends a frame to `out`, unless the payload is empty, and moves past it.
    pub(super) fn put(&mut self, out: &mut Vec<u8>, kind: Kind, payload: &[u8]) {
        if payload.is_empty() {
            return;
        }
        let start = out.len();
        out.put_u32_le(u32::try_from(payload.len()).expect("a commit's keys are below 4 GiB"));
        out.push(kind as u8);
        out.extend_from_slice(payload);
        self.crc = crc32c::crc32c_append(self.crc, &out[start..]);
        out.put_u32_le(self.crc);
        self.offset += (payload.len() + OVERHEAD) as u64;
    }

    /// Consumes the next frame from `rest` and moves past it. `None` if there is no valid frame.
    pub(super) fn take<'a>(&mut self, rest: &mut &'a [u8]) -> Option<(Kind, &'a [u8])> {
        let len = frame_len(*rest.first_chunk()?);
        let (frame, after) = rest.split_at_checked(len)?;
        let (body, stored) = frame.split_last_chunk()?;

        let crc = crc32c::crc32c_append(self.crc, body);
        let kinds = [Kind::Keys, Kind::Records, Kind::Removed, Kind::Pages];
        let kind = kinds.into_iter().find(|kind| *kind as u8 == body[4])?;
        if crc != u32::from_le_bytes(*stored) {
            return None;
        }

        *self = Self { offset: self.offset + frame.len() as u64, crc };
        *rest = after;
        Some((kind, &body[5..]))
    }
}

/// The whole length of the frame that starts with these bytes.
pub(super) const fn frame_len(start: [u8; 4]) -> usize {
    u32::from_le_bytes(start) as usize + OVERHEAD
}
