//! Saves, loads and purges `.snap` files.
//!
//! This module does not read the WAL. The caller passes the WAL's snapshot records, which determine
//! the valid snapshots.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use env::{Clock, Disk, OpenMode, PathContext as _};
use proto::raftpb::Snapshot;
use proto::walpb;
use types::{Index, Term};

use crate::error::{Error, Result};
use crate::file;
use crate::name::{SnapName, parse_database};

/// A snapshot directory. Cheap to clone; holds no files open.
#[derive(Clone)]
pub struct Snapshots {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) dir: PathBuf,
    /// Held while a received database is renamed, so that it never replaces one that is in use.
    pub(crate) rename_lock: Arc<Mutex<()>>,
}

/// Statistics of a saved snapshot, for metrics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Saved {
    /// The path of the `.snap` file.
    pub path: PathBuf,
    /// Bytes written.
    pub bytes: u64,
    /// How long encoding took.
    pub encode: Duration,
    /// How long writing and syncing took.
    pub sync: Duration,
    /// The total duration of the save.
    pub total: Duration,
}

/// The result of loading a snapshot.
#[derive(Debug)]
pub struct Loaded {
    /// The newest readable snapshot that matches the request.
    pub snapshot: Option<Snapshot>,
    /// Newer files that were corrupt and have been renamed to `<name>.broken`.
    pub broken: Vec<Broken>,
}

/// A corrupt `.snap` file.
#[derive(Debug)]
pub struct Broken {
    /// The path before the rename.
    pub path: PathBuf,
    /// Why the file could not be decoded.
    pub reason: Error,
}

/// Which files to purge.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purge {
    /// `.snap` files up to and including this index.
    Snapshots(Index),
    /// `.snap.db` files up to and including this index.
    Databases(Index),
}

