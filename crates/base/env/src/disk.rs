//! The file system interface that the higher layers use.
//!
//! Assumptions about the storage: until a sync of its file returns, a write may be torn at any
//! 512-byte sector and reordered with any other write; a rename, creation or removal may be lost
//! until the directory is synced; after a failed sync, the state of earlier writes is unknown.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::WallTime;

/// How to open a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for reading and writing.
    Write,
    /// Opens for reading and writing; creates the file with mode 0600 if it is missing.
    Create,
    /// Creates the file with mode 0600 for reading and writing; fails if it exists.
    CreateNew,
    /// Opens for reading and writing; creates the file with mode 0600, or truncates it.
    Truncate,
}

/// The advisory locks that etcd takes on its files (docs/dev/formats/bbolt.md,
/// docs/dev/formats/wal.md).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lock {
    /// BSD `flock`, exclusive: the database file.
    FlockExclusive,
    /// BSD `flock`, shared: a read-only open of the database file.
    FlockShared,
    /// An open-file-description write lock on the whole file, or `flock` on a system without such
    /// locks: WAL segments.
    OfdExclusive,
}

/// The size, type and permissions of a file or directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Metadata {
    /// The size in bytes.
    pub len: u64,
    /// Whether the path is a directory.
    pub is_dir: bool,
    /// The permission bits (`0o777` part).
    pub mode: u32,
}

/// The attributes in which a file can differ from its copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Inode {
    /// Unique within a file system, but reused after a removal.
    pub number: u64,
    /// `None` if the file system does not store it.
    pub created: Option<WallTime>,
    /// The time of the last write.
    pub modified: Option<WallTime>,
}

/// A mounted file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Volume {
    /// Equal for paths that share their free space.
    pub id: u64,
    /// The total size in bytes; `u64::MAX` if unknown.
    pub size: u64,
    /// The free bytes that are not available, such as those that are reserved for root.
    pub reserved: u64,
}

/// A directory entry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DirEntry {
    /// The name, without the directory. Names that are not UTF-8 are not listed.
    pub name: String,
    /// Whether the entry is a directory.
    pub is_dir: bool,
}

