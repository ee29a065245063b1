//! Frees disk space without a copy of the file, for a disk that has no room for a defragmentation.
//!
//! Repacking turns partly filled pages into free ones, in ordinary commits. Releasing returns the
//! free pages to the file system. The file keeps its size, so neither helps against the quota.
//!
//! Invariant: no row and no position changes.

use types::Revision;

use crate::committer::{Committer, Done, stored_key};
use crate::schema::Bucket;
use crate::{Error, Result};

/// The bytes of records that one step of repacking visits.
const STEP_BYTES: usize = 2 << 20;
/// The bytes that a record takes in a page in addition to its value.
const RECORD_OVERHEAD: usize = 34;
/// Below this much disk space, a compaction step first releases the free pages.
const COMPACTION_BYTES: u64 = 16 << 20;
/// After ordinary commits, readers hold fewer bytes of pages than this.
pub const HELD_BYTES_MIN: u64 = 1 << 20;

impl Committer {
    /// Returns the disk space of the free pages to the file system, and returns their bytes.
    ///
    /// # Errors
    /// [`Error::Defrag`], typically if the file system cannot punch holes.
    ///
    /// # Panics
    /// If a commit is prepared but not finished.
    pub fn release_free_pages(&mut self) -> Result<u64> {
        self.check_running()?;
        self.pass_footprint();
        self.writer().release_free_pages().map_err(|error| Error::Defrag(error.to_string()))
    }

    /// Packs the records from `from` on into full pages, in one transaction of bounded size. Also
    /// returns the start of the next step, or `None` after the last.
    ///
    /// # Errors
    /// [`Error::Defrag`] if the step might leave less than `reserve` bytes of disk space. Any other
    /// error is fatal.
    ///
    /// # Panics
    /// If a commit is prepared but not finished.
    pub fn repack(&mut self, from: Revision, reserve: u64) -> Result<(Done, Option<Revision>)> {
        if !self.make_room(reserve + 2 * STEP_BYTES as u64) {
            return Err(Error::Defrag("no space left on device to repack pages".to_owned()));
        }

        // Putting a record again marks its leaf as edited, and so as one to repack.
        let state = self.state().clone();
        let bucket = Bucket::Key.as_bytes();
        let mut bytes = 0;
        let mut next = None;
        for record in state.records_from(from)? {
            let (key, value) = record?;
            if bytes >= STEP_BYTES {
                next = Some(key.revision);
                break;
            }
            bytes += RECORD_OVERHEAD + value.len();
            // Larger records leave less to gain, and cost more to rewrite.
            if value.len() < state.pages().page_size() {
                self.writer().put(bucket, stored_key(key), value)?;
            }
        }

        self.writer().repack_edited(bucket)?;
        Ok((self.commit_deletions()?, next))
    }

    /// The bytes of the pages that only readers of earlier states keep from being free.
    ///
    /// # Errors
    /// If the file cannot be read. The error is fatal.
    ///
    /// # Panics
    /// If a commit is prepared but not finished.
    pub fn held_bytes(&mut self) -> Result<u64> {
        self.check_running()?;
        self.pass_footprint();
        Ok(self.writer().update_held_pages()?)
    }

    /// Whether further steps of a compaction could fill the disk, because it is nearly full and
    /// readers hold the pages that the steps would reuse. On such a disk, it first frees the pages
    /// whose last reader has finished.
    ///
    /// # Errors
    /// As [`held_bytes`](Self::held_bytes).
    pub fn compaction_needs_held_pages(&mut self) -> Result<bool> {
        if self.has_room(COMPACTION_BYTES) {
            return Ok(false);
        }
        Ok(self.held_bytes()? >= HELD_BYTES_MIN)
    }

    /// A compaction writes to free pages, and those that were released take disk space again. So
    /// on a full disk, it must release the pages that its earlier steps have freed.
    pub(crate) fn make_room_for_compaction(&mut self) {
        // Best effort: the step may fit even without this much room.
        self.make_room(COMPACTION_BYTES);
    }

    /// Releases the free pages if less than `bytes` of disk space are available. Returns whether
    /// there is enough then.
    fn make_room(&mut self, bytes: u64) -> bool {
        if self.has_room(bytes) {
            return true;
        }
        let released = self.release_free_pages();
        released.is_ok() && self.has_room(bytes)
    }

    /// Whether the disk has `bytes` available. A failed query does not mean that it is full.
    fn has_room(&self, bytes: u64) -> bool {
        self.disk().available(self.state().path()).unwrap_or(u64::MAX) >= bytes
    }
}
