//! Reads an index file at a start: first the journal, which decides whether the file is valid, and
//! then the keys.
//!
//! Invariant: no content of the file causes a panic, or an allocation out of proportion to the
//! file's size.

use std::io::ErrorKind;
use std::sync::Arc;

use bolt::PageUsage;
use bytes::Bytes;
use env::{File, OpenMode};
use proto::varint;
use types::{RecordKey, Revision};

use super::frames::{HEADER_BYTES, Kind, Tail, frame_len};
use super::journal::{Appender, Journal, journal_bytes_max};
use super::{Error, IndexFile, Result, Summarize};
use crate::Committed;

/// An index file whose journal leads to the database's state.
pub struct Saved {
    location: IndexFile,
    file: Arc<dyn File>,
    state: Committed,
    newest: Option<RecordKey>,
    journal_start: Tail,
    journal: Replay,
}

/// The journal's changes up to the database's state.
struct Replay {
    /// Each payload with its offset.
    records: Vec<(u64, Bytes)>,
    removed: Vec<Revision>,
    usage: PageUsage,
    /// The offset after the first record of pages, at which the file was attached.
    attached: u64,
    tail: Tail,
}

/// What the committer takes over from a loaded index file.
pub(crate) struct Resumed {
    pub(crate) usage: PageUsage,
    pub(crate) journal: Journal,
}

impl IndexFile {
    /// Opens the file for the state of a database that was just opened.
    ///
    /// # Errors
    /// [`Error::Missing`], [`Error::Corrupt`], [`Error::Stale`], or if a file cannot be read.
    pub fn open(&self, state: &Committed) -> Result<Saved> {
        let file = match self.disk.open(&self.path, OpenMode::Write) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(Error::Missing),
            opened => opened?,
        };

        let len = file.len()?;
        let mut header = [0; HEADER_BYTES];
        file.read_at(&mut header, 0)?;
        let start = Tail::of_header(&header).ok_or(Error::Corrupt(0))?;

        let journal_bytes = len.checked_sub(start.offset).ok_or(Error::Corrupt(0))?;
        let mut bytes = vec![0; journal_bytes.min(journal_bytes_max(start.offset)) as usize];
        file.read_exact_at(&mut bytes, start.offset)?;
        let journal = Replay::of(&bytes.into(), start, state.pages())?;

        let location = self.clone();
        let newest = state.last_record()?;
        Ok(Saved { location, file, state: state.clone(), newest, journal_start: start, journal })
    }
}

impl Replay {
    /// Replays up to the state of `view`. Later frames are those of an interrupted commit.
    fn of(bytes: &Bytes, tail: Tail, view: &bolt::View) -> Result<Self> {
        let records = Vec::new();
        let removed = Vec::new();
        let usage = PageUsage::new(view);
        let mut replay = Self { records, removed, usage, attached: u64::MAX, tail };

        let mut rest = &bytes[..];
        while !replay.usage.has_reached(view) {
            let offset = replay.tail.offset;
            match replay.tail.take(&mut rest).ok_or(Error::Stale)? {
                (Kind::Keys, _) => return Err(Error::Corrupt(offset)),
                (Kind::Records, payload) => replay.records.push((offset, bytes.slice_ref(payload))),
                (Kind::Removed, payload) => replay.remove(payload).ok_or(Error::Corrupt(offset))?,
                (Kind::Pages, payload) => {
                    if !replay.usage.apply(payload) {
                        return Err(Error::Stale);
                    }
                    replay.attached = replay.attached.min(replay.tail.offset);
                }
            }
        }
        replay.removed.sort();

        // Two databases can have equal meta pages, so compare the pages' checksums too.
        if replay.usage.matches(view) { Ok(replay) } else { Err(Error::Stale) }
    }

    /// Adds the revisions of a frame of removed records. `None` if it is malformed.
    fn remove(&mut self, mut payload: &[u8]) -> Option<()> {
        let mut main = 0_i64;
        while !payload.is_empty() {
            let distance = varint::take(&mut payload).ok()? as i64;
            let sub = varint::take(&mut payload).ok()? as i64;
            main = main.wrapping_add(distance);
            self.removed.push(Revision::new(main, sub));
        }
        Some(())
    }
}

impl Saved {
    /// The database's newest record.
    #[must_use]
    pub const fn newest(&self) -> Option<RecordKey> {
        self.newest
    }

    /// The revisions of the records that were removed after the keys were written, ascending.
    #[must_use]
    pub fn removed(&self) -> &[Revision] {
        &self.journal.removed
    }

    /// Calls `visit` with each part of the key index, in order. `visit` returns `None` for a
    /// malformed part.
    ///
    /// # Errors
    /// [`Error::Corrupt`], [`Error::Io`].
    pub fn read_keys(&self, mut visit: impl FnMut(&[u8]) -> Option<()>) -> Result<()> {
        let mut tail = Tail::FIRST;
        let mut frame = Vec::new();
        while tail != self.journal_start {
            let offset = tail.offset;
            let mut start = [0; 4];
            self.file.read_exact_at(&mut start, offset)?;
            // The length is not verified yet, and must not cause a large allocation.
            if offset + frame_len(start) as u64 > self.journal_start.offset {
                return Err(Error::Corrupt(offset));
            }

            frame.resize(frame_len(start), 0);
            self.file.read_exact_at(&mut frame, offset)?;
            let Some((Kind::Keys, keys)) = tail.take(&mut &frame[..]) else {
                return Err(Error::Corrupt(offset));
            };
            visit(keys).ok_or(Error::Corrupt(offset))?;
        }
        Ok(())
    }

    /// Like [`read_keys`](Self::read_keys), for the summaries of the records that were appended
    /// after the keys were written.
    ///
    /// # Errors
    /// [`Error::Corrupt`].
    pub fn read_records(&self, mut visit: impl FnMut(&[u8]) -> Option<()>) -> Result<()> {
        for (offset, payload) in &self.journal.records {
            visit(payload).ok_or(Error::Corrupt(*offset))?;
        }
        Ok(())
    }

    /// Passes the free pages to the committer, which also continues the journal. Call it once the
    /// whole file has been read.
    pub fn resume(self, summarize: Summarize) {
        let Self { location, file, state, newest, journal_start, journal } = self;
        let appender = Appender { location, file, tail: journal.tail, newest, summarize };
        let Replay { usage, attached, .. } = journal;
        let journal = Journal::new(appender, journal_start, attached);
        state.handover().resumed = Some(Resumed { usage, journal });
    }
}