impl Snapshots {
    /// Creates a handle for `dir`, which must exist by the time it is used.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, clock: Arc<dyn Clock>, dir: &Path) -> Self {
        Self { disk, clock, dir: dir.to_path_buf(), rename_lock: Arc::default() }
    }

    /// Writes a snapshot durably. The WAL's snapshot record must be written afterwards.
    ///
    /// The file is written under a temporary name and renamed, so an existing snapshot of the same
    /// name is never lost.
    ///
    /// # Errors
    /// [`Error::DiskFull`], [`Error::Io`].
    pub fn save(&self, snapshot: &Snapshot) -> Result<Saved> {
        let started = self.clock.now();
        let metadata = &snapshot.metadata;
        let name = SnapName { term: Term(metadata.term), index: Index(metadata.index) }.to_string();
        let bytes = file::encode(snapshot);
        let encoded = self.clock.now();

        let temporary = self.dir.join(format!("tmp.{name}"));
        let path = self.dir.join(&name);
        if let Err(error) = self.write_and_rename(&bytes, &temporary, &path) {
            // The original error is more useful than one from the cleanup.
            let _ = self.disk.remove_file(&temporary);
            return Err(error);
        }
        self.disk.sync_dir(&self.dir).context("sync", &self.dir)?;

        let now = self.clock.now();
        Ok(Saved {
            path,
            bytes: bytes.len() as u64,
            encode: encoded.since(started),
            sync: now.since(encoded),
            total: now.since(started),
        })
    }

    /// Loads the newest snapshot.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn load_newest(&self) -> Result<Loaded> {
        self.load(|_| true)
    }

    /// Loads the newest snapshot whose index and term match one of the WAL's snapshot records.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn load_newest_of(&self, records: &[walpb::Snapshot]) -> Result<Loaded> {
        self.load(|snapshot| {
            let metadata = &snapshot.metadata;
            let is_match = |record: &walpb::Snapshot| {
                (record.index, record.term) == (metadata.index, metadata.term)
            };
            records.iter().any(is_match)
        })
    }

    /// The highest index up to `last` in the name of a `.snap` file. Reads no file.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn newest_index(&self, last: Index) -> Result<Option<Index>> {
        let names = self.names(|_| true)?;
        let indexes = names.iter().filter_map(|name| SnapName::parse(name)).map(|name| name.index);
        Ok(indexes.filter(|index| *index <= last).max())
    }

    /// Removes the oldest matching files until `keep_max` remain. Returns the removed paths.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn purge(&self, what: Purge, keep_max: usize) -> Result<Vec<PathBuf>> {
        let names = self.names(|name| match what {
            Purge::Snapshots(last) => SnapName::parse(name).is_some_and(|name| name.index <= last),
            Purge::Databases(last) => parse_database(name).is_some_and(|index| index <= last),
        })?;
        let excess = names.len().saturating_sub(keep_max);
        names[..excess].iter().map(|name| self.remove(name)).collect()
    }

    /// Durably removes the `.snap` files and received databases with an index above `index`.
    /// Returns the removed paths.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn discard_after(&self, index: Index) -> Result<Vec<PathBuf>> {
        let index_of =
            |name: &str| SnapName::parse(name).map(|name| name.index).or(parse_database(name));
        let names = self.names(|name| index_of(name).is_some_and(|at| at > index))?;
        let removed = names.iter().map(|name| self.remove(name)).collect::<Result<Vec<_>>>()?;
        if !removed.is_empty() {
            self.disk.sync_dir(&self.dir).context("sync", &self.dir)?;
        }
        self.remove_receipts(|at| at > index)?;
        Ok(removed)
    }

    /// The directory of the files.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The file names that satisfy `accept`, sorted.
    pub(crate) fn names(&self, accept: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        let mut entries = self.disk.list(&self.dir).context("list", &self.dir)?;
        entries.retain(|entry| !entry.is_dir && accept(&entry.name));
        Ok(entries.into_iter().map(|entry| entry.name).collect())
    }

    /// Removes a listed file. A missing file is not an error, because another thread may have
    /// removed it.
    pub(crate) fn remove(&self, name: &str) -> Result<PathBuf> {
        let path = self.dir.join(name);
        match self.disk.remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed.context("remove", &path)?,
        }
        Ok(path)
    }

    /// Loads the newest snapshot that is `wanted`. As in Go, a corrupt file is renamed and skipped.
    fn load(&self, wanted: impl Fn(&Snapshot) -> bool) -> Result<Loaded> {
        let mut broken = Vec::new();
        let names = self.names(|name| SnapName::parse(name).is_some())?;

        for name in names.iter().rev() {
            let path = self.dir.join(name);
            match self.read(&path) {
                Ok(snapshot) if wanted(&snapshot) => {
                    return Ok(Loaded { snapshot: Some(snapshot), broken });
                }
                Ok(_) => {}
                Err(reason @ Error::Corrupted { .. }) => {
                    let renamed = self.dir.join(format!("{name}.broken"));
                    self.disk.rename(&path, &renamed).context("rename", &path)?;
                    broken.push(Broken { path, reason });
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Loaded { snapshot: None, broken })
    }

    /// Reads one `.snap` file. Unlike loading, this does not rename a corrupt file.
    ///
    /// # Errors
    /// [`Error::Corrupted`], [`Error::Io`].
    pub fn read(&self, path: &Path) -> Result<Snapshot> {
        let file = self.disk.open(path, OpenMode::Read).context("open", path)?;
        let len = file.len().context("read the size of", path)?;
        let len = usize::try_from(len)
            .map_err(|_| Error::corrupted(path, "a snapshot", format!("{len} bytes")))?;

        let mut bytes = vec![0; len];
        let read = file.read_at(&mut bytes, 0).context("read", path)?;
        bytes.truncate(read);
        file::decode(path, Bytes::from(bytes))
    }

    fn write_and_rename(&self, bytes: &[u8], temporary: &Path, path: &Path) -> Result<()> {
        self.write_synced(temporary, bytes)?;
        Ok(self.disk.rename(temporary, path).context("rename", temporary)?)
    }

    fn write_synced(&self, path: &Path, bytes: &[u8]) -> Result<()> {
        let file = self.disk.open(path, OpenMode::Truncate).context("create", path)?;
        file.write_at(bytes, 0).context("write", path)?;
        Ok(file.sync_all().context("sync", path)?)
    }
}
