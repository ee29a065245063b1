//! Databases received from a peer: `.snap.db` files (spec/snap.md 4.4), and the directory's upkeep.
//!
//! A database goes to a `tmp*` file piece by piece, and gets its name when it is whole and durable.
//! Knows nothing of what is in it.
//!
//! Invariant: before it gets its name, a receipt with its CRC is durable; it is installed only as it was
//! received. One without a receipt is etcd's, and is taken as it is.

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use env::{File, Monotonic, OpenMode};
use types::Index;

use crate::error::{Context, Error, Result};
use crate::name;
use crate::snapshots::Snapshots;

/// How many unfinished databases may lie in the directory at once.
const UNFINISHED_MAX: u32 = 1000;

/// After as many bytes they are made durable: who shares the disk would else have to wait until all
/// of them are, which takes seconds for a large database.
const SYNC_BYTES: u64 = 16 << 20;

/// How many bytes are read at once to compare a database with its receipt.
const READ_BYTES: usize = 256 << 10;

/// What receiving did, for metrics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Received {
    /// The file.
    pub path: PathBuf,
    /// Bytes received.
    pub bytes: u64,
    /// How long the syncs took.
    pub sync: Duration,
    /// How long all of it took, from the writer's creation.
    pub total: Duration,
}

/// Takes a database in pieces. Dropped before [`finish`](Self::finish), it removes its file.
pub struct DatabaseWriter {
    snapshots: Snapshots,
    file: Arc<dyn File>,
    temporary: PathBuf,
    index: Index,
    bytes: u64,
    crc: u32,
    /// How many bytes are durable, and how long that took.
    synced: u64,
    sync: Duration,
    started: Monotonic,
    finished: bool,
}

impl Snapshots {
    /// Begins to receive the database that belongs to the snapshot at `index`.
    ///
    /// # Errors
    /// [`Error::DiskFull`], [`Error::Io`].
    pub fn receive(&self, index: Index) -> Result<DatabaseWriter> {
        let (temporary, file) = self.create_temporary(index)?;
        Ok(DatabaseWriter {
            snapshots: self.clone(),
            file,
            temporary,
            index,
            bytes: 0,
            crc: 0,
            synced: 0,
            sync: Duration::ZERO,
            started: self.clock.now(),
            finished: false,
        })
    }

    /// Where the database received at `index` is.
    ///
    /// # Errors
    /// [`Error::NoDatabase`], [`Error::Io`].
    pub fn database(&self, index: Index) -> Result<PathBuf> {
        let path = self.dir.join(name::database(index));
        if self.disk.exists(&path).context("look for", &path)? {
            return Ok(path);
        }
        Err(Error::NoDatabase { index })
    }

    /// Makes the database received at `index` the live one, `db`, in place of what is there.
    ///
    /// # Errors
    /// [`Error::NoDatabase`], [`Error::Io`]; [`Error::Corrupted`] when it is not what was received.
    pub fn install_database(&self, index: Index) -> Result<PathBuf> {
        let from = self.database(index)?;
        self.check_received(&from, index)?;
        let to = self.dir.join("db");
        self.disk.rename(&from, &to).context("rename", &from)?;
        self.disk.sync_dir(&self.dir).context("sync", &self.dir)?;
        self.remove_receipts(|at| at == index)?;
        Ok(to)
    }

    fn receipts(&self, of: impl Fn(Index) -> bool) -> Result<Vec<String>> {
        self.names(|name| name::parse_receipt(name).is_some_and(&of))
    }

    pub(crate) fn remove_receipts(&self, of: impl Fn(Index) -> bool) -> Result<()> {
        self.receipts(of)?.iter().try_for_each(|name| self.remove(name).map(drop))
    }

    /// There may be several receipts: two members' files of the same index differ.
    fn check_received(&self, path: &Path, index: Index) -> Result<()> {
        let receipts = self.receipts(|at| at == index)?;
        let Some(receipt) = receipts.first() else { return Ok(()) };
        let file = self.disk.open(path, OpenMode::Read).context("open", path)?;
        let (mut buffer, mut offset, mut crc) = (vec![0; READ_BYTES], 0, 0);
        while let len @ 1.. = file.read_at(&mut buffer, offset).context("read", path)? {
            crc = crc32c::crc32c_append(crc, &buffer[..len]);
            offset += len as u64;
        }
        if receipts.contains(&name::receipt(index, crc)) {
            return Ok(());
        }
        Err(Error::corrupted(path, format!("the crc in {receipt}"), format!("crc {crc:08x}")))
    }

