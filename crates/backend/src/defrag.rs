//! Defragmentation: the file copied into a new one without holes while commits go on, then put in
//! its place.
//!
//! The bulk is copied in steps that may run on any thread. Records are only ever appended meanwhile,
//! so that the copy catches up from the last revision it has; the other buckets are small and are
//! compared row by row. The end of the catching up and the swap are done on the commit thread.
//! Compaction stands still in between; a copy that missed a deletion is refused.
//!
//! Invariants: until the rename the file in use is untouched, and any failure leaves it in use;
//! after the rename both name and rows are durable before anything is written to the new file.

use std::cmp::Ordering;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bolt::{Checksums, Compaction, Fill, Progress, View, Writer};
use bytes::Bytes;
use env::Disk;

use crate::committed::Committed;
use crate::committer::{Committer, Done, stored_key};
use crate::schema::Bucket;
use crate::{Error, Result};

/// How the names of unfinished copies begin; etcd removes such files too.
const LEFTOVER_PREFIX: &str = "db.tmp.";
/// How many rows one transaction of catching up has at most.
const TRANSACTION_ROWS: usize = 10_000;
/// How many bytes one transaction of catching up has at most, beside its last row.
const TRANSACTION_BYTES: usize = 8 << 20;
/// How much room a copy leaves to the log and the file in use, which end the member when they find
/// none: so much, and for small databases, which are copied soon, a part of their size.
const RESERVE_BYTES: u64 = 256 << 20;
const RESERVE_PART: u64 = 4;

/// A copy in the making: see [`Committer::start_defrag`]. Dropping it removes its file.
pub struct Defrag {
    /// What the copy has, or will have when the bulk is through.
    source: Committed,
    stage: Stage,
    file: CopyFile,
    /// How much room there must be for a step of the bulk.
    room: u64,
}

/// How far the copy is.
enum Stage {
    /// The bulk is being copied.
    Bulk(Box<Compaction>),
    /// The copy has all of its source.
    Copied(Box<Writer>),
    /// A step failed: nothing more is to be had.
    Failed,
}

/// Whether a copy has all of its source.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DefragProgress {
    /// Not yet: call [`Defrag::step`] again.
    More,
    /// It has. To go on: [`Defrag::catch_up`] with a newer state if much was committed since, else
    /// [`Committer::finish_defrag`].
    Copied,
}

impl Defrag {
    /// Copies one transaction's worth of rows.
    ///
    /// # Errors
    /// [`Error::Defrag`]: the file in use is as before.
    pub fn step(&mut self) -> Result<DefragProgress> {
        env::fail_point!("defragdbFail", |text| Err(Error::Defrag(text)));
        match std::mem::replace(&mut self.stage, Stage::Failed) {
            Stage::Bulk(mut bulk) => {
                self.file.check_room(self.room)?;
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
            Stage::Failed => Err(Error::Defrag("the copy failed before".to_owned())),
        }
    }

    /// Brings the copy to a newer state of the same file, and gives how many transactions that took
    /// beside the bulk: one if little was committed since.
    ///
    /// # Errors
    /// [`Error::Stale`] when records were deleted since the copy began, else [`Error::Defrag`]: the
    /// file in use is as before.
    pub fn catch_up(&mut self, state: &Committed) -> Result<usize> {
        if !state.has_grown_only_since(&self.source) {
            return Err(Error::Stale);
        }
        while self.step()? == DefragProgress::More {}
        let Stage::Copied(writer) = &mut self.stage else { return Ok(0) };
        let transactions = bring_over(writer, &self.source, state).map_err(failed)?;
        self.source = state.clone();
        Ok(transactions)
    }
}

impl Committer {
    /// Begins a copy of the present state. Its steps may run on any thread, beside commits, and
    /// [`finish_defrag`](Self::finish_defrag) ends it. No compaction until then.
    ///
    /// # Errors
    /// [`Error::Defrag`]: the file in use is as before.
    pub fn start_defrag(&self) -> Result<Defrag> {
        env::fail_point!("defragOpenFileError", |text| Err(Error::Defrag(text)));
        let source = self.state().clone();
        // No other copy's name begins with this one.
        let name = format!("{LEFTOVER_PREFIX}{}.copy", source.generation().next());
        let path = source.path().with_file_name(name);
        let mut options = self.bolt_options().clone();
        options.page_size = source.pages().page_size();
        options.reported_path = Some(source.path().to_path_buf());
        let file = CopyFile { disk: Arc::clone(self.disk()), path, replaced: false };
        let pages = source.pages().clone();
        let bulk = Compaction::start(pages, &*file.disk, &file.path, &options).map_err(failed);
        env::fail_point!("defragBeforeCopy");
        let room = room_for(source.size_in_use());
        Ok(Defrag { stage: Stage::Bulk(Box::new(bulk?)), source, file, room })
    }

    fn checksums(&self) -> Option<PathBuf> {
        match &self.bolt_options().checksums {
            Checksums::At(path) => Some(path.clone()),
            Checksums::Off | Checksums::InMemory => None,
        }
    }

