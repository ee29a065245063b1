//! Locates the records of a WAL segment, independently of the code under test.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The unit in which segments are compared.
const BLOCK: usize = 1 << 16;

/// The record types.
pub const METADATA: u8 = 1;
/// The record type of a raft entry.
pub const ENTRY: u8 = 2;
/// The record type of a raft hard state.
pub const STATE: u8 = 3;
/// The record type that carries the CRC over from the previous segment.
pub const CRC: u8 = 4;
/// The record type of a snapshot marker.
pub const SNAPSHOT: u8 = 5;

/// The unit of a torn write.
pub const SECTOR: usize = 512;

/// A record with its length field.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Frame {
    /// The offset of the length field; the record starts 8 bytes later.
    pub at: usize,
    /// The record's length in bytes.
    pub len: usize,
    /// The number of zero bytes after the record.
    pub padding: usize,
    /// The record type.
    pub kind: u8,
}

impl Frame {
    /// The offset of the next frame.
    pub fn end(&self) -> usize {
        self.at + 8 + self.len + self.padding
    }

    /// The record's data field, which comes last.
    fn data<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        let record = &bytes[self.at + 8..self.at + 8 + self.len];
        let mut rest = &record[2..];
        skip_number(&mut rest);
        if rest.is_empty() {
            return rest;
        }
        skip_number(&mut rest);
        rest
    }
}

/// Skips a field's tag and the varint after it.
fn skip_number(bytes: &mut &[u8]) {
    let number = bytes[1..].iter().position(|byte| byte & 0x80 == 0).expect("a number ends");
    *bytes = &bytes[number + 2..];
}

/// A file's length, and the offset and bytes of each block that is not all zeros. Two files are
/// equal if these are. Holes, which make up most of a segment, are not read.
pub fn fingerprint(path: &Path) -> (u64, Vec<(u64, [u8; BLOCK])>) {
    let (file, mut blocks, mut next) = (File::open(path).unwrap(), Vec::new(), 0);
    loop {
        let at = match rustix::fs::seek(&file, rustix::fs::SeekFrom::Data(next)) {
            Err(rustix::io::Errno::NXIO) => return (file.metadata().unwrap().len(), blocks),
            data => data.unwrap() / BLOCK as u64 * BLOCK as u64,
        };
        let mut block = [0; BLOCK];
        assert!(file.read_at(&mut block, at).unwrap() > 0);
        if block != [0; BLOCK] {
            blocks.push((at, block));
        }
        next = at + BLOCK as u64;
    }
}

/// The records of a segment.
pub fn frames(path: &Path) -> Vec<Frame> {
    frames_of(&std::fs::read(path).unwrap())
}

fn frames_of(bytes: &[u8]) -> Vec<Frame> {
    let mut frames = Vec::new();
    let mut at = 0;
    while let Some(field) = bytes.get(at..at + 8) {
        let field = u64::from_le_bytes(field.try_into().unwrap());
        if field == 0 {
            break;
        }
        let padding = if field >> 63 == 1 { (field >> 56) as usize & 7 } else { 0 };
        let len = (field & ((1 << 56) - 1)) as usize;
        frames.push(Frame { at, len, padding, kind: bytes[at + 9] });
        at += 8 + len + padding;
    }
    frames
}

/// Rewrites the member and cluster ids of a single-segment WAL, and recomputes all CRCs.
pub fn set_identity(path: &Path, member: u64, cluster: u64) {
    let bytes = std::fs::read(path).unwrap();
    let (mut written, mut crc) = (Vec::new(), 0);
    for frame in frames_of(&bytes) {
        let metadata = [&[0x08][..], &number(member), &[0x10], &number(cluster)].concat();
        let data = if frame.kind == METADATA { &metadata } else { frame.data(&bytes) };
        crc = crc32c::crc32c_append(crc, data);
        let mut record = [&[0x08, frame.kind, 0x10][..], &number(u64::from(crc))].concat();
        if frame.kind != CRC {
            record.push(0x1a);
            record.extend(number(data.len() as u64));
            record.extend_from_slice(data);
        }
        let padding = (8 - record.len() % 8) % 8;
        let mark = if padding == 0 { 0 } else { (0x80 | padding as u64) << 56 };
        written.extend((record.len() as u64 | mark).to_le_bytes());
        written.extend(record);
        written.resize(written.len() + padding, 0);
    }
    std::fs::write(path, written).unwrap();
    File::options().write(true).open(path).unwrap().set_len(bytes.len() as u64).unwrap();
}

fn number(mut value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}
