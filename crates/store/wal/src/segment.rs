//! Open segments, and preallocation of the next one.
//!
//! A finished segment ends with its last record. The tail is preallocated to the full segment size,
//! so that appending does not change the file size. The next tail waits as `0.tmp` or `1.tmp`.
//! On a nearly full disk, segments are sparse instead, and take space only as they are written.
//!
//! This module handles files, not records. Invariant: every segment that the writer holds is
//! locked.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use env::{Disk, File, Lock, OpenMode, PathContext as _};

use crate::error::{Error, READ, Result};
use crate::name::SegmentName;
use crate::record::Source;

/// The size of a segment: 64 * 1000 * 1000 bytes, as in etcd.
pub const SEGMENT_BYTES: u64 = 64_000_000;

/// A segment's space is reserved only while the disk has room for this many segments.
pub const PREALLOCATION_SEGMENTS: u64 = 4;

/// The size of the buffer used to write or compare zeros.
const ZEROS_BYTES: usize = 1024 * 1024;

/// How a segment is preallocated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Fill {
    /// Reserve the space, as etcd does. A sync into reserved space must also persist file system
    /// metadata, so the writer puts zeros ahead of small appends where that helps.
    #[default]
    Reserve,
    /// Write all of a prepared segment as zeros, on any file system and under any load.
    Zeros,
}

/// A locked segment.
pub(crate) struct Segment {
    pub(crate) name: SegmentName,
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn File>,
}

impl Segment {
    /// Opens and locks an existing segment.
    pub(crate) fn open(disk: &dyn Disk, dir: &Path, name: SegmentName) -> Result<Self> {
        let path = dir.join(name.to_string());
        let file = disk.open(&path, OpenMode::Write).context("open", &path)?;
        lock(&*file, &path)?;
        Ok(Self { name, path, file })
    }

    /// Returns a source that reads the first `len` bytes of the segment.
    pub(crate) fn source(&self, len: u64) -> Source {
        let path = self.path.clone();
        let file = Arc::clone(&self.file);
        Source { path, sequence: self.name.sequence, file, len }
    }
}

/// Takes a segment's lock.
pub(crate) fn lock(file: &dyn File, path: &Path) -> Result<()> {
    if file.try_lock(Lock::OfdExclusive).context("lock", path)? {
        return Ok(());
    }
    Err(Error::Locked { path: path.to_path_buf() })
}

/// Preallocates the next segment, to be run on another thread. The job only accesses the disk.
pub struct PrepareJob {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) path: PathBuf,
    pub(crate) len: u64,
    /// `None` for a sparse file.
    pub(crate) fill: Option<Fill>,
    /// The last finished segment. It is seldom read, so the job evicts it from the OS page cache to
    /// make room for the database.
    pub(crate) finished: Option<Weak<dyn File>>,
}

impl PrepareJob {
    /// Creates, locks and preallocates the file.
    ///
    /// # Errors
    /// [`Error::DiskFull`], [`Error::Io`], [`Error::Locked`]. No data is lost: the WAL creates the
    /// segment itself when it needs one.
    pub fn run(self) -> Result<Prepared> {
        if let Some(finished) = self.finished.and_then(|file| file.upgrade()) {
            finished.forget_cached(0, self.len);
        }

        // Truncate, because a crash can leave a partial segment under this name.
        let file = self.disk.open(&self.path, OpenMode::Truncate).context("create", &self.path)?;
        let prepared = Prepared { disk: self.disk, path: self.path, file };
        match prepare(&prepared, self.len, self.fill) {
            Ok(()) => Ok(prepared),
            Err(error) => {
                // The original error is more useful than one from the cleanup.
                let _ = prepared.discard();
                Err(error)
            }
        }
    }
}

/// A preallocated segment, to be passed to [`Wal::accept`](crate::Wal::accept).
pub struct Prepared {
    disk: Arc<dyn Disk>,
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn File>,
}

impl Prepared {
    /// Removes the file, unless a clean-up of `*.tmp` files has done so.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn discard(self) -> Result<()> {
        match self.disk.remove_file(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => Ok(removed.context("remove", &self.path)?),
        }
    }
}

fn prepare(prepared: &Prepared, len: u64, fill: Option<Fill>) -> Result<()> {
    let Prepared { disk, path, file } = prepared;
    lock(&**file, path)?;

    let Some(fill) = fill else { return Ok(file.set_len(len).context("allocate", path)?) };
    let is_reserved = extend(&**disk, &**file, path, len)?;
    if is_reserved && fill == Fill::Zeros {
        let zeros = vec![0; ZEROS_BYTES];
        let mut offset = 0;
        while offset < len {
            let count = (len - offset).min(ZEROS_BYTES as u64) as usize;
            file.write_at(&zeros[..count], offset).context("write", path)?;
            offset += count as u64;
        }
        file.sync_all().context("sync", path)?;
    }
    Ok(())
}

/// Extends a file to `len` bytes. Returns whether their space is reserved.
pub(crate) fn extend(disk: &dyn Disk, file: &dyn File, path: &Path, len: u64) -> Result<bool> {
    let has_room = has_room(disk, path, len.saturating_mul(PREALLOCATION_SEGMENTS));
    let extended = if has_room { file.allocate(len) } else { file.set_len(len) };
    extended.context("allocate", path)?;
    Ok(has_room)
}

/// Whether the disk has `bytes` available. A failed query does not mean that it is full.
pub(crate) fn has_room(disk: &dyn Disk, path: &Path, bytes: u64) -> bool {
    disk.available(path).unwrap_or(u64::MAX) >= bytes
}

/// Zeroes everything after `offset` and extends the file to the full segment size, without syncing.
/// Leftovers of a torn write must not stay, because they would look like corruption once new
/// records partly overwrite them.
pub(crate) fn clear_tail(disk: &dyn Disk, tail: &Segment, offset: u64, len_min: u64) -> Result<()> {
    let file = &*tail.file;
    let path = &tail.path;
    let len = file.len().context("read the size of", path)?;
    let mut wanted = len;
    if offset < len_min {
        wanted = wanted.max(len_min);
    }

    let dirty = !is_zero(file, path, offset, len)?;
    if dirty {
        file.set_len(offset).context("truncate", path)?;
    }
    if dirty || wanted > len {
        match extend(disk, file, path, wanted) {
            // New records may still fit on a full disk.
            Ok(_) | Err(Error::DiskFull { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Whether the file has only zeros from `offset` up to `len`.
fn is_zero(file: &dyn File, path: &Path, mut offset: u64, len: u64) -> Result<bool> {
    let mut buffer = vec![0; ZEROS_BYTES.min(len.saturating_sub(offset) as usize)];
    let zeros = buffer.clone();
    while offset < len {
        let read = file.read_at(&mut buffer, offset).context(READ, path)?;
        if read == 0 {
            break;
        }
        if buffer[..read] != zeros[..read] {
            return Ok(false);
        }
        offset += read as u64;
    }
    Ok(true)
}
