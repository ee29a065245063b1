//! Databases received from a peer (`.snap.db` files, docs/dev/formats/snapshot.md), and directory
//! cleanup.
//!
//! A database is streamed into a `tmp*` file and renamed once it is complete and durable. Its
//! contents are not interpreted.
//!
//! Invariant: a receipt with the database's CRC is durable before the rename, and the database is
//! installed only if it still matches. A database without a receipt was received by Go etcd and is
//! installed unchecked.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use env::{File, Monotonic, OpenMode, PathContext as _, SyncStep};
use types::{Index, locked};

use crate::error::{Error, Result};
use crate::name;
use crate::snapshots::Snapshots;

/// The maximum number of unfinished databases in the directory at once.
const UNFINISHED_MAX: u32 = 1000;

/// The disk space that a transfer leaves for the member's own writes, whose failure is fatal. It
/// also leaves a 256th of the database's size, for the page checksums.
const RESERVE_BYTES: u64 = 8 << 20;
/// The free space is checked once in this many bytes.
const CHECK_BYTES: u64 = 1 << 20;

/// The buffer size for checking a database against its receipt.
const READ_BYTES: usize = 256 << 10;

/// Statistics of a received database, for metrics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Received {
    /// The path of the `.snap.db` file.
    pub path: PathBuf,
    /// Bytes received.
    pub bytes: u64,
    /// The total duration of the syncs.
    pub sync: Duration,
    /// The time from the writer's creation to completion.
    pub total: Duration,
}

/// Writes a received database chunk by chunk. Dropping the writer before [`finish`](Self::finish)
/// removes its file.
pub struct DatabaseWriter {
    snapshots: Snapshots,
    file: Arc<dyn File>,
    temporary: PathBuf,
    index: Index,
    bytes: u64,
    crc: u32,
    /// The number of bytes synced so far.
    synced: u64,
    sync_step: SyncStep,
    sync: Duration,
    started: Monotonic,
    /// The file has its final name, so the drop must not remove it.
    finished: bool,
}

impl Snapshots {
    /// Starts receiving the database of the snapshot at `index`.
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
            sync_step: SyncStep::default(),
            sync: Duration::ZERO,
            started: self.clock.now(),
            finished: false,
        })
    }

    /// The path of the database received at `index`.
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

    /// Renames the database received at `index` to `db`, replacing the live database.
    ///
    /// # Errors
    /// [`Error::NoDatabase`], [`Error::Io`]; [`Error::Corrupted`] if the file does not match its
    /// receipt.
    pub fn install_database(&self, index: Index) -> Result<PathBuf> {
        let from = self.database(index)?;
        self.check_received(&from, index)?;

        let to = self.dir.join(data_dir::DATABASE_FILE);
        self.disk.rename(&from, &to).context("rename", &from)?;
        self.disk.sync_dir(&self.dir).context("sync", &self.dir)?;

        // Until the rename is durable, a crash can bring back the file that the receipt protects.
        self.remove_receipts(|at| at == index)?;
        Ok(to)
    }

    fn receipts(&self, accept: impl Fn(Index) -> bool) -> Result<Vec<String>> {
        self.names(|name| name::parse_receipt(name).is_some_and(&accept))
    }

    pub(crate) fn remove_receipts(&self, accept: impl Fn(Index) -> bool) -> Result<()> {
        for name in self.receipts(accept)? {
            self.remove(&name)?;
        }
        Ok(())
    }

    /// Checks a database against its receipts. There may be several, because different members send
    /// different files for the same index.
    fn check_received(&self, path: &Path, index: Index) -> Result<()> {
        let receipts = self.receipts(|at| at == index)?;
        let Some(receipt) = receipts.first() else { return Ok(()) };

        let file = self.disk.open(path, OpenMode::Read).context("open", path)?;
        let mut buffer = vec![0; READ_BYTES];
        let mut offset = 0;
        let mut crc = 0;
        while let len @ 1.. = file.read_at(&mut buffer, offset).context("read", path)? {
            crc = crc32c::crc32c_append(crc, &buffer[..len]);
            offset += len as u64;
        }

        if receipts.contains(&name::receipt(index, crc)) {
            return Ok(());
        }
        Err(Error::corrupted(path, format!("the crc in {receipt}"), format!("crc {crc:08x}")))
    }

    /// Removes received databases below the applied index `index`, which will never be installed.
    /// Returns the removed paths.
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

    /// Removes an earlier process's leftovers: partly received databases (`tmp*`), and unfinished
    /// defragmentations and orphaned receipts (`db.tmp*`). Call it only before this process starts
    /// such work. Returns the removed paths.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn clean(&self) -> Result<Vec<PathBuf>> {
        let is_leftover = |name: &str| match name::parse_receipt(name) {
            Some(index) => matches!(self.database(index), Err(Error::NoDatabase { .. })),
            None => name.starts_with("tmp") || name.starts_with("db.tmp"),
        };
        self.names(is_leftover)?.iter().map(|name| self.remove(name)).collect()
    }

    /// Creates a file under the first unused name, since transfers of one index can overlap.
    fn create_temporary(&self, index: Index) -> Result<(PathBuf, Arc<dyn File>)> {
        for attempt in 0..UNFINISHED_MAX {
            let path = self.dir.join(format!("tmp.{:x}.{attempt}", index.0));
            match self.disk.open(&path, OpenMode::CreateNew) {
                Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
                outcome => return Ok((path.clone(), outcome.context("create", &path)?)),
            }
        }
        let source = std::io::Error::from(std::io::ErrorKind::QuotaExceeded);
        Ok(Err(source).context("create one more tmp* file in", &self.dir)?)
    }
}

