//! Replays the records after a snapshot into entries and a hard state (docs/dev/formats/wal.md).
//!
//! This module never writes. Invariants: all metadata records are equal; entries have no gaps; an
//! entry record replaces earlier records at or after its index; the last hard state wins.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use env::{Disk, OpenMode, PathContext as _};
use proto::raftpb::{Entry, HardState};
use proto::walpb;
use types::{Index, Term};

use crate::durable_offsets::OffsetCheck;
use crate::entries::{Entries, EntryId, Kept};
use crate::error::{Error, Result};
use crate::kind::Kind;
use crate::name::{self, SegmentName};
use crate::positions::{Positions, SeekPoint};
use crate::record::{Position, Record, Records, Source, TailState};
use crate::snapshots;

/// The contents of a WAL after a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Contents {
    /// The metadata passed to [`Wal::create`](crate::Wal::create).
    pub metadata: Bytes,
    /// The last hard state; empty if there is none.
    pub hard_state: HardState,
    /// The term of the first vote in the segments that were read.
    pub first_vote: Option<Term>,
    /// The position just before the first of `entries`: the snapshot, or the last entry evicted by
    /// the memory limit.
    pub before: EntryId,
    /// Consecutive entries up to the end of the WAL. Entries above `hard_state.commit` may be
    /// replaced later, but must be kept.
    pub entries: Vec<Entry>,
    /// The first entry of each term from the snapshot onward, including evicted entries.
    pub terms: Vec<EntryId>,
}

impl Contents {
    /// Whether `id` is an entry of the log or the position of the starting snapshot. Records of
    /// later snapshots do not count.
    #[must_use]
    pub fn has(&self, id: EntryId) -> bool {
        let last = self.entries.last().map_or(self.before.index, |entry| Index(entry.index));
        id.is_among(&self.terms, last)
    }

    /// Drops the entries after `last`, which must not precede the snapshot.
    pub fn truncate(&mut self, last: Index) {
        let kept = self.entries.partition_point(|entry| entry.index <= last.get());
        self.entries.truncate(kept);

        // The first element is the snapshot, which always stays.
        let runs = self.terms.partition_point(|run| run.index <= last);
        self.terms.truncate(runs.max(1));
        if self.before.index > last
            && let Some(run) = self.terms.last()
        {
            self.before = EntryId { index: last, term: run.term };
        }
    }
}

/// The state of a scan in progress.
pub(crate) struct Scan {
    at: EntryId,
    metadata: Option<Bytes>,
    hard_state: HardState,
    first_vote: Option<Term>,
    snapshot_found: bool,
    /// The segment and offset of a record with the starting snapshot's index but a different term.
    mismatch: Option<(PathBuf, u64)>,
    /// The later snapshots that the WAL continued from, each with the segment and offset of its
    /// record.
    later_snapshots: Vec<(EntryId, PathBuf, u64)>,
    entries: Entries,
    pub(crate) positions: Positions,
    /// The index of the last entry record, or of a later snapshot record if that is higher.
    pub(crate) last_index: Index,
    /// The segment and offset at which the records end.
    end: (PathBuf, u64),
}

impl Scan {
    /// Creates a scan that starts at the snapshot `at`.
    pub(crate) fn new(at: &walpb::Snapshot, entries_bytes_max: u64) -> Self {
        let at = EntryId { index: Index(at.index), term: Term(at.term) };
        Self {
            at,
            metadata: None,
            hard_state: HardState::default(),
            first_vote: None,
            snapshot_found: false,
            mismatch: None,
            later_snapshots: Vec::new(),
            entries: Entries::new(at, entries_bytes_max),
            positions: Positions::default(),
            last_index: Index(0),
            end: (PathBuf::new(), 0),
        }
    }

    /// Reads to the end of the WAL, which must not precede the newest durable offset.
    pub(crate) fn run(
        &mut self,
        records: &mut Records,
        durable_offsets: &mut OffsetCheck,
    ) -> Result<()> {
        let outcome = self.read(records, durable_offsets);
        self.end = (records.path().to_path_buf(), records.offset());
        match (outcome, durable_offsets.missing()) {
            (Ok(()) | Err(Error::Torn { .. }), Some(durable)) => {
                let Position { sequence, offset } = durable.end;
                let expected = format!("records up to byte {offset} of segment {sequence}");
                Err(Error::corrupted(
                    records.path(),
                    records.offset(),
                    expected,
                    "the end of the WAL",
                ))
            }
            (outcome, _) => outcome,
        }
    }

    fn read(&mut self, records: &mut Records, durable_offsets: &mut OffsetCheck) -> Result<()> {
        while let Some(record) = records.next_ref()? {
            match record.normal_entry_index().map(Index) {
                // The entries that the snapshot covers are not kept.
                Some(index) if index <= self.at.index => self.reach(index),
                _ => {
                    let record = record.into_owned();
                    self.step(records, record)?;
                }
            }
            durable_offsets.pass(records);
        }
        Ok(())
    }

