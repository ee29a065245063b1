//! Online defragmentation: copies the database into a new file without free pages while commits
//! continue, then swaps the files.
//!
//! The bulk copy runs in steps on any thread. Records are only appended meanwhile, so the copy
//! catches up from its last revision; the other buckets are small and are compared row by row. The
//! final catch-up and the swap run on the commit thread. The caller holds back compactions, and a
//! copy that missed a deletion is rejected.
//!
//! Invariants: until the rename, the live file is untouched and stays in use after any failure;
//! after the rename, both the name and the rows are durable before anything is written to the new
//! file.

use std::cmp::Ordering;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bolt::{Checksums, Compaction, Fill, Progress, View, Writer};
use bytes::Bytes;
use env::{Clock, Disk};

use crate::committed::Committed;
use crate::committer::{Committer, Done, stored_key};
use crate::schema::Bucket;
use crate::{Error, Result};

/// The name prefix of unfinished copies. etcd removes such files too.
const LEFTOVER_PREFIX: &str = "db.tmp.";
/// The maximum number of rows in a catch-up transaction.
const TRANSACTION_ROWS: usize = 10_000;
/// The maximum size of a catch-up transaction, not counting its last row.
/// The WAL's syncs wait while the device writes it.
const TRANSACTION_BYTES: usize = 2 << 20;
/// The most disk space that a step of the copy takes, unless a single record is larger.
const STEP_SPACE_BYTES: u64 = 8 << 20;
/// The disk space that a copy leaves for the WAL and the live file, because the member exits if
/// they run out. Small databases are copied quickly and reserve only a fraction of their size.
const RESERVE_BYTES: u64 = 256 << 20;
const RESERVE_PART: u64 = 4;

/// A defragmentation in progress; see [`Committer::start_defrag`]. Dropping it removes its file.
pub struct Defrag {
    /// The state that the copy holds, or will hold once the bulk copy finishes.
    source: Committed,
    stage: Stage,
    file: CopyFile,
    /// The free disk space required for a bulk copy step.
    space_needed: u64,
}

/// The progress of the copy.
enum Stage {
    /// The bulk copy is in progress.
    Bulk(Box<Compaction>),
    /// The copy matches its source state.
    Copied(Box<Writer>),
    /// A step failed, and the copy is unusable.
    Failed,
}

/// Whether the bulk copy is complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DefragProgress {
    /// Not yet: call [`Defrag::step`] again.
    More,
    /// The copy is complete. Call [`Defrag::catch_up`] with a newer state if much was committed
    /// since, and otherwise [`Committer::finish_defrag`].
    Copied,
}

impl Defrag {
    /// Makes the copy fail rather than leave less than `reserve` bytes of disk space.
    #[must_use]
    pub fn leaving(mut self, reserve: u64) -> Self {
        self.space_needed = space_to_leave(self.source.size_in_use(), reserve);
        self
    }

    /// Times the syncs of the bulk copy with `clock`, so that slow ones become less frequent.
    #[must_use]
    pub fn timed_by(mut self, clock: Arc<dyn Clock>) -> Self {
        if let Stage::Bulk(bulk) = &mut self.stage {
            bulk.time_syncs(clock);
        }
        self
    }

    /// Copies one transaction's worth of rows.
    ///
    /// # Errors
    /// [`Error::Defrag`]; the live file is unchanged.
    pub fn step(&mut self) -> Result<DefragProgress> {
        env::fail_point!("defragdbFail", |text| Err(Error::Defrag(text)));

        // The stage stays `Failed` if an error returns early.
        match std::mem::replace(&mut self.stage, Stage::Failed) {
            Stage::Bulk(mut bulk) => {
                self.file.check_space(self.space_needed)?;
                if bulk.step().map_err(failed)? == Progress::More {
                    self.stage = Stage::Bulk(bulk);
                    return Ok(DefragProgress::More);
                }

                let (mut writer, _) = bulk.finish().map_err(failed)?;
                writer.set_fill(Bucket::Key.as_bytes(), Fill::SEQUENTIAL);
                self.stage = Stage::Copied(Box::new(writer));
                Ok(DefragProgress::Copied)
            }
            Stage::Copied(writer) => {
                self.stage = Stage::Copied(writer);
                Ok(DefragProgress::Copied)
            }
            Stage::Failed => Err(Error::Defrag("an earlier step of the copy failed".to_owned())),
        }
    }

    /// The size of the copy so far, in bytes.
    #[must_use]
    pub fn copied_bytes(&self) -> u64 {
        match &self.stage {
            Stage::Bulk(bulk) => bulk.copied_bytes(),
            Stage::Copied(writer) => writer.view().size_bytes(),
            Stage::Failed => 0,
        }
    }

