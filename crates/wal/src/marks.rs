//! Notes of how far the log was durable, in a file of the log's directory that etcd passes over.
//!
//! ```text
//! "oxetcdwe"  24 * (sequence u64, offset u64, crc u32), newest first  crc-32c u32 of all before it
//! ```
//! A log whose end was lost looks like one whose last write was cut short. Here it shows itself: a
//! record that a sync has promised is before the newest mark. Marks are written behind that sync and
//! are not synced themselves, so that one may be lost with a power cut, and none is ever ahead.
//!
//! Marks count as far as the log is the one that they were made of. If a mark that the log reaches is
//! not at the end of a record with its running CRC, somebody else has cut the log off there and gone
//! on: then they say nothing.

use std::path::Path;
use std::sync::Arc;

use env::{Disk, File, OpenMode};

use crate::error::{Context, Result};
use crate::record::{Position, Records};

/// The file's name: etcd makes `0.tmp` and `1.tmp` itself, and takes no notice of others.
pub const NAME: &str = "end.tmp";
const MAGIC: &[u8; 8] = b"oxetcdwe";
const MARKS_MAX: usize = 24;
const MARK_BYTES: usize = 20;
const CRC_AT: usize = MAGIC.len() + MARKS_MAX * MARK_BYTES;
/// One sector, which is written whole or not at all.
const BYTES: usize = CRC_AT + 4;

/// The end of a record that was durable, and the running CRC there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Mark {
    pub(crate) end: Position,
    pub(crate) crc: u32,
}

/// The newest marks of a log.
pub(crate) struct Marks {
    file: Arc<dyn File>,
    /// Newest first.
    marks: Vec<Mark>,
}

impl Marks {
    /// Opens the file in a log's directory, or makes it.
    pub(crate) fn open(disk: &dyn Disk, dir: &Path) -> Result<Self> {
        let path = dir.join(NAME);
        let file = disk.open(&path, OpenMode::Create).context("open", &path)?;
        let marks = read(&*file, &path)?;
        Ok(Self { file, marks })
    }

    /// Notes that the log is durable up to here. A mark that cannot be written is none: the ones
    /// before stay right.
    pub(crate) fn note(&mut self, mark: Mark) {
        if self.marks.first() == Some(&mark) {
            return;
        }
        self.marks.insert(0, mark);
        self.marks.truncate(MARKS_MAX);
        let _ = self.file.write_at(&encode(&self.marks), 0);
    }

    /// Begins to compare them with a log that is read.
    pub(crate) fn check(&self) -> Check {
        Check { newest: self.marks.first().copied(), marks: self.marks.clone(), are_foreign: false }
    }

    /// Forgets them if they are not of this log.
    pub(crate) fn settle(&mut self, checked: &Check) {
        if checked.are_foreign {
            self.marks.clear();
        }
    }
}

/// A comparison under way; by default with no marks.
#[derive(Default)]
pub(crate) struct Check {
    newest: Option<Mark>,
    /// Those that the log has not reached yet, newest first.
    marks: Vec<Mark>,
    are_foreign: bool,
}

impl Check {
    /// The reader stands at the end of a record.
    pub(crate) fn pass(&mut self, records: &Records) {
        let (at, crc) = (records.end(), records.crc());
        while let Some(oldest) = self.marks.pop_if(|oldest| oldest.end <= at) {
            // Marks of segments that are not read are before the first record.
            let is_here = oldest.end.sequence == at.sequence;
            self.are_foreign |= is_here && oldest != Mark { end: at, crc };
        }
    }

    /// The newest mark, unless somebody else has written the log since.
    pub(crate) fn newest(&self) -> Option<Mark> {
        self.newest.filter(|_| !self.are_foreign)
    }

    /// The newest mark, if the log ends before it.
    pub(crate) fn missing(&self) -> Option<Mark> {
        self.marks.first().copied().filter(|_| !self.are_foreign)
    }
}

/// The marks in a file; none unless it is whole, or so but for one bit.
pub(crate) fn read(file: &dyn File, path: &Path) -> Result<Vec<Mark>> {
    let mut bytes = [0; BYTES];
    let read = file.read_at(&mut bytes, 0).context("read", path)?;
    let flipped = (0..8 * read).map(|bit| {
        let mut flipped = bytes;
        flipped[bit / 8] ^= 1 << (bit % 8);
        flipped
    });
    let whole = std::iter::once(bytes).chain(flipped).find(is_whole);
    Ok(whole.as_ref().map(parse).unwrap_or_default())
}

fn is_whole(bytes: &[u8; BYTES]) -> bool {
    bytes.starts_with(MAGIC) && bytes[CRC_AT..] == crc32c::crc32c(&bytes[..CRC_AT]).to_le_bytes()
}

fn parse(bytes: &[u8; BYTES]) -> Vec<Mark> {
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
    let places = (MAGIC.len()..CRC_AT).step_by(MARK_BYTES);
    let marks = places.map(|at| Mark {
        end: Position { sequence: word(at), offset: word(at + 8) },
        crc: half(at + 16),
    });
    // No record ends at the beginning of a segment.
    marks.take_while(|mark| mark.end.offset > 0).collect()
}

pub(crate) fn encode(marks: &[Mark]) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    bytes[..MAGIC.len()].copy_from_slice(MAGIC);
    for (place, mark) in bytes[MAGIC.len()..CRC_AT].chunks_exact_mut(MARK_BYTES).zip(marks) {
        place[..8].copy_from_slice(&mark.end.sequence.to_le_bytes());
        place[8..16].copy_from_slice(&mark.end.offset.to_le_bytes());
        place[16..].copy_from_slice(&mark.crc.to_le_bytes());
    }
    let crc = crc32c::crc32c(&bytes[..CRC_AT]);
    bytes[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
    bytes
}