/// A file system: the real one, or the simulator's.
pub trait Disk: Send + Sync + 'static {
    /// Opens a file.
    ///
    /// # Errors
    /// Any OS error; `AlreadyExists` for [`OpenMode::CreateNew`].
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;

    /// Creates a directory and its parents with mode 0700. An existing directory is left unchanged.
    ///
    /// # Errors
    /// Any OS error.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Renames a file or directory, replacing an existing file. The rename is not durable until
    /// [`sync_dir`](Self::sync_dir).
    ///
    /// # Errors
    /// Any OS error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// Any OS error.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory and its contents.
    ///
    /// # Errors
    /// Any OS error.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Lists a directory, sorted by name.
    ///
    /// # Errors
    /// Any OS error; `NotFound` if the directory does not exist.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;

    /// Returns the metadata of a path.
    ///
    /// # Errors
    /// Any OS error; `NotFound` if the path does not exist.
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;

    /// Makes the entries of a directory durable. The empty path, which is the parent of a bare file
    /// name, means the working directory.
    ///
    /// # Errors
    /// Any OS error. A failed sync must not be retried.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;

    /// Like [`sync_dir`](Self::sync_dir), for a directory that the operator owns. One that this
    /// process may not read, or whose file system cannot sync it, is skipped.
    ///
    /// # Errors
    /// Any other error of the sync.
    fn sync_dir_if_permitted(&self, path: &Path) -> io::Result<()> {
        use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
        self.sync_dir(path).or_else(|error| match error.kind() {
            PermissionDenied | InvalidInput | Unsupported | ReadOnlyFilesystem => Ok(()),
            _ => Err(error),
        })
    }

    /// The bytes that this process can still use on the file system that holds a path; `u64::MAX` if
    /// unknown.
    ///
    /// # Errors
    /// Any OS error.
    fn available(&self, path: &Path) -> io::Result<u64>;

    /// The number of files that can still be created on the file system that holds a path;
    /// `u64::MAX` if unknown.
    ///
    /// # Errors
    /// Any OS error.
    fn available_inodes(&self, path: &Path) -> io::Result<u64>;

    /// The file system that holds a path.
    ///
    /// # Errors
    /// Any OS error.
    fn volume(&self, path: &Path) -> io::Result<Volume>;

    /// Whether the file system that holds a path is known to sync an overwritten block more cheaply
    /// than a preallocated one. That is false with copy-on-write, and in memory.
    fn has_cheap_overwrites(&self, path: &Path) -> bool;

    /// The target of a symbolic link, which need not exist.
    ///
    /// # Errors
    /// Any OS error; `InvalidInput` if the path is not a link.
    fn read_link(&self, path: &Path) -> io::Result<PathBuf>;

    /// The inode of a path.
    ///
    /// # Errors
    /// Any OS error; `Unsupported` without inodes.
    fn inode(&self, path: &Path) -> io::Result<Inode>;

    /// The content of a pipe, such as a shell's `<(command)`; `None` for any other path. A pipe can be
    /// read only once, so later calls in the process return the same bytes.
    ///
    /// # Errors
    /// Any OS error; `FileTooLarge` beyond `bytes_max`.
    fn read_pipe(&self, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>>;

    /// Whether the path exists.
    ///
    /// # Errors
    /// Any OS error except `NotFound`.
    fn exists(&self, path: &Path) -> io::Result<bool> {
        match self.metadata(path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// An open file. Dropping the last reference closes the file and releases its locks.
pub trait File: Send + Sync + 'static {
    /// Reads at an offset and returns the number of bytes read, which is short only at the end of
    /// the file.
    ///
    /// # Errors
    /// Any OS error.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Like [`read_at`](Self::read_at), but appends up to `len` bytes to `buffer`. That saves
    /// zeroing them first.
    ///
    /// # Errors
    /// Any OS error, after which the appended bytes are unspecified.
    fn read_to_vec_at(&self, buffer: &mut Vec<u8>, len: usize, offset: u64) -> io::Result<usize> {
        let start = buffer.len();
        buffer.resize(start + len, 0);
        let count = self.read_at(&mut buffer[start..], offset)?;
        buffer.truncate(start + count);
        Ok(count)
    }

    /// Writes all buffers contiguously, starting at an offset.
    ///
    /// # Errors
    /// Any OS error; any part of the data may have been written.
    fn write_vectored_at(&self, buffers: &[IoSlice<'_>], offset: u64) -> io::Result<()>;

    /// Makes the content and the size durable (`fdatasync`).
    ///
    /// # Errors
    /// Any OS error. A failed sync must never be retried on this file.
    fn sync_data(&self) -> io::Result<()>;

    /// Makes the content and the metadata durable (`fsync`).
    ///
    /// # Errors
    /// Any OS error. A failed sync must never be retried on this file.
    fn sync_all(&self) -> io::Result<()>;

    /// The size in bytes.
    ///
    /// # Errors
    /// Any OS error.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file is empty.
    ///
    /// # Errors
    /// As [`len`](Self::len).
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates the file to `len` bytes, or extends it with zeros.
    ///
    /// # Errors
    /// Any OS error.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Preallocates the first `len` bytes, extending the file if needed; new bytes read as zeros.
    /// Falls back to [`set_len`](Self::set_len) if the file system does not support preallocation.
    ///
    /// # Errors
    /// Any OS error; `StorageFull` if there is not enough space.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// Returns the space of a range to the file system. The range then reads as zeros, and the
    /// file's size stays.
    ///
    /// # Errors
    /// Any OS error; `Unsupported` if the file system cannot do that.
    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()>;

    /// Tries to take a lock without blocking; returns `false` if a conflicting lock is held.
    ///
    /// # Errors
    /// Any OS error.
    fn try_lock(&self, lock: Lock) -> io::Result<bool>;

    /// Whether another handle holds [`Lock::OfdExclusive`]. Takes no lock, so it cannot make that
    /// handle's [`try_lock`](Self::try_lock) fail.
    ///
    /// # Errors
    /// Any OS error; `Unsupported` on a system without such locks.
    fn is_ofd_locked(&self) -> io::Result<bool>;

    /// Advises the OS to drop a range from its page cache.
    fn forget_cached(&self, offset: u64, len: u64);

    /// Advises the OS to start reading a range into its page cache, without waiting for it.
    fn read_ahead(&self, offset: u64, len: u64);

    /// Like [`read_at`](Self::read_at), but does not wait for the device if the OS can tell.
    ///
    /// # Errors
    /// As `read_at`; `WouldBlock` if a part of the range is not in the OS page cache.
    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_at(buffer, offset)
    }

    /// Whether [`read_cached_at`](Self::read_cached_at) fails instead of waiting for the device.
    /// It may be true until the first such read has shown otherwise.
    fn reports_cache_misses(&self) -> bool;

    /// Declares that the content is not needed once this handle is closed. If the file is large, is
    /// locked by this handle, and has no name and no other reader by then, its space is freed in
    /// small steps in the background: freeing gigabytes at once delays the syncs of other files.
    fn free_gradually(&self);

    /// Starts to notice other processes that open the file, for [`is_unreachable`](Self::is_unreachable).
    /// That outlasts this handle.
    fn watch_readers(&self);

    /// Whether the file has no name and no other reader, so that it can be truncated. Ends the
    /// [watch](Self::watch_readers), and returns `false` without one or in any other doubt. Blocks.
    fn is_unreachable(&self) -> bool;

    /// Writes all bytes at an offset.
    ///
    /// # Errors
    /// As [`write_vectored_at`](Self::write_vectored_at).
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.write_vectored_at(&[IoSlice::new(bytes)], offset)
    }

    /// Fills the buffer from an offset.
    ///
    /// # Errors
    /// As [`read_at`](Self::read_at); `UnexpectedEof` if the file is too short.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if self.read_at(buffer, offset)? == buffer.len() {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::UnexpectedEof, "unexpected end of file"))
    }
}
