//! The write buffer: encodes records, chains their CRCs, and collects them for one vectored write.
//!
//! ```text
//! record = 08 type 10 varint(crc) [1a varint(len) data]
//! ```
//! The CRC is a running CRC-32C: each record's value covers its own data and that of all earlier
//! records (docs/dev/formats/wal.md). Type and CRC are encoded even when zero, as every etcd
//! version does.
//!
//! This module does no I/O. Invariant: `len` is the sum of the pieces' lengths and a multiple of
//! eight.

use std::io::IoSlice;
use std::ops::Range;

use bytes::Bytes;
use proto::raftpb::{Entry, HardState};
use proto::walpb;

use crate::frame;
use crate::kind::Kind;

/// Entry data of at least this size is written without copying. Below it, a copy is cheaper than an
/// extra buffer in the system call.
const SHARED_BYTES_MIN: usize = 8 * 1024;

/// The maximum capacity that each buffer retains between batches.
const KEPT_BYTES_MAX: usize = 1024 * 1024;

/// Consecutive encoded records that have not been written yet.
#[derive(Debug)]
pub(crate) struct Batch {
    crc: u32,
    len: u64,
    copied: Vec<u8>,
    /// The offset in `copied` of the first byte that no piece covers yet.
    unsealed: usize,
    pieces: Vec<Piece>,
    /// The buffer in which a record's data is encoded. It is taken out while `self` is borrowed,
    /// and put back so that its capacity is reused.
    scratch: Vec<u8>,
}

#[derive(Debug)]
enum Piece {
    Copied(Range<usize>),
    Shared(Bytes),
}

impl Batch {
    /// Creates an empty batch that continues from the running CRC `crc`.
    pub(crate) fn new(crc: u32) -> Self {
        let copied = Vec::new();
        let pieces = Vec::new();
        let scratch = Vec::new();
        Self { crc, len: 0, copied, unsealed: 0, pieces, scratch }
    }

    /// The running CRC after the last record.
    pub(crate) const fn crc(&self) -> u32 {
        self.crc
    }

    /// The encoded size in bytes.
    pub(crate) const fn len(&self) -> u64 {
        self.len
    }

    /// Whether there is nothing to write.
    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Appends the CRC record that starts a segment and carries the previous segment's running CRC.
    pub(crate) fn push_crc(&mut self) {
        let record_len = self.begin(Kind::Crc, None);
        self.finish(record_len);
    }

    /// Appends a metadata record.
    pub(crate) fn push_metadata(&mut self, metadata: &[u8]) {
        self.push(Kind::Metadata, metadata);
    }

    /// Appends a hard state record.
    pub(crate) fn push_state(&mut self, state: &HardState) {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        state.encode(&mut scratch);
        self.push(Kind::State, &scratch);
        self.scratch = scratch;
    }

    /// Appends a snapshot record.
    pub(crate) fn push_snapshot(&mut self, snapshot: &walpb::Snapshot) {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        snapshot.encode(&mut scratch);
        self.push(Kind::Snapshot, &scratch);
        self.scratch = scratch;
    }

    /// Appends an entry record. The data is the last encoded field, so large data need not be
    /// copied.
    pub(crate) fn push_entry(&mut self, entry: &Entry) {
        if entry.data.len() < SHARED_BYTES_MIN {
            let mut scratch = std::mem::take(&mut self.scratch);
            scratch.clear();
            entry.encode(&mut scratch);
            self.push(Kind::Entry, &scratch);
            self.scratch = scratch;
            return;
        }

        // Encode all fields but the data, and then the data's tag (field 4) and length by hand.
        let mut head = std::mem::take(&mut self.scratch);
        head.clear();
        Entry { data: Bytes::new(), ..entry.clone() }.encode(&mut head);
        head.push(0x22);
        proto::varint::put(&mut head, entry.data.len() as u64);

        self.crc = crc32c::crc32c_append(self.crc, &head);
        self.crc = crc32c::crc32c_append(self.crc, &entry.data);
        let record_len = self.begin(Kind::Entry, Some(head.len() + entry.data.len()));
        self.copied.extend_from_slice(&head);
        self.seal_copied();
        self.pieces.push(Piece::Shared(entry.data.clone()));
        self.scratch = head;
        self.finish(record_len);
    }

