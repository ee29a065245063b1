//! The single writer of a file.
//!
//! Edits are buffered in memory, where the last edit of a key wins, and are written by the next
//! commit. A commit has two phases, so that the caller can wait in between: first all pages are
//! written and synced, then the meta page (docs/dev/formats/bbolt.md).
//!
//! Values are not interpreted. Invariants: no page reachable from a live view or from the newest
//! committed state is overwritten; nothing is written after a failed write or sync.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::Disk;

use crate::checksum_swap;
use crate::commit::Prepared;
use crate::error::{Error, Fault, Result};
use crate::file::PageFile;
use crate::freelist::Freelist;
use crate::options::{Fill, Sync};
use crate::page::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use crate::scan::Footprint;
use crate::view::View;

/// The only writer of an open file. Created by [`open`](crate::open).
///
/// Edits are not in the file until [`commit`](Self::commit), or [`prepare`](Self::prepare) and
/// [`Prepared::finish`], have succeeded. If one of these fails with an I/O or corruption error, all
/// later writes return [`Error::Poisoned`] and the process must exit.
pub struct Writer {
    pub(crate) file: Arc<PageFile>,
    pub(crate) sync: Sync,
    /// The newest committed state.
    pub(crate) view: View,
    /// The file size, including space that was never written.
    pub(crate) file_bytes: u64,
    /// `None` until the free pages have been computed.
    pub(crate) freelist: Option<Freelist>,
    pub(crate) footprints: Vec<Footprint>,
    pub(crate) changes: BTreeMap<Bytes, Change>,
    pub(crate) fills: BTreeMap<Bytes, Fill>,
    /// Whether the values that a commit writes get locations.
    pub(crate) adds_locations: bool,
    pub(crate) phase: Phase,
}

/// Which operations the writer accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    /// All operations.
    Open,
    /// Only finishing the prepared commit. A failed commit leaves the writer in this phase
    /// permanently.
    Committing,
}

/// The uncommitted changes of a bucket.
#[derive(Debug, Default)]
pub(crate) struct Change {
    /// Whether the committed bucket is deleted, even if a new one takes its name.
    pub(crate) drops_committed: bool,
    /// Whether the bucket exists after these changes.
    pub(crate) exists: bool,
    /// The sequence of a newly created bucket.
    pub(crate) sequence: u64,
    /// Whether to rewrite every edited leaf, and to fill adjacent ones.
    pub(crate) repacks: bool,
    /// Last value per key; `None` deletes.
    pub(crate) edits: BTreeMap<Bytes, Option<Bytes>>,
}

impl Writer {
    pub(crate) const fn new(file: Arc<PageFile>, sync: Sync, view: View, file_bytes: u64) -> Self {
        Self {
            file,
            sync,
            view,
            file_bytes,
            freelist: None,
            footprints: Vec::new(),
            changes: BTreeMap::new(),
            fills: BTreeMap::new(),
            adds_locations: true,
            phase: Phase::Open,
        }
    }

    /// The newest committed state.
    #[must_use]
    pub const fn view(&self) -> &View {
        &self.view
    }

    /// Creates a bucket, unless it exists.
    ///
    /// # Errors
    /// [`Error::KeySize`] for the name; [`Error::Poisoned`].
    pub fn create_bucket(&mut self, name: &[u8]) -> Result<()> {
        self.create_bucket_at(name, 0)
    }

    /// Creates a bucket with the given sequence number.
    pub(crate) fn create_bucket_at(&mut self, name: &[u8], sequence: u64) -> Result<()> {
        self.check_open()?;
        check_key(name)?;
        if self.has_bucket(name) {
            return Ok(());
        }
        let change = self.changes.entry(Bytes::copy_from_slice(name)).or_default();
        change.exists = true;
        change.sequence = sequence;
        Ok(())
    }

    /// Deletes a bucket and its contents.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Poisoned`].
    pub fn delete_bucket(&mut self, name: &[u8]) -> Result<()> {
        self.check_open()?;
        if !self.has_bucket(name) {
            return Err(Error::no_bucket(name));
        }
        let drops_committed = self.view.has_bucket(name);
        let change = Change { drops_committed, ..Change::default() };
        self.changes.insert(Bytes::copy_from_slice(name), change);
        Ok(())
    }

    /// Whether there is such a bucket, uncommitted changes included.
    #[must_use]
    pub fn has_bucket(&self, name: &[u8]) -> bool {
        match self.changes.get(name) {
            Some(change) => change.exists,
            None => self.view.has_bucket(name),
        }
    }

    /// Sets the fill factor of a bucket for future commits. The default is [`Fill::HALF`].
    pub fn set_fill(&mut self, bucket: &[u8], fill: Fill) {
        self.fills.insert(Bytes::copy_from_slice(bucket), fill);
    }

    /// Sets the value of a key. The key and value are held without copying until the commit, so a
    /// slice keeps its whole allocation alive until then.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`], [`Error::KeySize`], [`Error::ValueSize`], which change nothing;
    /// [`Error::Poisoned`].
    pub fn put(&mut self, bucket: &[u8], key: Bytes, value: Bytes) -> Result<()> {
        check_row(&key, &value)?;
        self.change(bucket)?.edits.insert(key, Some(value));
        Ok(())
    }

    /// Like a [`put`](Self::put) of each row in turn. It takes time in proportion to these rows and
    /// the bucket's earlier edits, and searches for no key if the rows ascend.
    ///
    /// # Errors
    /// As [`put`](Self::put). If one row is refused, none is put.
    pub fn put_all(&mut self, bucket: &[u8], rows: Vec<(Bytes, Bytes)>) -> Result<()> {
        if rows.is_empty() {
            return Ok(());
        }
        for (key, value) in &rows {
            check_row(key, value)?;
        }

        let mut edits = rows.into_iter().map(|(key, value)| (key, Some(value))).collect();
        self.change(bucket)?.edits.append(&mut edits);
        Ok(())
    }

