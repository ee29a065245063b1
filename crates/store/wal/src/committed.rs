//! Reads committed entries from the files of a WAL that another thread is writing.
//!
//! Unlike [`Wal::read`](crate::Wal::read), the reader takes no lock and needs nothing from the
//! writer, so it never delays an append or a purge, and it reaches every segment that still exists.
//!
//! Invariant: an entry is returned only when no later record can overwrite it, which is when a
//! commit index covers it, or an entry of the last requested entry's term follows it.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;

use env::Disk;
use proto::raftpb::{Entry, HardState};
use proto::walpb;
use types::Index;

use crate::entries::EntryId;
use crate::error::{Error, Result};
use crate::kind::Kind;
use crate::name;
use crate::positions::SeekPoint;
use crate::record::{Record, Records, TailState};
use crate::scan::{decode_error, open_sources};

/// The minimum distance between two seek points in a segment.
const SEEK_POINT_BYTES: u64 = 64 << 10;
/// Beyond this many seek points, the oldest is dropped.
const SEEK_POINTS_MAX: usize = 8192;

/// A reader of committed entries. It remembers positions, so that consecutive reads are cheap.
pub struct CommittedReader {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The positions of committed entries, in index order.
    points: VecDeque<SeekPoint>,
}

impl CommittedReader {
    /// A reader of the WAL in `dir`. It opens files only during a read.
    pub fn new(disk: Arc<dyn Disk>, dir: impl Into<PathBuf>) -> Self {
        Self { disk, dir: dir.into(), points: VecDeque::new() }
    }

    /// Passes the entries from `low` through `last` to `visit`, until it breaks. `last` must be
    /// committed and written.
    ///
    /// # Errors
    /// [`Error::Compacted`] if an entry was purged, or skipped by a received snapshot;
    /// [`Error::Corrupted`], [`Error::Io`]. Earlier entries may have been visited.
    pub fn read(
        &mut self,
        low: Index,
        last: EntryId,
        visit: &mut dyn FnMut(Entry) -> ControlFlow<()>,
    ) -> Result<()> {
        if low > last.index {
            return Ok(());
        }

        let missing = || Error::Compacted { first: last.index.next() };
        let mut records = self.seek(low)?.ok_or_else(missing)?;
        let mut window = Window { low: low.0, next: low.0, last, pending: VecDeque::new() };
        loop {
            let record = records.next()?.ok_or_else(missing)?;
            let committed = window.add(record, &records)?.ok_or_else(missing)?;

            while let Some((entry, point)) =
                window.pending.pop_front_if(|(entry, _)| entry.index <= committed)
            {
                // With another term at that index, the WAL holds a different history.
                let is_last = entry.index == last.index.0;
                if is_last && entry.term != last.term.0 {
                    return Err(missing());
                }
                window.next += 1;
                self.remember(point);
                let flow = visit(entry);
                if flow.is_break() || is_last {
                    return Ok(());
                }
            }
        }
    }

    /// Starts at or before the entry `low`; `None` if its segment is purged.
    fn seek(&self, low: Index) -> Result<Option<Records>> {
        let mut names = name::list(&*self.disk, &self.dir)?;
        let Some(start) = names.iter().rposition(|name| name.first <= low) else { return Ok(None) };

        // A seek point saves reading the segment from its start.
        let first_sequence = names[start].sequence;
        let (sequence, offset, crc) = match self.points.iter().rfind(|point| point.index <= low) {
            Some(point) if point.position.sequence >= first_sequence => {
                (point.position.sequence, point.position.offset, point.crc_before)
            }
            _ => (first_sequence, 0, 0),
        };

        names.retain(|name| name.sequence >= sequence);
        name::check_sequence(&self.dir, &names)?;
        let sources = open_sources(&*self.disk, &self.dir, &names)?;
        Ok(Some(Records::resume(sources, TailState::Complete, offset, crc)))
    }

    /// Keeps `point` for later seeks, unless it is close to the last one or precedes it.
    fn remember(&mut self, point: SeekPoint) {
        let is_far = |last: &SeekPoint| {
            let from = last.position;
            let to = point.position;
            (to.sequence, to.offset) >= (from.sequence, from.offset + SEEK_POINT_BYTES)
        };
        if self.points.back().is_none_or(is_far) {
            if self.points.len() == SEEK_POINTS_MAX {
                self.points.pop_front();
            }
            self.points.push_back(point);
        }
    }
}

/// The entries of one read that are not known to be committed yet.
struct Window {
    /// The first index that the caller requested.
    low: u64,
    /// The next index to return, which is the first of `pending`.
    next: u64,
    last: EntryId,
    pending: VecDeque<(Entry, SeekPoint)>,
}

impl Window {
    /// Returns the index up to which the record shows `pending` to be committed, or 0 if it shows
    /// nothing; `None` if the WAL does not hold the entries in sequence.
    fn add(&mut self, record: Record, records: &Records) -> Result<Option<u64>> {
        let Record { kind, position, crc_before, data, .. } = record;
        match kind {
            Kind::Entry => {
                let entry =
                    Entry::decode(data).map_err(|error| decode_error(records, "entry", &error))?;
                let Some(kept) = entry.index.checked_sub(self.next) else {
                    // An earlier entry replaces all pending ones. It cannot follow an entry that
                    // was returned, because that one was committed.
                    self.pending.clear();
                    let has_returned_any = self.next != self.low;
                    return Ok(if has_returned_any { None } else { Some(0) });
                };
                if kept > self.pending.len() as u64 {
                    return Ok(None);
                }
                self.pending.truncate(kept as usize);

                // An entry with the term of `last` came from the same leader, so it and its
                // predecessors are in the log that contains `last`.
                let committed = if entry.term == self.last.term.0 { entry.index } else { 0 };
                let point = SeekPoint { index: Index(entry.index), position, crc_before };
                self.pending.push_back((entry, point));
                Ok(Some(committed))
            }
            Kind::State => {
                let state = HardState::decode(data)
                    .map_err(|error| decode_error(records, "hard state", &error))?;
                Ok(Some(state.commit))
            }
            Kind::Snapshot => {
                let walpb::Snapshot { index, term, .. } = walpb::Snapshot::decode(data)
                    .map_err(|error| decode_error(records, "snapshot", &error))?;
                // A received snapshot commits its index without the entries that lead to it.
                let is_end = |(entry, _): &(Entry, _)| (entry.index, entry.term) == (index, term);
                if index >= self.next && !self.pending.iter().any(is_end) {
                    self.pending.clear();
                }
                Ok(Some(0))
            }
            _ => Ok(Some(0)),
        }
    }
}