    /// Brings a copy to the present state and puts it in the file's place; the state's generation
    /// goes up. States and views of before keep the old file until they are dropped.
    ///
    /// # Errors
    /// [`Error::Defrag`] and [`Error::Stale`]: the file in use is as before, and stays in use. Any
    /// other is final.
    ///
    /// # Panics
    /// Between the halves of a commit.
    pub fn finish_defrag(&mut self, mut defrag: Defrag) -> Result<Done> {
        defrag.catch_up(self.state())?;
        let Stage::Copied(writer) = std::mem::replace(&mut defrag.stage, Stage::Failed) else {
            return Err(Error::Defrag("the copy is not complete".to_owned()));
        };
        env::fail_point!("defragBeforeRename");
        let path = Arc::clone(self.state().path());
        let (disk, checksums) = (Arc::clone(self.disk()), self.checksums());
        let announced = checksums.as_ref().map_or(Ok(()), |at| writer.announce(&*disk, at));
        if let Err(error) = announced.map_err(failed).and_then(|()| defrag.file.rename_to(&path)) {
            if let Some(at) = &checksums {
                writer.withdraw(&*disk, at);
            }
            return Err(error);
        }
        let state = self.state().moved_to(writer.view().clone());
        self.swap(*writer, state);
        let dir = path.parent().unwrap_or(Path::new("."));
        if let Err(source) = self.disk().sync_dir(dir) {
            // A crash may show the old file again: nothing may be written that only the new has.
            self.stop();
            return Err(Error::Io { doing: "sync the directory", path: dir.to_path_buf(), source });
        }
        if let Some(at) = &checksums {
            self.writer().succeed(&*disk, at)?;
        }
        Ok(self.maintained())
    }
}

/// How much room there must be for one step of a copy of so many bytes, and for others meanwhile.
fn room_for(bytes: u64) -> u64 {
    bytes.min(TRANSACTION_BYTES as u64) + (bytes / RESERVE_PART).min(RESERVE_BYTES)
}

/// Puts into a copy what a state has and an earlier one, which the copy has, did not have; gives how
/// many transactions that took.
fn bring_over(writer: &mut Writer, earlier: &Committed, state: &Committed) -> Result<usize> {
    let mut batch = Batch { writer, rows: 0, bytes: 0, transactions: 0 };
    for record in state.records_after(earlier.last_record()?)? {
        let (key, value) = record?;
        let value = Bytes::copy_from_slice(&value);
        batch.set(Bucket::Key.as_bytes(), stored_key(key), Some(value))?;
    }
    for name in state.pages().bucket_names() {
        let is_left = env::planted!("defrag-keeps-old-index") && name == Bucket::Meta.as_bytes();
        if name != Bucket::Key.as_bytes() && !is_left {
            bring_rows_over(&mut batch, name, earlier.pages(), state.pages())?;
        }
    }
    batch.commit()?;
    Ok(batch.transactions)
}

/// Writes the rows of one bucket that differ, walking both states side by side.
fn bring_rows_over(
    batch: &mut Batch<'_>,
    bucket: &[u8],
    earlier: &View,
    state: &View,
) -> Result<()> {
    let (mut old, mut new) = (earlier.cursor(bucket)?, state.cursor(bucket)?);
    old.first()?;
    new.first()?;
    loop {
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

/// Changes of a copy, committed whenever they are as many as a transaction may have.
struct Batch<'a> {
    writer: &'a mut Writer,
    rows: usize,
    bytes: usize,
    /// How many were committed.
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
        (self.rows, self.bytes) = (0, 0);
        self.writer.commit()?;
        self.transactions += 1;
        Ok(())
    }
}

/// The new file, removed unless it took the other's place.
struct CopyFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    replaced: bool,
}

impl CopyFile {
    /// Refuses to go on where less room than that is left.
    fn check_room(&self, needed: u64) -> Result<()> {
        // Who cannot tell how much there is need not be full.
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
            // Its first pages may have been written under a longer name. What cannot be removed now is
            // removed at the next start.
            let _ = remove_beside(&*self.disk, &self.path, &name);
        }
    }
}

/// Removes the copies that defragmentations left beside a file.
///
/// # Errors
/// As the disk says.
pub(crate) fn remove_leftovers(disk: &dyn Disk, path: &Path) -> Result<()> {
    remove_beside(disk, path, LEFTOVER_PREFIX)
}

/// Removes the files beside another one whose names begin so.
fn remove_beside(disk: &dyn Disk, path: &Path, prefix: &str) -> Result<()> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let failed = |doing, path: &Path| {
        let path = path.to_path_buf();
        move |source| Error::Io { doing, path, source }
    };
    for entry in disk.list(dir).map_err(failed("list", dir))? {
        if entry.name.starts_with(prefix) && !entry.is_dir {
            let leftover = dir.join(entry.name);
            match disk.remove_file(&leftover) {
                // A defragmentation of the file before this one has ended meanwhile, and removed it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.map_err(failed("remove", &leftover))?,
            }
        }
    }
    Ok(())
}

/// Marks an error as one that leaves the file in use.
fn failed(error: impl Into<Error>) -> Error {
    match error.into() {
        error @ (Error::Stale | Error::Defrag(_)) => error,
        other => Error::Defrag(other.to_string()),
    }
}