    /// Deletes a key, if it exists.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Poisoned`].
    pub fn delete(&mut self, bucket: &[u8], key: Bytes) -> Result<()> {
        self.change(bucket)?.edits.insert(key, None);
        Ok(())
    }

    /// Makes the next commit rewrite every leaf of a bucket that has an edit, even one that changes
    /// nothing, and pack adjacent ones to the fill factor. That frees pages without a copy of the
    /// file.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Poisoned`].
    pub fn repack_edited(&mut self, bucket: &[u8]) -> Result<()> {
        self.change(bucket)?.repacks = true;
        Ok(())
    }

    /// Returns the value of a key, including uncommitted changes. The result may pin a page, as in
    /// [`View::get`].
    ///
    /// # Errors
    /// If a page cannot be read or is corrupt.
    pub fn get(&self, bucket: &[u8], key: &[u8]) -> Result<Option<Bytes>> {
        let Some(change) = self.changes.get(bucket) else { return self.view.get(bucket, key) };
        match change.edits.get(key) {
            Some(value) => Ok(value.clone()),
            None if change.drops_committed || !change.exists => Ok(None),
            None => self.view.get(bucket, key),
        }
    }

    /// The uncommitted edits of a bucket, in key order. The value of a deleted key is `None`.
    pub fn edits(&self, bucket: &[u8]) -> impl Iterator<Item = (&Bytes, Option<&Bytes>)> {
        let edits = self.changes.get(bucket).into_iter().flat_map(|change| &change.edits);
        edits.map(|(key, value)| (key, value.as_ref()))
    }

    /// Writes all changes durably and returns the new state. Without changes, writes nothing and
    /// returns the newest state.
    ///
    /// # Errors
    /// If the file cannot be read, written or synced, or is corrupt. The writer is then poisoned.
    pub fn commit(&mut self) -> Result<View> {
        self.prepare()?.finish(self)
    }

    /// The first phase of a commit: writes and syncs all pages except the meta page. Until
    /// [`Prepared::finish`], a crash leaves the previous state, and other writes return
    /// [`Error::Poisoned`].
    ///
    /// # Errors
    /// As [`commit`](Self::commit).
    pub fn prepare(&mut self) -> Result<Prepared> {
        self.check_open()?;
        // If the write fails, the writer stays in this phase, which poisons it.
        self.phase = Phase::Committing;
        Prepared::write(self)
    }

    /// Accepts the footprint from a scan, so that [`find_free_pages`](Self::find_free_pages) need
    /// not walk that bucket again. The footprint is ignored if it belongs to another state or the
    /// free pages are already known.
    pub fn learn(&mut self, footprint: Footprint) {
        if self.freelist.is_none() && footprint.txid == self.view.txid() {
            self.footprints.push(footprint);
        }
    }

    /// Like [`stage_checksums`](crate::stage_checksums), but uses the checksums recorded while this
    /// file was written. Does nothing for a file without checksums.
    ///
    /// # Errors
    /// If the checksums cannot be written; [`Error::Corrupted`] if the file has lost its last
    /// commit.
    pub fn stage_checksums(&self, disk: &dyn Disk, checksums: &Path) -> Result<()> {
        let Some(sums) = self.file.sums() else { return Ok(()) };
        let raw = self.file.raw()?;
        let meta = self.view.meta();
        if raw.meta.state_id() != meta.state_id() {
            let fault = Fault::new(0, "the meta page of the last commit", "another meta page");
            return Err(self.file.corrupted(meta.page_id(), fault));
        }
        sums.attach(disk, &checksum_swap::staged_path(checksums), &raw)
    }

    /// Moves the [staged](Self::stage_checksums) checksums to `checksums`. Call it once this file
    /// has durably replaced the previous database.
    ///
    /// # Errors
    /// If the checksum file cannot be renamed.
    pub fn promote_checksums(&self, disk: &dyn Disk, checksums: &Path) -> Result<()> {
        let Some(sums) = self.file.sums() else { return Ok(()) };
        sums.moved_to(checksums);
        checksum_swap::promote(disk, checksums)
    }

    /// Abandons a file that will not replace the current database, and removes its
    /// [staged](Self::stage_checksums) checksums.
    pub fn unstage_checksums(self, disk: &dyn Disk, checksums: &Path) {
        // If this fails, the next open of the current database removes them.
        let _ = disk.remove_file(&checksum_swap::staged_path(checksums));
    }

    /// The pending changes of an existing bucket, which start out empty.
    fn change(&mut self, bucket: &[u8]) -> Result<&mut Change> {
        self.check_open()?;
        if !self.has_bucket(bucket) {
            return Err(Error::no_bucket(bucket));
        }
        if !self.changes.contains_key(bucket) {
            let change = Change { exists: true, ..Change::default() };
            self.changes.insert(Bytes::copy_from_slice(bucket), change);
        }
        self.changes.get_mut(bucket).ok_or_else(|| Error::no_bucket(bucket))
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        match self.phase {
            Phase::Open => Ok(()),
            Phase::Committing => Err(Error::Poisoned),
        }
    }
}

fn check_row(key: &[u8], value: &[u8]) -> Result<()> {
    check_key(key)?;
    if value.len() > VALUE_BYTES_MAX {
        return Err(Error::ValueSize(value.len()));
    }
    Ok(())
}

fn check_key(key: &[u8]) -> Result<()> {
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Err(Error::KeySize(key.len()));
    }
    Ok(())
}

#[cfg(test)]
#[path = "writer_test.rs"]
mod tests;
