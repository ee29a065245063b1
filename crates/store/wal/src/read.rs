//! Reads entries back from the segments while the WAL is open for writing.
//!
//! This allows the in-memory raft log to be bounded: evicted entries are fetched by a job that only
//! accesses the disk.

use env::PathContext as _;
use proto::raftpb::Entry;
use types::Index;

use crate::error::{Error, Result};
use crate::kind::Kind;
use crate::log::Wal;
use crate::positions::Truncations;
use crate::record::{Records, Source, TailState};
use crate::scan::decode_error;

/// A length that means "read this finished segment to the end of the file".
const TO_THE_END: u64 = u64::MAX;

/// A read of a range of entries, to be run on another thread. The job keeps its segments open and
/// locked, so they cannot be purged.
pub struct ReadJob {
    sources: Vec<Source>,
    offset: u64,
    crc: u32,
    truncations: Truncations,
    low: Index,
    high: Index,
    bytes_max: u64,
}

impl Wal {
    /// Returns a job that reads the flushed entries in `low..high`, up to `bytes_max` bytes of
    /// data. The first entry is read regardless of its size.
    ///
    /// # Errors
    /// [`Error::Compacted`] if `low` was released, or is covered by the snapshot at which the WAL
    /// was opened or by a later snapshot that the WAL skipped to.
    pub fn read(&self, low: Index, high: Index, bytes_max: u64) -> Result<ReadJob> {
        let Some((point, truncations)) = self.positions.find(low) else {
            if low > self.last_index {
                return Ok(ReadJob::nothing());
            }
            let after = Index(self.last_index.0.saturating_add(1));
            return Err(Error::Compacted { first: self.positions.first().unwrap_or(after) });
        };

        // The writer goes on appending, so the tail is read only as far as it is written now.
        let tail = self.tail().name;
        let mut sources = Vec::new();
        for segment in &self.segments {
            if segment.name.sequence >= point.position.sequence {
                let len = if segment.name == tail { self.offset } else { TO_THE_END };
                sources.push(segment.source(len));
            }
        }

        let offset = point.position.offset;
        let crc = point.crc_before;
        Ok(ReadJob { sources, offset, crc, truncations, low, high, bytes_max })
    }
}

impl ReadJob {
    fn nothing() -> Self {
        Self {
            sources: Vec::new(),
            offset: 0,
            crc: 0,
            truncations: Truncations::default(),
            low: Index(0),
            high: Index(0),
            bytes_max: 0,
        }
    }

    /// Reads consecutive entries from the start of the range.
    ///
    /// # Errors
    /// [`Error::Corrupted`], [`Error::Io`].
    pub fn run(mut self) -> Result<Vec<Entry>> {
        for source in self.sources.iter_mut().filter(|source| source.len == TO_THE_END) {
            source.len = source.file.len().context("read the size of", &source.path)?;
        }

        let mut records = Records::resume(self.sources, TailState::Complete, self.offset, self.crc);
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut next = self.low.0;
        while next < self.high.0 {
            let record = match records.next()? {
                Some(record) => record,
                None if records.is_at_end() => break,
                None => return Err(records.early_end()),
            };
            if record.kind != Kind::Entry {
                continue;
            }

            let position = record.position;
            let entry = Entry::decode(record.data)
                .map_err(|error| decode_error(&records, "entry", &error))?;
            // Skip the entries before the range, and those that a later leader replaced.
            if entry.index != next || !self.truncations.is_live(Index(entry.index), position) {
                continue;
            }

            bytes += entry.data.len() as u64;
            if bytes > self.bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry);
            next += 1;
        }
        Ok(entries)
    }
}
