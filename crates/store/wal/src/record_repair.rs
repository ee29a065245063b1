//! Repairs a corrupt record in place, using a copy of its entry from another member.
//!
//! The running CRC proves that the copy is identical: with the right entry in place, the next
//! record or the newest durable offset matches again. Entries that do not match are not written.

use std::path::{Path, PathBuf};

use env::{Disk, OpenMode, PathContext as _};
use proto::raftpb::Entry;
use proto::walpb;
use types::Index;

use crate::batch::Batch;
use crate::durable_offsets::{DurableOffset, DurableOffsets};
use crate::error::{Error, Result};
use crate::kind::Kind;
use crate::name;
use crate::record::{Position, Record, Records, Source, TailState};
use crate::scan::open_sources;

/// The first corrupt record of a WAL.
pub struct Damaged {
    /// The corrupt segment and all later ones.
    sources: Vec<Source>,
    offset: u64,
    /// The running CRC before the corrupt record.
    crc: u32,
    /// The newest durable offset, if known.
    end: Option<DurableOffset>,
    /// The index of the lost entry, unless the record was not an entry or was an overwrite by a
    /// later leader.
    index: Index,
}

/// Finds the first corrupt record of a WAL. A torn tail does not count as corruption.
///
/// # Errors
/// [`Error::NotFound`] without segments, [`Error::Corrupted`] if one is missing, [`Error::Io`].
pub fn find_damaged(disk: &dyn Disk, dir: &Path) -> Result<Option<Damaged>> {
    let names = name::list(disk, dir)?;
    name::check_sequence(dir, &names)?;
    let sources = open_sources(disk, dir, &names)?;
    let durable_offsets = DurableOffsets::open(disk, dir)?;

    let mut records = Records::new(sources.clone(), TailState::MayBeTorn);
    let mut check = durable_offsets.check();
    let mut last = Index(0);
    let mut valid_end = Position::default();
    let is_corrupt = loop {
        match records.next() {
            Ok(Some(record)) => {
                valid_end = records.end();
                last = last_index_after(record, last);
                check.pass(&records);
            }
            // An end before a durable offset has lost synced records.
            Ok(None) | Err(Error::Torn { .. }) => break check.missing().is_some(),
            Err(Error::Corrupted { .. }) => break true,
            Err(error) => return Err(error),
        }
    };

    let Position { sequence, offset } = corruption_start(&sources, valid_end, records.end());
    let sources = sources.into_iter().filter(|source| source.sequence >= sequence).collect();
    let crc = records.crc();
    let end = check.newest();
    let index = last.next();
    Ok(is_corrupt.then_some(Damaged { sources, offset, crc, end, index }))
}

/// The last index of the raft log after `record`, given that before it.
fn last_index_after(record: Record, last: Index) -> Index {
    match record.kind {
        Kind::Entry => match Entry::decode(record.data) {
            Ok(entry) => Index(entry.index),
            Err(_) => last,
        },
        Kind::Snapshot => match walpb::Snapshot::decode(record.data) {
            Ok(snapshot) => last.max(Index(snapshot.index)),
            Err(_) => last,
        },
        _ => last,
    }
}

/// Where the corruption starts, given the end of the last valid record and the position of the
/// error. A zeroed length field makes a segment appear to end early, so the error surfaces in the
/// next segment.
fn corruption_start(sources: &[Source], good: Position, found: Position) -> Position {
    let segment = sources.iter().find(|source| source.sequence == good.sequence);
    let ends_early = segment.is_some_and(|segment| good.offset < segment.len);
    if found.offset == 0 && ends_early { good } else { found }
}

impl Damaged {
    /// The index of the first entry to try; later entries may be corrupt too.
    #[must_use]
    pub const fn index(&self) -> Index {
        self.index
    }

    /// The path of the corrupt segment.
    #[must_use]
    pub fn file(&self) -> PathBuf {
        self.sources[0].path.clone()
    }

    /// The offset of the corrupt record in the segment.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// Overwrites the corrupt records with `entries` and syncs, provided that the running CRC shows
    /// them to be the original entries. Returns whether they were written.
    ///
    /// # Errors
    /// [`Error::DiskFull`], [`Error::Io`].
    pub fn repair(&self, disk: &dyn Disk, entries: &[Entry]) -> Result<bool> {
        let mut batch = Batch::new(self.crc);
        for entry in entries {
            batch.push_entry(entry);
        }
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

    /// Whether the WAL continues at offset `end` with the running CRC `crc`, or is known to end
    /// there.
    fn fits(&self, end: u64, crc: u32) -> bool {
        let Source { sequence, len, .. } = self.sources[0];
        let here = DurableOffset { end: Position { sequence, offset: end }, crc };
        if self.end == Some(here) {
            return true;
        }

        let mut following = Records::resume(self.sources.clone(), TailState::Complete, end, crc);
        end <= len && matches!(following.next(), Ok(Some(_)))
    }
}