    /// The buffers, in file order.
    pub(crate) fn slices(&mut self) -> Vec<IoSlice<'_>> {
        self.seal_copied();
        self.pieces
            .iter()
            .map(|piece| match piece {
                Piece::Copied(range) => IoSlice::new(&self.copied[range.clone()]),
                Piece::Shared(bytes) => IoSlice::new(bytes),
            })
            .collect()
    }

    /// Discards the buffered records but keeps the running CRC.
    pub(crate) fn clear(&mut self) {
        self.len = 0;
        self.unsealed = 0;
        self.pieces.clear();
        self.copied.clear();
        self.copied.shrink_to(KEPT_BYTES_MAX);
        self.scratch.shrink_to(KEPT_BYTES_MAX);
    }

    fn push(&mut self, kind: Kind, data: &[u8]) {
        self.crc = crc32c::crc32c_append(self.crc, data);
        let record_len = self.begin(kind, Some(data.len()));
        self.copied.extend_from_slice(data);
        self.finish(record_len);
    }

    /// Encodes the length field and the fields before the record's data; returns the record's
    /// length.
    fn begin(&mut self, kind: Kind, data_len: Option<usize>) -> usize {
        // The length field is filled in below, once the size of the varints is known.
        let frame_at = self.copied.len();
        self.copied.extend_from_slice(&[0; frame::FRAME_BYTES]);
        self.copied.extend_from_slice(&[0x08, kind as u8, 0x10]);
        proto::varint::put(&mut self.copied, u64::from(self.crc));
        if let Some(data_len) = data_len {
            self.copied.push(0x1a);
            proto::varint::put(&mut self.copied, data_len as u64);
        }

        let head_len = self.copied.len() - frame_at - frame::FRAME_BYTES;
        let record_len = head_len + data_len.unwrap_or(0);
        let field = frame::encode(record_len);
        self.copied[frame_at..frame_at + frame::FRAME_BYTES].copy_from_slice(&field);
        record_len
    }

    /// Pads and counts the record whose data was just added.
    fn finish(&mut self, record_len: usize) {
        let padding = frame::padding(record_len);
        self.copied.extend_from_slice(&[0; 8][..padding]);
        self.len += (frame::FRAME_BYTES + record_len + padding) as u64;
    }

    /// Makes a piece of the bytes that were copied since the last one.
    fn seal_copied(&mut self) {
        if self.unsealed < self.copied.len() {
            self.pieces.push(Piece::Copied(self.unsealed..self.copied.len()));
            self.unsealed = self.copied.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(batch: &mut Batch) -> Vec<u8> {
        batch.slices().iter().flat_map(|slice| slice.to_vec()).collect()
    }

    /// The expected bytes start a WAL written by etcd 3.5.1: golden/vectors.txt, "WAL head".
    #[test]
    fn segment_header_matches_etcd() {
        let metadata = [
            0x08, 0xa8, 0xfe, 0xa7, 0xf1, 0xf4, 0xbb, 0xdd, 0x97, 0x51, 0x10, 0xc8, 0xe1, 0xa7,
            0xee, 0x8f, 0xa8, 0xa2, 0xa5, 0x5a,
        ];
        let mut batch = Batch::new(0);
        batch.push_crc();
        batch.push_metadata(&metadata);
        batch.push_snapshot(&walpb::Snapshot { index: 0, term: 0, conf_state: None });
        let hex: String = bytes(&mut batch).iter().map(|byte| format!("{byte:02x}")).collect();
        let expected = [
            "0400000000000084",
            "0804100000000000",
            "1e00000000000082",
            "080110c1b6ba840e1a14",
            "08a8fea7f1f4bbdd975110c8e1a7ee8fa8a2a55a",
            "0000",
            "0e00000000000082",
            "080510e9b1dc96031a0408001000",
            "0000",
        ];
        assert_eq!(hex, expected.concat());
    }

    #[test]
    fn zero_copy_entry_encodes_like_a_copied_one() {
        let entry = |len: usize| Entry {
            term: 3,
            index: 9,
            data: Bytes::from(vec![7; len]),
            ..Entry::default()
        };
        for len in [SHARED_BYTES_MIN - 1, SHARED_BYTES_MIN, SHARED_BYTES_MIN + 5] {
            let entry = entry(len);
            let mut whole = Vec::new();
            entry.encode(&mut whole);
            let mut expected = Batch::new(1);
            expected.push(Kind::Entry, &whole);
            let mut batch = Batch::new(1);
            batch.push_entry(&entry);
            assert_eq!(batch.crc(), expected.crc());
            assert_eq!(batch.len(), expected.len());
            assert_eq!(bytes(&mut batch), bytes(&mut expected), "{len}");
            assert_eq!(bytes(&mut batch).len() as u64, batch.len());
        }
    }
}
