//! Mending a record that is damaged, when somebody else has the entry that it held.
//!
//! The running CRC proves that it is the same: with the right entry in its place the record that
//! follows, or the mark of the log's end, fits again. Whatever does not fit is not written.

use std::path::{Path, PathBuf};

use env::{Disk, OpenMode};
use proto::raftpb::Entry;
use proto::walpb;
use types::Index;

use crate::batch::Batch;
use crate::error::{Context, Error, Result};
use crate::kind::Kind;
use crate::marks::{Mark, Marks};
use crate::name;
use crate::record::{End, Position, Records, Source};
use crate::scan::open_sources;

/// The first place at which a log cannot be read.
pub struct Damaged {
    /// The damaged segment and those behind it.
    sources: Vec<Source>,
    offset: u64,
    crc: u32,
    /// The end of the log, if that is known.
    end: Option<Mark>,
    /// The entry that stood there, unless it was one of a later leader, or no entry.
    index: Index,
}

/// Looks for damage to a log; a torn end is none.
///
/// # Errors
/// [`Error::NotFound`] without segments, [`Error::Corrupted`] if one is missing, [`Error::Io`].
pub fn find_damaged(disk: &dyn Disk, dir: &Path) -> Result<Option<Damaged>> {
    let names = name::list(disk, dir)?;
    name::check_sequence(dir, &names)?;
    let sources = open_sources(disk, dir, &names)?;
    let marks = Marks::open(disk, dir)?;
    let (mut records, mut check) = (Records::new(sources.clone(), End::MayBeTorn), marks.check());
    let (mut last, mut behind) = (Index(0), Position::default());
    let is_damaged = loop {
        match records.next() {
            Ok(Some(record)) => {
                behind = records.end();
                last = match record.kind {
                    Kind::Entry => {
                        Entry::decode(record.data).map_or(last, |entry| Index(entry.index))
                    }
                    Kind::Snapshot => walpb::Snapshot::decode(record.data)
                        .map_or(last, |snapshot| last.max(Index(snapshot.index))),
                    _ => last,
                };
                check.pass(&records);
            }
            Ok(None) | Err(Error::Torn { .. }) => break check.missing().is_some(),
            Err(Error::Corrupted { .. }) => break true,
            Err(error) => return Err(error),
        }
    };
    let Position { sequence, offset } = beginning(&sources, behind, records.end());
    let sources = sources.into_iter().filter(|source| source.sequence >= sequence).collect();
    let (crc, end, index) = (records.crc(), check.newest(), last.next());
    Ok(is_damaged.then_some(Damaged { sources, offset, crc, end, index }))
}

/// Where damage begins that was found behind the last good record. Where a length became zero, the segment
/// seems to end there, and it is the next one that does not fit.
fn beginning(sources: &[Source], good: Position, found: Position) -> Position {
    let segment = sources.iter().find(|source| source.sequence == good.sequence);
    let ends_early = segment.is_some_and(|segment| good.offset < segment.len);
    if found.offset == 0 && ends_early { good } else { found }
}

impl Damaged {
    /// The first entry to be tried; those behind it may be damaged as well.
    #[must_use]
    pub const fn index(&self) -> Index {
        self.index
    }

    /// The segment.
    #[must_use]
    pub fn file(&self) -> PathBuf {
        self.sources[0].path.clone()
    }

    /// Where in the segment the damaged record begins.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// Writes entries in the place of what is damaged, durably, if they are what stood there.
    ///
    /// # Errors
    /// [`Error::DiskFull`], [`Error::Io`].
    pub fn mend(&self, disk: &dyn Disk, entries: &[Entry]) -> Result<bool> {
        let mut batch = Batch::new(self.crc);
        entries.iter().for_each(|entry| batch.push_entry(entry));
        let end = self.offset + batch.len();
        if !self.fits(end, batch.crc()) {
            return Ok(false);
        }
        let path = self.file();
        let file = disk.open(&path, OpenMode::Write).context("open", &path)?;
        file.write_vectored_at(&batch.slices(), self.offset).context("write", &path)?;
        file.sync_data().context("sync", &path)?;
        Ok(true)
    }

    /// Whether the log goes on at a byte with a running CRC, or is known to end so.
    fn fits(&self, end: u64, crc: u32) -> bool {
        let Source { sequence, len, .. } = self.sources[0];
        let here = Mark { end: Position { sequence, offset: end }, crc };
        if self.end == Some(here) {
            return true;
        }
        let mut behind = Records::resume(self.sources.clone(), End::Whole, end, crc);
        end <= len && matches!(behind.next(), Ok(Some(_)))
    }
}