impl DatabaseWriter {
    /// Appends a chunk.
    ///
    /// # Errors
    /// [`Error::DiskFull`], shortly before the disk is full; [`Error::Io`]. The writer must not be
    /// used afterwards.
    pub fn write(&mut self, chunk: &[u8]) -> Result<()> {
        self.check_space(chunk.len() as u64)?;
        self.file.write_at(chunk, self.bytes).context("write", &self.temporary)?;
        self.bytes += chunk.len() as u64;
        self.crc = crc32c::crc32c_append(self.crc, chunk);

        if self.bytes >= self.synced + self.sync_step.bytes() {
            self.sync(|file| file.sync_data())?;
        }
        Ok(())
    }

    /// Fails if writing `len` more bytes would leave less than the reserve.
    fn check_space(&self, len: u64) -> Result<()> {
        let end = self.bytes + len;
        let is_due = self.bytes.next_multiple_of(CHECK_BYTES) < end;
        if !is_due {
            return Ok(());
        }

        // A failed query does not mean that the disk is full.
        let available = self.snapshots.disk.available(&self.snapshots.dir).unwrap_or(u64::MAX);
        if available < len + RESERVE_BYTES + end / 256 {
            return Err(Error::DiskFull { action: "write", path: self.temporary.clone() });
        }
        Ok(())
    }

    fn sync(&mut self, sync: impl FnOnce(&dyn File) -> std::io::Result<()>) -> Result<()> {
        let before = self.snapshots.clock.now();
        sync(&*self.file).context("sync", &self.temporary)?;
        let took = self.snapshots.clock.now().since(before);
        self.sync += took;
        self.sync_step.record(took);
        self.synced = self.bytes;
        Ok(())
    }

    /// The number of bytes written so far.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Makes the database durable under its final name. If that file already exists, it is kept and
    /// this one is discarded: both have the same index, and the same history provided that every
    /// start calls [`Snapshots::discard_after`].
    ///
    /// # Errors
    /// [`Error::DiskFull`], [`Error::Io`].
    pub fn finish(mut self) -> Result<Received> {
        self.sync(|file| file.sync_all())?;

        let disk = Arc::clone(&self.snapshots.disk);
        let dir = &self.snapshots.dir;
        let path = dir.join(name::database(self.index));
        // The lock spans the check and the rename, so that two transfers of one index cannot both
        // find the name free.
        let _guard = locked(&self.snapshots.rename_lock);
        if !disk.exists(&path).context("look for", &path)? {
            // The receipt is durable first, because a database without one is installed unchecked.
            let receipt = dir.join(name::receipt(self.index, self.crc));
            disk.open(&receipt, OpenMode::Create).context("create", &receipt)?;
            disk.sync_dir(dir).context("sync", dir)?;
            disk.rename(&self.temporary, &path).context("rename", &self.temporary)?;
            self.finished = true;
        }
        // Sync even if the file existed: its writer may have failed to sync the directory.
        disk.sync_dir(dir).context("sync", dir)?;

        let total = self.snapshots.clock.now().since(self.started);
        Ok(Received { path, bytes: self.bytes, sync: self.sync, total })
    }
}

impl Drop for DatabaseWriter {
    fn drop(&mut self) {
        if !self.finished {
            // If this fails, the next start removes the file.
            let _ = self.snapshots.disk.remove_file(&self.temporary);
        }
    }
}
