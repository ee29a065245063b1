//! Opens an existing WAL for appending.

use std::path::Path;
use std::sync::Arc;

use env::{Disk, File, OpenMode, PathContext as _};
use proto::walpb;
use types::Index;

use crate::batch::Batch;
use crate::clean_shutdown;
use crate::durable_offsets::DurableOffsets;
use crate::error::{Error, Result};
use crate::kind::Place;
use crate::log::{Flushed, NextSegment, Wal};
use crate::name;
use crate::options::{Durability, Options};
use crate::record::{Records, TailState};
use crate::repair::{Repaired, repair};
use crate::scan::{self, Contents, Scan};
use crate::segment::{self, Segment};
use crate::zeros::ZerosAhead;

impl Wal {
    /// Opens the WAL at a snapshot that it has a record of (index and term 0 for the beginning) and
    /// reads the records after it. The WAL is then ready for appending.
    ///
    /// Only the newest [`Options::entries_bytes_max`] bytes of entries are kept in memory; older
    /// entries can be fetched in batches with [`read`](Self::read).
    ///
    /// # Errors
    /// [`Error::Torn`] if the last record is incomplete, which [`recover`](Self::recover) handles.
    /// [`Error::NotFound`], [`Error::SnapshotNotFound`], [`Error::SnapshotMismatch`] if the WAL
    /// does not match the snapshot; [`Error::Short`] if it ends before [`Options::needed`] or its
    /// own commit index; [`Error::Gap`], [`Error::Bypassed`] if it continues from a later snapshot;
    /// [`Error::Locked`]; [`Error::Corrupted`]; [`Error::Io`].
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        at: &walpb::Snapshot,
        options: Options,
    ) -> Result<(Self, Contents)> {
        let names = name::select(&*disk, dir, Index(at.index))?;
        let segments = names
            .iter()
            .map(|name| Segment::open(&*disk, dir, *name))
            .collect::<Result<Vec<_>>>()?;

        // After a failed sync, the page cache can hold records that the disk lacks. Evict them
        // before anything is read.
        if options.durability == Durability::Synced
            && let Some(tail) = segments.last()
        {
            sync_and_evict(&*tail.file, &tail.path)?;
        }

        // Every check precedes the first write, so the segments of a rejected WAL stay unchanged.
        let mut sources = Vec::with_capacity(segments.len());
        for segment in &segments {
            let len = segment.file.len().context("read the size of", &segment.path)?;
            sources.push(segment.source(len));
        }

        let mut records = Records::new(sources, TailState::MayBeTorn);
        let mut scan = Scan::new(at, options.entries_bytes_max);
        let mut durable_offsets = options.open_durable_offsets(&*disk, dir)?;
        let mut check = durable_offsets.as_ref().map(DurableOffsets::check).unwrap_or_default();
        scan.run(&mut records, &mut check)?;
        if let Some(offsets) = &mut durable_offsets {
            offsets.clear_if_foreign(&check);
        }

        scan.check_reaches(options.needed)?;
        let earlier = scan.find_earlier_snapshot(&*disk, dir, at)?;
        let (contents, positions, last_index) = scan.finish()?;

        let mut wal = Self {
            disk,
            dir: dir.to_path_buf(),
            options,
            metadata: contents.metadata.clone(),
            segments: segments.into(),
            // A segment header that lacks its metadata record is rewritten.
            offset: if records.place() == Place::AfterCrc { 0 } else { records.offset() },
            batch: Batch::new(records.crc()),
            sync_due: false,
            unsynced: false,
            hard_state: contents.hard_state,
            last_index,
            positions,
            next: NextSegment::None,
            zeros: ZerosAhead::default(),
            poisoned: false,
            durable_offsets,
        };

        // The caller may act on the contents only once this has made them durable.
        wal.make_ready()?;
        // This lets a purge check whether another process has opened a finished segment.
        for finished in wal.segments.iter().rev().skip(1) {
            finished.file.watch_readers();
        }

        // The snapshot record is in an unlocked segment that may now be purged, so write it again.
        if let Some(record) = earlier
            && record.conf_state.is_some()
        {
            wal.save_snapshot(&record)?;
        }
        Ok((wal, contents))
    }

    /// Like [`open`](Self::open), but repairs a torn tail once and returns what was repaired.
    ///
    /// # Errors
    /// As [`open`](Self::open) and [`repair`].
    pub fn recover(
        disk: Arc<dyn Disk>,
        dir: &Path,
        at: &walpb::Snapshot,
        options: Options,
    ) -> Result<(Self, Contents, Option<Repaired>)> {
        let opened = Self::open(Arc::clone(&disk), dir, at, options.clone());
        let is_torn = matches!(opened, Err(Error::Torn { .. }));
        env::planted!("log-repair-missing", is_torn = false);
        if !is_torn {
            return opened.map(|(wal, contents)| (wal, contents, None));
        }

        // If a needed entry is missing, the tail was lost rather than torn, and must stay as it is.
        scan::check_reaches(&*disk, dir, at, options.needed)?;
        let repaired = repair(&*disk, dir)?;
        let (wal, contents) = Self::open(disk, dir, at, options)?;
        Ok((wal, contents, repaired))
    }

    /// Prepares the tail for appending.
    fn make_ready(&mut self) -> Result<()> {
        self.remove_leftovers()?;
        let tail = self.tail();
        segment::clear_tail(&*self.disk, tail, self.offset, self.options.segment_bytes)?;

        // Records that an earlier process wrote but did not sync were read like any others and now
        // count as persisted. Sync them, along with the zeros after them.
        let mut done = Flushed::default();
        self.unsynced = true;
        self.sync(&mut done)?;

        // Reading the unused part has cached it in large pages. Evict them, or each append would
        // dirty a whole one.
        if self.is_fsync_enabled() {
            self.tail().file.forget_cached(0, self.options.segment_bytes);
        }

        // The segment has no complete header.
        if self.offset == 0 {
            self.push_header();
            self.write(&mut done)?;
            self.sync(&mut done)?;
        }

        // The clean-shutdown marker must be durably removed before the first append.
        if self.is_fsync_enabled() {
            self.disk.sync_dir(&self.dir).context("sync", &self.dir)?;
        }
        self.record_durable_offset();
        Ok(())
    }

    /// Removes an earlier process's unused preallocated segments and its clean-shutdown marker.
    fn remove_leftovers(&self) -> Result<()> {
        let marker = self.durable_offsets.is_some().then_some(clean_shutdown::NAME);
        for name in ["0.tmp", "1.tmp"].into_iter().chain(marker) {
            let path = self.dir.join(name);
            match self.disk.remove_file(&path) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                outcome => outcome.context("remove", &path)?,
            }
        }
        Ok(())
    }
}

/// Syncs the last segment and evicts it from the page cache, so that reads see what is on disk.
///
/// An earlier process may have exited because a sync failed. The kernel then marks the unwritten
/// pages clean: readers still see them, but no later sync writes them. A WAL that continued after
/// such records would lose them, and everything after them, at the next power loss. Only the last
/// segment can be affected, because each earlier one was synced before its successor was named.
///
/// Call this before any decision is based on the WAL's contents. [`Wal::open`] does it itself.
///
/// # Errors
/// [`Error::NotFound`] without segments; [`Error::Io`] if unsynced data cannot be written.
pub fn sync_and_evict_tail(disk: &dyn Disk, dir: &Path) -> Result<()> {
    let last = name::list(disk, dir)?.pop().ok_or_else(|| Error::not_found(dir, Index(0)))?;
    let path = dir.join(last.to_string());
    let file = disk.open(&path, OpenMode::Write).context("open", &path)?;
    sync_and_evict(&*file, &path)
}

fn sync_and_evict(file: &dyn File, path: &Path) -> Result<()> {
    // Only clean pages can be evicted.
    file.sync_data().context("sync", path)?;
    file.forget_cached(0, file.len().context("read the size of", path)?);
    Ok(())
}
