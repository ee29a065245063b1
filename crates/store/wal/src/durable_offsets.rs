//! Durable offsets: a record of how far the WAL was synced, kept in a side file that etcd ignores.
//!
//! ```text
//! "oxetcdwe"  24 * (sequence u64, offset u64, crc u32), newest first  crc-32c u32 of all before it
//! ```
//! A WAL that lost its tail looks like one whose last write was torn. Durable offsets distinguish
//! the two: every record before the newest offset was synced. An offset is written after the WAL
//! sync and is not synced itself, so a power loss may drop it, but it is never ahead of the WAL.
//!
//! The offsets apply only to the WAL that they were recorded for. If the WAL reaches an offset but
//! has no record that ends there with the same running CRC, another program has truncated the WAL
//! and appended to it, and the offsets are ignored.

use std::path::Path;
use std::sync::Arc;

use env::{Disk, File, OpenMode, PathContext as _};

use crate::error::{READ, Result};
use crate::record::{Position, Records};

/// The name of the file of durable offsets. etcd uses `0.tmp` and `1.tmp` and ignores other `.tmp`
/// files.
pub const NAME: &str = "end.tmp";
const MAGIC: &[u8; 8] = b"oxetcdwe";
const OFFSETS_MAX: usize = 24;
const SLOT_BYTES: usize = 20;
const CRC_AT: usize = MAGIC.len() + OFFSETS_MAX * SLOT_BYTES;
/// The file size. It fits in one sector, which is written atomically.
const BYTES: usize = CRC_AT + 4;

/// The end of a synced record, and the running CRC at that position.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DurableOffset {
    pub(crate) end: Position,
    pub(crate) crc: u32,
}

/// The most recent durable offsets of a WAL, and their file.
pub(crate) struct DurableOffsets {
    file: Arc<dyn File>,
    /// Newest first.
    offsets: Vec<DurableOffset>,
}

impl DurableOffsets {
    /// Opens or creates the file in the WAL directory.
    pub(crate) fn open(disk: &dyn Disk, dir: &Path) -> Result<Self> {
        let path = dir.join(NAME);
        let file = disk.open(&path, OpenMode::Create).context("open", &path)?;
        let offsets = read(&*file, &path)?;
        Ok(Self { file, offsets })
    }

    /// Records that the WAL is durable up to `durable`. A write error is ignored, because the
    /// earlier offsets remain valid.
    pub(crate) fn record(&mut self, durable: DurableOffset) {
        if self.offsets.first() == Some(&durable) {
            return;
        }
        self.offsets.insert(0, durable);
        self.offsets.truncate(OFFSETS_MAX);
        let _ = self.file.write_at(&encode(&self.offsets), 0);
    }

    /// Starts comparing the offsets with a WAL that is being read.
    pub(crate) fn check(&self) -> OffsetCheck {
        OffsetCheck {
            newest: self.offsets.first().copied(),
            offsets: self.offsets.clone(),
            are_foreign: false,
        }
    }

    /// Discards the offsets if the check found that they belong to a different WAL.
    pub(crate) fn clear_if_foreign(&mut self, checked: &OffsetCheck) {
        if checked.are_foreign {
            self.offsets.clear();
        }
    }
}

/// A comparison of durable offsets with the records being read. The default has no offsets.
#[derive(Default)]
pub(crate) struct OffsetCheck {
    newest: Option<DurableOffset>,
    /// The offsets that the reader has not reached yet, newest first.
    offsets: Vec<DurableOffset>,
    are_foreign: bool,
}

impl OffsetCheck {
    /// Checks the offsets up to the end of the record that was just read.
    pub(crate) fn pass(&mut self, records: &Records) {
        let at = records.end();
        let crc = records.crc();
        while let Some(oldest) = self.offsets.pop_if(|oldest| oldest.end <= at) {
            // Offsets in segments that are not read precede the first record and cannot be
            // compared.
            let is_here = oldest.end.sequence == at.sequence;
            self.are_foreign |= is_here && oldest != DurableOffset { end: at, crc };
        }
    }

    /// The newest durable offset, unless another program has rewritten the WAL.
    pub(crate) fn newest(&self) -> Option<DurableOffset> {
        if self.are_foreign { None } else { self.newest }
    }

    /// The newest durable offset, if the WAL ends before it.
    pub(crate) fn missing(&self) -> Option<DurableOffset> {
        if self.are_foreign { None } else { self.offsets.first().copied() }
    }
}

/// Reads the offsets from a file, correcting a single flipped bit. Returns none if the file is
/// otherwise invalid.
pub(crate) fn read(file: &dyn File, path: &Path) -> Result<Vec<DurableOffset>> {
    let mut bytes = [0; BYTES];
    let read = file.read_at(&mut bytes, 0).context(READ, path)?;
    if is_valid(&bytes) {
        return Ok(parse(&bytes));
    }

    for bit in 0..8 * read {
        let mut corrected = bytes;
        corrected[bit / 8] ^= 1 << (bit % 8);
        if is_valid(&corrected) {
            return Ok(parse(&corrected));
        }
    }
    Ok(Vec::new())
}

fn is_valid(bytes: &[u8; BYTES]) -> bool {
    bytes.starts_with(MAGIC) && bytes[CRC_AT..] == crc32c::crc32c(&bytes[..CRC_AT]).to_le_bytes()
}

fn parse(bytes: &[u8; BYTES]) -> Vec<DurableOffset> {
    let word = |at: usize| {
        let mut word = [0; 8];
        word.copy_from_slice(&bytes[at..at + 8]);
        u64::from_le_bytes(word)
    };
    let half = |at: usize| {
        let mut half = [0; 4];
        half.copy_from_slice(&bytes[at..at + 4]);
        u32::from_le_bytes(half)
    };

    let slots = (MAGIC.len()..CRC_AT).step_by(SLOT_BYTES);
    let offsets = slots.map(|at| DurableOffset {
        end: Position { sequence: word(at), offset: word(at + 8) },
        crc: half(at + 16),
    });
    // No record ends at offset 0, so that value marks an unused slot.
    offsets.take_while(|durable| durable.end.offset > 0).collect()
}

/// The content of the file. `offsets` are newest first.
pub(crate) fn encode(offsets: &[DurableOffset]) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    bytes[..MAGIC.len()].copy_from_slice(MAGIC);
    for (slot, durable) in bytes[MAGIC.len()..CRC_AT].chunks_exact_mut(SLOT_BYTES).zip(offsets) {
        slot[..8].copy_from_slice(&durable.end.sequence.to_le_bytes());
        slot[8..16].copy_from_slice(&durable.end.offset.to_le_bytes());
        slot[16..].copy_from_slice(&durable.crc.to_le_bytes());
    }

    let crc = crc32c::crc32c(&bytes[..CRC_AT]);
    bytes[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
    bytes
}