    /// Updates the copy to a newer state of the same file. Returns the number of transactions
    /// needed beyond the bulk copy, which is one if little was committed since.
    ///
    /// # Errors
    /// [`Error::Stale`] if records were deleted since the copy started, and otherwise
    /// [`Error::Defrag`]. The live file is unchanged.
    pub fn catch_up(&mut self, state: &Committed) -> Result<usize> {
        // A catch-up only appends records, so it would keep those that were deleted.
        if !state.is_append_only_since(&self.source) {
            return Err(Error::Stale);
        }

        while self.step()? == DefragProgress::More {}
        let Stage::Copied(writer) = &mut self.stage else { return Ok(0) };

        let added = state.size_in_use().saturating_sub(self.source.size_in_use());
        if added > STEP_SPACE_BYTES {
            self.file.check_space(self.space_needed + added)?;
        }

        let transactions = copy_changes(writer, &self.source, state).map_err(failed)?;
        self.source = state.clone();
        Ok(transactions)
    }
}

impl Committer {
    /// Starts copying the current state. The steps may run on any thread, concurrently with
    /// commits, and [`finish_defrag`](Self::finish_defrag) completes the copy. No compaction may
    /// run until then.
    ///
    /// # Errors
    /// [`Error::Defrag`]; the live file is unchanged.
    pub fn start_defrag(&self) -> Result<Defrag> {
        env::fail_point!("defragOpenFileError", |text| Err(Error::Defrag(text)));
        let source = self.state().clone();

        // This name is not a prefix of any other copy's name.
        let name = format!("{LEFTOVER_PREFIX}{}.copy", source.generation().next());
        let path = source.path().with_file_name(name);
        let mut options = self.bolt_options().clone();
        options.page_size = source.pages().page_size();
        options.reported_path = Some(source.path().to_path_buf());

        // If the start fails, dropping `file` removes what it has created.
        let file = CopyFile { disk: Arc::clone(self.disk()), path, replaced: false };
        let pages = source.pages().clone();
        let bulk = Compaction::start(pages, &*file.disk, &file.path, &options).map_err(failed);
        env::fail_point!("defragBeforeCopy");
        let space_needed = space_to_leave(source.size_in_use(), 0);
        Ok(Defrag { stage: Stage::Bulk(Box::new(bulk?)), source, file, space_needed })
    }

    fn checksums(&self) -> Option<PathBuf> {
        match &self.bolt_options().checksums {
            Checksums::At(path) => Some(path.clone()),
            Checksums::Off | Checksums::InMemory => None,
        }
    }

    /// Updates a copy to the current state and renames it over the live file, which increments the
    /// generation. Earlier states and views keep the old file open until they are dropped.
    ///
    /// # Errors
    /// After [`Error::Defrag`] or [`Error::Stale`], the live file is unchanged and stays in use.
    /// Any other error is fatal.
    ///
    /// # Panics
    /// If a commit is prepared but not finished.
    pub fn finish_defrag(&mut self, mut defrag: Defrag) -> Result<Done> {
        defrag.catch_up(self.state())?;
        let Stage::Copied(writer) = std::mem::replace(&mut defrag.stage, Stage::Failed) else {
            return Err(Error::Defrag("the copy is not complete".to_owned()));
        };
        env::fail_point!("defragBeforeRename");

        // The copy's checksums are durable before the rename, so that a crash leaves either file
        // with its own.
        let path = Arc::clone(self.state().path());
        let disk = Arc::clone(self.disk());
        let checksums = self.checksums();
        let staged = match &checksums {
            Some(checksums) => writer.stage_checksums(&*disk, checksums).map_err(failed),
            None => Ok(()),
        };
        let renamed = staged.and_then(|()| defrag.file.rename_to(&path));
        if let Err(error) = renamed {
            if let Some(checksums) = &checksums {
                writer.unstage_checksums(&*disk, checksums);
            }
            return Err(error);
        }

        let replaced = self.state().pages().clone();
        let state = self.state().moved_to(writer.view().clone());
        self.swap(*writer, state);
        let dir = path.parent().unwrap_or(Path::new("."));
        if let Err(source) = self.disk().sync_dir(dir) {
            // A crash may bring the old file back, so nothing may be written to the new file alone.
            self.stop();
            return Err(Error::Io { doing: "sync the directory", path: dir.to_path_buf(), source });
        }

        // Only now can no crash bring back the old file, which needs its pages and checksums.
        replaced.retire_file();
        if let Some(checksums) = &checksums {
            self.writer().promote_checksums(&*disk, checksums)?;
        }
        Ok(self.maintenance_done())
    }
}

/// The free space that each step of copying `bytes` bytes requires: that of the step, plus at least
/// `reserve` for other writers.
#[must_use]
pub fn space_to_leave(bytes: u64, reserve: u64) -> u64 {
    bytes.min(STEP_SPACE_BYTES) + (bytes / RESERVE_PART).min(RESERVE_BYTES).max(reserve)
}

/// Applies the changes between `earlier` and `state` to a copy of `earlier`; returns the number of
/// transactions used.
fn copy_changes(writer: &mut Writer, earlier: &Committed, state: &Committed) -> Result<usize> {
    let mut batch = Batch { writer, rows: 0, bytes: 0, transactions: 0 };
    for record in state.records_after(earlier.last_record()?)? {
        let (key, value) = record?;
        let value = Bytes::copy_from_slice(&value);
        batch.set(Bucket::Key.as_bytes(), stored_key(key), Some(value))?;
    }

    // The rows of the other buckets change in place, so they are compared.
    for name in state.pages().bucket_names() {
        let skip = name == Bucket::Key.as_bytes();
        env::planted!("defrag-keeps-old-index", skip = skip || name == Bucket::Meta.as_bytes());
        if !skip {
            copy_changed_rows(&mut batch, name, earlier.pages(), state.pages())?;
        }
    }
    batch.commit()?;
    Ok(batch.transactions)
}