    /// Fails if the WAL ends before `needed` or its own commit index, or if its entries up to there
    /// are not the committed ones.
    pub(crate) fn check_reaches(&self, needed: Index) -> Result<()> {
        let needed = needed.max(Index(self.hard_state.commit));
        if self.last_index < needed {
            let (file, offset) = self.end.clone();
            return Err(Error::Short { file, offset, last: self.last_index, needed });
        }

        // The record of a received snapshot advances `last_index` without any entries. The entries
        // before it count only if they lead to the snapshot's index and term.
        for (snapshot, file, offset) in &self.later_snapshots {
            let index = snapshot.index;
            if index <= needed && !self.entries.has(*snapshot) {
                return Err(Error::Bypassed { file: file.clone(), offset: *offset, index });
            }
        }
        Ok(())
    }

    /// The last hard state read.
    pub(crate) const fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Looks for the starting snapshot's record in the segments before those that were scanned. It
    /// can be there if the member received the entries instead of the snapshot and they filled a
    /// segment.
    pub(crate) fn find_earlier_snapshot(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        at: &walpb::Snapshot,
    ) -> Result<Option<walpb::Snapshot>> {
        if self.snapshot_found {
            return Ok(None);
        }
        let record = snapshots::find(disk, dir, at)?;
        self.snapshot_found = record.is_some();
        Ok(record)
    }

    /// Returns the contents, the positions of the entries and the last index. Fails unless the
    /// starting snapshot's record was found.
    pub(crate) fn finish(self) -> Result<(Contents, Positions, Index)> {
        let (file, offset) = self.end;
        if !self.snapshot_found {
            return Err(match self.mismatch {
                Some((file, offset)) => Error::SnapshotMismatch { file, offset },
                None => Error::SnapshotNotFound { file, offset, index: self.at.index },
            });
        }
        let metadata = self
            .metadata
            .ok_or_else(|| Error::corrupted(&file, offset, "a metadata record", "none"))?;

        let Kept { before, entries, terms } = self.entries.finish();
        let Self { hard_state, first_vote, .. } = self;
        let contents = Contents { metadata, hard_state, first_vote, before, entries, terms };
        Ok((contents, self.positions, self.last_index))
    }

    fn step(&mut self, records: &Records, record: Record) -> Result<()> {
        match record.kind {
            Kind::Crc => {}
            Kind::Metadata => self.on_metadata(records, record)?,
            Kind::Entry => self.on_entry(records, &record)?,
            Kind::State => self.on_state(records, record)?,
            Kind::Snapshot => self.on_snapshot(records, record)?,
        }
        Ok(())
    }

    fn on_metadata(&mut self, records: &Records, record: Record) -> Result<()> {
        match &self.metadata {
            Some(metadata) if *metadata != record.data => {
                Err(records
                    .corrupted_record("the metadata of the segments before", "other metadata"))
            }
            _ => {
                self.metadata = Some(record.data);
                Ok(())
            }
        }
    }

    fn on_state(&mut self, records: &Records, record: Record) -> Result<()> {
        let state = HardState::decode(record.data)
            .map_err(|error| decode_error(records, "state", &error))?;
        // A member that went back to an earlier term could vote twice in the later one.
        if state.term < self.hard_state.term {
            let expected = format!("a state of term {} or later", self.hard_state.term);
            let found = format!("term {}", state.term);
            return Err(records.corrupted_record(&expected, &found));
        }

        self.hard_state = state;
        if self.first_vote.is_none() && state.vote != 0 {
            self.first_vote = Some(Term(state.term));
        }
        Ok(())
    }

    fn on_entry(&mut self, records: &Records, record: &Record) -> Result<()> {
        let entry = Entry::decode(record.data.clone())
            .map_err(|error| decode_error(records, "entry", &error))?;
        let index = Index(entry.index);
        self.entries.push(entry).map_err(|expected| Error::Gap {
            file: records.path().to_path_buf(),
            offset: record.position.offset,
            expected,
            found: index,
        })?;
        self.reach(index);

        if index > self.at.index {
            let position = record.position;
            let crc_before = record.crc_before;
            self.positions.push(SeekPoint { index, position, crc_before });
        }
        Ok(())
    }

    /// Makes the entry at `index` the last one.
    fn reach(&mut self, index: Index) {
        if index <= self.last_index {
            // Entries that an installed snapshot covers are committed and never rewritten, so
            // snapshots at or after this index were not installed.
            self.later_snapshots.retain(|(id, ..)| id.index < index);
        }
        self.last_index = index;
    }