    /// Removes received databases of an index below `index`: the member has applied that one, and so
    /// they will never be installed. Returns which.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn release_databases(&self, index: Index) -> Result<Vec<PathBuf>> {
        let is_old = |name: &str| name::parse_database(name).is_some_and(|at| at < index);
        let removed =
            self.names(is_old)?.iter().map(|name| self.remove(name)).collect::<Result<_>>()?;
        self.remove_receipts(|at| at < index)?;
        Ok(removed)
    }

    /// Removes what an earlier process left unfinished: received databases (`tmp*`), defragmentations
    /// and receipts for nothing (`db.tmp*`). Only before anything of this process is under way. Returns
    /// which.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn clean(&self) -> Result<Vec<PathBuf>> {
        let is_left = |name: &str| match name::parse_receipt(name) {
            Some(index) => matches!(self.database(index), Err(Error::NoDatabase { .. })),
            None => name.starts_with("tmp") || name.starts_with("db.tmp"),
        };
        self.names(is_left)?.iter().map(|name| self.remove(name)).collect()
    }

    fn create_temporary(&self, index: Index) -> Result<(PathBuf, Arc<dyn File>)> {
        for attempt in 0..UNFINISHED_MAX {
            let path = self.dir.join(format!("tmp.{:x}.{attempt}", index.0));
            match self.disk.open(&path, OpenMode::CreateNew) {
                Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
                outcome => return Ok((path.clone(), outcome.context("create", &path)?)),
            }
        }
        let source = std::io::Error::from(std::io::ErrorKind::QuotaExceeded);
        Err(source).context("create one more tmp* file in", &self.dir)
    }
}

impl DatabaseWriter {
    /// Appends a piece.
    ///
    /// # Errors
    /// [`Error::DiskFull`], [`Error::Io`]; the writer is of no more use then.
    pub fn write(&mut self, piece: &[u8]) -> Result<()> {
        self.file.write_at(piece, self.bytes).context("write", &self.temporary)?;
        self.bytes += piece.len() as u64;
        self.crc = crc32c::crc32c_append(self.crc, piece);
        if self.bytes >= self.synced + SYNC_BYTES {
            self.sync(|file| file.sync_data())?;
        }
        Ok(())
    }

    fn sync(&mut self, sync: impl FnOnce(&dyn File) -> std::io::Result<()>) -> Result<()> {
        let before = self.snapshots.clock.now();
        sync(&*self.file).context("sync", &self.temporary)?;
        self.sync += self.snapshots.clock.now().since(before);
        self.synced = self.bytes;
        Ok(())
    }

    /// Bytes so far.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Makes the database durable under its name. One that is there already is kept, and this one
    /// dropped: they are of the same index, and of the same history if each start has called
    /// [`Snapshots::discard_behind`].
    ///
    /// # Errors
    /// [`Error::DiskFull`], [`Error::Io`].
    pub fn finish(mut self) -> Result<Received> {
        self.sync(|file| file.sync_all())?;
        let disk = Arc::clone(&self.snapshots.disk);
        let dir = &self.snapshots.dir;
        let path = dir.join(name::database(self.index));
        let _naming = self.snapshots.naming.lock().unwrap_or_else(PoisonError::into_inner);
        if !disk.exists(&path).context("look for", &path)? {
            let receipt = dir.join(name::receipt(self.index, self.crc));
            disk.open(&receipt, OpenMode::Create).context("create", &receipt)?;
            disk.sync_dir(dir).context("sync", dir)?;
            disk.rename(&self.temporary, &path).context("rename", &self.temporary)?;
            self.finished = true;
        }
        // Who named the one that is there may have failed to sync that.
        disk.sync_dir(dir).context("sync", dir)?;
        let total = self.snapshots.clock.now().since(self.started);
        Ok(Received { path, bytes: self.bytes, sync: self.sync, total })
    }
}

impl Drop for DatabaseWriter {
    fn drop(&mut self) {
        if !self.finished {
            // What stays behind is removed by the next start.
            let _ = self.snapshots.disk.remove_file(&self.temporary);
        }
    }
}