/// Writes the rows of one bucket that differ, walking both states side by side.
fn copy_changed_rows(
    batch: &mut Batch<'_>,
    bucket: &[u8],
    earlier: &View,
    state: &View,
) -> Result<()> {
    let mut old = earlier.cursor(bucket)?;
    let mut new = state.cursor(bucket)?;
    old.first()?;
    new.first()?;

    loop {
        // A cursor at its end sorts after every key.
        let order = match (old.entry(), new.entry()) {
            (None, None) => return Ok(()),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(old), Some(new)) => old.key().cmp(new.key()),
        };

        match (order, old.entry(), new.entry()) {
            (Ordering::Less, Some(gone), _) => {
                batch.set(bucket, Bytes::copy_from_slice(gone.key()), None)?;
            }
            (Ordering::Equal, Some(before), Some(now)) if before.value() == now.value() => {}
            (_, _, Some(now)) => {
                let value = Bytes::copy_from_slice(now.value());
                batch.set(bucket, Bytes::copy_from_slice(now.key()), Some(value))?;
            }
            _ => {}
        }

        if order.is_le() {
            old.next()?;
        }
        if order.is_ge() {
            new.next()?;
        }
    }
}

/// Changes to a copy, committed whenever they reach the transaction limits.
struct Batch<'a> {
    writer: &'a mut Writer,
    rows: usize,
    bytes: usize,
    /// The number of transactions committed so far.
    transactions: usize,
}

impl Batch<'_> {
    fn set(&mut self, bucket: &[u8], key: Bytes, value: Option<Bytes>) -> Result<()> {
        self.rows += 1;
        self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        match value {
            Some(value) => self.writer.put(bucket, key, value)?,
            None => self.writer.delete(bucket, key)?,
        }
        if self.rows >= TRANSACTION_ROWS || self.bytes >= TRANSACTION_BYTES {
            self.commit()?;
        }
        Ok(())
    }

    fn commit(&mut self) -> Result<()> {
        self.rows = 0;
        self.bytes = 0;
        self.writer.commit()?;
        self.transactions += 1;
        Ok(())
    }
}

/// The new file, which is removed on drop unless it replaced the live file.
struct CopyFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    replaced: bool,
}

impl CopyFile {
    /// Fails if less than `needed` bytes of disk space are available.
    fn check_space(&self, needed: u64) -> Result<()> {
        // A failed query does not mean that the disk is full.
        let left = self.disk.available(&self.path).unwrap_or(u64::MAX);
        if left >= needed {
            return Ok(());
        }
        let path = self.path.display();
        Err(Error::Defrag(format!(
            "write {path}: no space left on device: {left} bytes are left, {needed} are needed"
        )))
    }

    /// Renames the copy over a file.
    fn rename_to(&mut self, path: &Path) -> Result<()> {
        self.disk
            .rename(&self.path, path)
            .map_err(|source| Error::Defrag(format!("replace {}: {source}", path.display())))?;
        self.replaced = true;
        Ok(())
    }
}

impl Drop for CopyFile {
    fn drop(&mut self) {
        if !self.replaced {
            let name = self.path.file_name().unwrap_or_default().to_string_lossy();
            // The initial pages may be under a longer temporary name. Files that cannot be removed
            // now are removed at the next start.
            let _ = remove_siblings(&*self.disk, &self.path, &name);
        }
    }
}

/// Removes the copies that earlier defragmentations left next to a file.
///
/// # Errors
/// If the directory cannot be listed or a file cannot be removed.
pub(crate) fn remove_leftovers(disk: &dyn Disk, path: &Path) -> Result<()> {
    remove_siblings(disk, path, LEFTOVER_PREFIX)
}

/// Removes the files in the directory of `path` whose names start with `prefix`.
fn remove_siblings(disk: &dyn Disk, path: &Path, prefix: &str) -> Result<()> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let failed = |doing, path: &Path| {
        let path = path.to_path_buf();
        move |source| Error::Io { doing, path, source }
    };
    for entry in disk.list(dir).map_err(failed("list", dir))? {
        if entry.name.starts_with(prefix) && !entry.is_dir {
            let leftover = dir.join(entry.name);
            match disk.remove_file(&leftover) {
                // A defragmentation of the previous database finished concurrently and removed the
                // file.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.map_err(failed("remove", &leftover))?,
            }
        }
    }
    Ok(())
}

/// Converts an error into a non-fatal one, after which the live file stays in use.
fn failed(error: impl Into<Error>) -> Error {
    match error.into() {
        error @ (Error::Stale | Error::Defrag(_)) => error,
        other => Error::Defrag(other.to_string()),
    }
}