    fn on_snapshot(&mut self, records: &Records, record: Record) -> Result<()> {
        let snapshot = walpb::Snapshot::decode(record.data)
            .map_err(|error| decode_error(records, "snapshot", &error))?;
        let id = EntryId { index: Index(snapshot.index), term: Term(snapshot.term) };
        let file = records.path().to_path_buf();
        let offset = record.position.offset;

        if id == self.at {
            self.snapshot_found = true;
        } else if id.index == self.at.index {
            // The record may belong to an abandoned history, and the matching one may still exist.
            self.mismatch = Some((file, offset));
        } else if id.index > self.at.index {
            self.later_snapshots.push((id, file, offset));
        }
        self.last_index = self.last_index.max(id.index);
        Ok(())
    }
}

/// The error for a record whose CRC matches but whose data does not decode as its type.
pub(crate) fn decode_error(records: &Records, what: &str, error: &proto::DecodeError) -> Error {
    records.corrupted_record(what, &error.to_string())
}

/// Opens segments for reading, without locking them.
pub(crate) fn open_sources(
    disk: &dyn Disk,
    dir: &Path,
    names: &[SegmentName],
) -> Result<Vec<Source>> {
    names
        .iter()
        .map(|name| {
            let path: PathBuf = dir.join(name.to_string());
            let file = disk.open(&path, OpenMode::Read).context("open", &path)?;
            let len = file.len().context("read the size of", &path)?;
            Ok(Source { path, sequence: name.sequence, file, len })
        })
        .collect()
}

/// Reads a WAL without locking or modifying it. Reading stops at a torn tail.
///
/// # Errors
/// As [`Wal::open`](crate::Wal::open), except [`Error::Torn`] and [`Error::Locked`].
pub fn read_only(disk: &dyn Disk, dir: &Path, at: &walpb::Snapshot) -> Result<Contents> {
    let scan = scan_read_only(disk, dir, at, u64::MAX)?;
    let (contents, ..) = scan.finish()?;
    Ok(contents)
}

/// Verifies a WAL's framing, CRC chain, metadata and entry order, and that it has a record of the
/// snapshot. Returns the last hard state. Reading stops at a torn tail.
///
/// # Errors
/// As [`read_only`].
pub fn verify(disk: &dyn Disk, dir: &Path, at: &walpb::Snapshot) -> Result<HardState> {
    let scan = scan_read_only(disk, dir, at, 0)?;
    let hard_state = scan.hard_state();
    scan.finish()?;
    Ok(hard_state)
}

/// Fails unless the WAL is intact up to the entry `needed`.
pub(crate) fn check_reaches(
    disk: &dyn Disk,
    dir: &Path,
    at: &walpb::Snapshot,
    needed: Index,
) -> Result<()> {
    scan_read_only(disk, dir, at, 0)?.check_reaches(needed)
}

fn scan_read_only(
    disk: &dyn Disk,
    dir: &Path,
    at: &walpb::Snapshot,
    entries_bytes_max: u64,
) -> Result<Scan> {
    let names = name::select(disk, dir, Index(at.index))?;
    let mut records = Records::new(open_sources(disk, dir, &names)?, TailState::MayBeTorn);
    let mut scan = Scan::new(at, entries_bytes_max);
    match scan.run(&mut records, &mut OffsetCheck::default()) {
        Ok(()) | Err(Error::Torn { .. }) => {}
        Err(error) => return Err(error),
    }
    scan.find_earlier_snapshot(disk, dir, at)?;
    Ok(scan)
}

/// Returns the WAL's metadata from any segment with a readable header, even if there is corruption
/// elsewhere. The newest segment is tried first.
///
/// # Errors
/// [`Error::Io`].
pub fn find_metadata(disk: &dyn Disk, dir: &Path) -> Result<Option<Bytes>> {
    for name in name::list(disk, dir)?.iter().rev() {
        let source = open_sources(disk, dir, std::slice::from_ref(name))?;
        let mut records = Records::new(source, TailState::MayBeTorn);
        while let Ok(Some(record)) = records.next() {
            match record.kind {
                Kind::Crc => {}
                Kind::Metadata => return Ok(Some(record.data)),
                _ => break,
            }
        }
    }
    Ok(None)
}

/// The records of the segments that an open at `index` reads, or of all if the WAL starts later.
///
/// # Errors
/// As [`records`].
pub fn records_from(disk: &dyn Disk, dir: &Path, index: Index) -> Result<Records> {
    match name::select(disk, dir, index) {
        Err(Error::NotFound { .. }) => records(disk, dir),
        names => Ok(Records::new(open_sources(disk, dir, &names?)?, TailState::MayBeTorn)),
    }
}

/// All records of all segments, for tools.
///
/// # Errors
/// [`Error::NotFound`] without segments, [`Error::Corrupted`] if one is missing in between,
/// [`Error::Io`].
pub fn records(disk: &dyn Disk, dir: &Path) -> Result<Records> {
    let names = name::list(disk, dir)?;
    if names.is_empty() {
        return Err(Error::not_found(dir, Index(0)));
    }
    name::check_sequence(dir, &names)?;
    Ok(Records::new(open_sources(disk, dir, &names)?, TailState::MayBeTorn))
}
