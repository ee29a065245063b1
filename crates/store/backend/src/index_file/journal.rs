//! Appends each commit to the index file, on the commit thread.
//!
//! The changes are taken from the writer's pending edits, whichever job made them. A commit that is
//! not journaled leaves the file stale, never wrong.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use bolt::{Prepared, Writer};
use env::File;
use proto::varint;
use types::{RecordKey, locked};

use super::frames::{Kind, Tail};
use super::{Error, IndexFile, Result, Summarize};
use crate::Bucket;

/// The journal is given up at this multiple of the key index's size, plus `SLACK_BYTES`. It gets
/// there only if no new file can be written.
const GROWTH_MAX: u64 = 4;
const SLACK_BYTES: u64 = 64 << 20;

/// The longest journal after a key index of `bytes` bytes.
pub(super) const fn journal_bytes_max(bytes: u64) -> u64 {
    bytes.saturating_mul(GROWTH_MAX).saturating_add(SLACK_BYTES)
}

/// The size of an index file that is kept up to date.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IndexFileSize {
    /// The bytes that the file had when it was attached.
    pub saved: u64,
    /// The bytes that commits have appended since.
    pub appended: u64,
}

/// The sizes of a journal's file, in bytes.
#[derive(Debug)]
struct Lengths {
    saved: u64,
    current: AtomicU64,
}

/// The journal's size and last error, for other threads.
#[derive(Default, Debug)]
pub(crate) struct JournalStatus {
    /// Dangles once the journal is dropped.
    lengths: Mutex<Weak<Lengths>>,
    error: Mutex<Option<Error>>,
}

impl JournalStatus {
    pub(crate) fn size(&self) -> Option<IndexFileSize> {
        let lengths = locked(&self.lengths).upgrade()?;
        let appended = lengths.current.load(Ordering::Relaxed) - lengths.saved;
        Some(IndexFileSize { saved: lengths.saved, appended })
    }
}

impl IndexFile {
    /// Takes the error for which the journal was given up, if there was one.
    #[must_use]
    pub fn take_error(&self) -> Option<Error> {
        locked(&self.sizes.journal().error).take()
    }
}

/// An open index file, and the position up to which it describes the records.
pub(super) struct Appender {
    pub(super) location: IndexFile,
    pub(super) file: Arc<dyn File>,
    pub(super) tail: Tail,
    /// The file describes every record up to this one.
    pub(super) newest: Option<RecordKey>,
    pub(super) summarize: Summarize,
}

impl Appender {
    /// Adds a record's summary to `out`, unless the file already has the record.
    pub(super) fn summarize(
        &mut self,
        key: RecordKey,
        value: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<()> {
        // Repacking puts existing records again.
        if Some(key) <= self.newest {
            return Ok(());
        }
        self.newest = Some(key);
        let is_well_formed = (self.summarize)(key, value, out);
        if is_well_formed { Ok(()) } else { Err(Error::Unsupported) }
    }

    /// Writes frames with one call.
    pub(super) fn append(&mut self, frames: &[(Kind, &[u8])]) -> Result<()> {
        let offset = self.tail.offset;
        let mut bytes = Vec::new();
        for (kind, payload) in frames {
            self.tail.put(&mut bytes, *kind, payload);
        }
        Ok(self.file.write_at(&bytes, offset)?)
    }
}

/// The index file that commits are appended to.
pub(crate) struct Journal {
    appender: Appender,
    /// The offset that the file may not pass.
    end_max: u64,
    lengths: Arc<Lengths>,
}

impl Journal {
    /// Continues a file whose journal begins at `start`, and which had `saved` bytes when attached.
    pub(super) fn new(appender: Appender, start: Tail, saved: u64) -> Self {
        let lengths = Arc::new(Lengths { saved, current: appender.tail.offset.into() });
        *locked(&appender.location.sizes.journal().lengths) = Arc::downgrade(&lengths);
        Self { appender, end_max: start.offset + journal_bytes_max(start.offset), lengths }
    }

    /// Durably appends a prepared commit. After an error, removes the file and returns `None`.
    pub(crate) fn record(mut self, writer: &Writer, prepared: &Prepared) -> Option<Self> {
        let Err(error) = self.try_record(writer, prepared) else { return Some(self) };
        *locked(&self.appender.location.sizes.journal().error) = Some(error);
        self.remove();
        None
    }

    pub(crate) fn remove(self) {
        self.appender.location.remove();
    }

    fn try_record(&mut self, writer: &Writer, prepared: &Prepared) -> Result<()> {
        if prepared.txid().is_none() {
            return Ok(());
        }

        let pages = prepared.page_changes(writer).ok_or(Error::Unsupported)?;
        let mut records = Vec::new();
        let mut removed = Vec::new();
        let mut previous = 0;
        for (key, value) in writer.edits(Bucket::Key.as_bytes()) {
            let key = RecordKey::parse(key).ok_or(Error::Unsupported)?;
            if let Some(value) = value {
                self.appender.summarize(key, value, &mut records)?;
            } else {
                // A main revision is stored as its distance from the previous one.
                varint::put(&mut removed, key.revision.main.wrapping_sub(previous) as u64);
                varint::put(&mut removed, key.revision.sub as u64);
                previous = key.revision.main;
            }
        }

        // The pages come last, because a replay stops at that frame.
        let frames =
            [(Kind::Records, &records[..]), (Kind::Removed, &removed), (Kind::Pages, &pages)];
        self.appender.append(&frames)?;
        if self.appender.tail.offset > self.end_max {
            return Err(Error::JournalFull);
        }
        self.appender.file.sync_data()?;
        self.lengths.current.store(self.appender.tail.offset, Ordering::Relaxed);
        Ok(())
    }
}
