//! Writes a new index file next to the current one, and renames it into place.
//!
//! Invariant: a draft is attached only if no record was removed since the view that it began with,
//! so its keys and the records that it has caught up with are exactly the database's records.

use env::OpenMode;

use super::frames::{Kind, Tail};
use super::journal::{Appender, Journal};
use super::{Error, IndexFile, Result, Summarize};
use crate::committed::Epoch;
use crate::{Committed, Committer, View};

/// The size at which the summaries of a catch-up make a frame.
const FRAME_BYTES: usize = 1 << 20;
/// Sync after this many bytes. One sync of a large file would delay the WAL's.
const SYNC_BYTES: u64 = 4 << 20;

/// An index file that is being written. It pins no pages. The caller removes an abandoned one with
/// [`IndexFile::remove_draft`].
pub struct Draft {
    appender: Appender,
    epoch: Epoch,
    /// The end of the key index, where the journal begins.
    journal_start: Tail,
    /// The offset up to which the file is synced.
    synced: u64,
    /// The disk space to leave, in bytes.
    reserve: u64,
}

impl IndexFile {
    /// Starts a file for the key index of the records in `view`, in place of any earlier draft.
    /// Writes fail rather than leave less than `reserve` bytes of disk space.
    ///
    /// # Errors
    /// If the file cannot be created, or the database cannot be read.
    pub fn draft(&self, view: &View, summarize: Summarize, reserve: u64) -> Result<Draft> {
        let newest = view.last()?;
        self.remove_draft();
        let file = self.disk.open(&self.draft_path(), OpenMode::CreateNew)?;
        let tail = Tail::FIRST;
        let appender = Appender { location: self.clone(), file, tail, newest, summarize };
        Ok(Draft {
            appender,
            epoch: view.committed().epoch(),
            journal_start: tail,
            synced: 0,
            reserve,
        })
    }
}

impl Draft {
    /// Appends a part of the key index. All parts precede the first catch-up.
    ///
    /// # Errors
    /// [`Error::NoSpace`], [`Error::Io`].
    pub fn write_keys(&mut self, keys: &[u8]) -> Result<()> {
        self.write(Kind::Keys, keys)?;
        self.journal_start = self.appender.tail;
        Ok(())
    }

    /// Appends the records that were committed since, and syncs. That shortens the work of
    /// [`Committer::attach_index`]. `state` must include the draft's view.
    ///
    /// # Errors
    /// [`Error::Interrupted`] if records were removed or the database was replaced. Otherwise as
    /// [`write_keys`](Self::write_keys), or if the database cannot be read.
    pub fn catch_up(&mut self, state: &Committed) -> Result<()> {
        self.write_records(state)?;
        self.sync()
    }

    fn write_records(&mut self, state: &Committed) -> Result<()> {
        // The draft's view may have had buffered records that `state` does not have yet.
        if state.epoch() != self.epoch || state.last_record()? < self.appender.newest {
            return Err(Error::Interrupted);
        }

        let mut summaries = Vec::new();
        for record in state.records_after(self.appender.newest)? {
            let (key, value) = record?;
            self.appender.summarize(key, &value, &mut summaries)?;
            if summaries.len() >= FRAME_BYTES {
                self.write(Kind::Records, &std::mem::take(&mut summaries))?;
            }
        }
        self.write(Kind::Records, &summaries)
    }

    fn write(&mut self, kind: Kind, payload: &[u8]) -> Result<()> {
        self.appender.location.check_space(self.reserve.saturating_add(payload.len() as u64))?;
        self.appender.append(&[(kind, payload)])?;
        if self.appender.tail.offset - self.synced >= SYNC_BYTES {
            self.sync()?;
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<()> {
        self.synced = self.appender.tail.offset;
        Ok(self.appender.file.sync_data()?)
    }
}

impl Committer {
    /// Completes a draft, and makes it the index file to which all further commits are appended.
    /// The current state must include the draft's view.
    ///
    /// # Errors
    /// As [`Draft::catch_up`]; [`Error::Unsupported`]. Commits can continue.
    ///
    /// # Panics
    /// If a commit is prepared but not finished.
    pub fn attach_index(&mut self, mut draft: Draft) -> Result<()> {
        draft.write_records(self.state())?;
        self.pass_footprint();
        let pages = self.writer().page_usage().map_err(crate::Error::from)?;
        draft.write(Kind::Pages, &pages.ok_or(Error::Unsupported)?)?;
        draft.appender.file.write_at(&draft.journal_start.header(), 0)?;
        draft.sync()?;

        let Draft { appender, journal_start, synced, .. } = draft;
        let location = &appender.location;
        location.disk.rename(&location.draft_path(), &location.path)?;
        // The rename has replaced the previous journal's file, even if the sync below fails.
        self.journal = None;
        // After a power loss, the previous file would lack the commits that follow.
        if let Some(dir) = location.path.parent() {
            location.disk.sync_dir(dir)?;
        }
        self.journal = Some(Journal::new(appender, journal_start, synced));
        Ok(())
    }

    /// Stops appending to the index file, and removes it.
    pub fn discard_index(&mut self) {
        self.pass_footprint();
        if let Some(journal) = self.journal.take() {
            journal.remove();
        }
    }
}
