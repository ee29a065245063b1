//! Errors of the storage engine.
//!
//! Invariant: invalid bytes in a file never cause a panic; they cause [`Error::Corrupted`].

use std::borrow::Cow;
use std::io;
use std::path::{Path, PathBuf};

/// The action of a failed read, which [`Error::is_unreadable`] recognizes.
pub(crate) const READ: &str = "read";

/// The result of a file operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation on a file failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A system call failed. After a failed write or sync, the [`Writer`](crate::Writer) is
    /// poisoned and the process must exit, as etcd does.
    #[error("{action} {}: {source}", file.display())]
    Io {
        /// The affected file.
        file: PathBuf,
        /// The failed operation, as a verb in the present tense.
        action: &'static str,
        /// The OS error.
        source: io::Error,
    },
    /// Another process, or another handle in this process, holds the lock. Each
    /// [`open`](crate::open) tries once, so the caller must wait and retry.
    #[error("the file {} is locked by another process", file.display())]
    Locked {
        /// The locked file.
        file: PathBuf,
    },
    /// The file contains bytes that no correct writer produces.
    #[error("{} is corrupted at offset {offset}: expected {expected}, found {found}", file.display())]
    Corrupted {
        /// The corrupt file.
        file: PathBuf,
        /// The byte offset in the file.
        offset: u64,
        /// A description of what the format requires.
        expected: Cow<'static, str>,
        /// A description of what was found.
        found: String,
    },
    /// An earlier write or sync failed, or a prepared commit was never finished, so the writer's
    /// state is unknown.
    #[error("an earlier commit failed or is unfinished; no further writes are accepted")]
    Poisoned,
    /// There is no such bucket.
    #[error("bucket {0:?} not found")]
    BucketNotFound(String),
    /// A key or bucket name is empty or longer than [`KEY_BYTES_MAX`](crate::KEY_BYTES_MAX).
    #[error("a key of {0} bytes cannot be stored")]
    KeySize(usize),
    /// A value has more than [`VALUE_BYTES_MAX`](crate::VALUE_BYTES_MAX) bytes.
    #[error("a value of {0} bytes cannot be stored")]
    ValueSize(usize),
    /// [`Options::page_size`](crate::Options::page_size) is not a supported power of two.
    #[error("{0} is not a valid page size")]
    PageSize(usize),
}

impl Error {
    /// Whether the file is corrupt, so that a retry cannot help.
    #[must_use]
    pub const fn is_damage(&self) -> bool {
        matches!(self, Self::Corrupted { .. })
    }

    /// Whether reading the file failed with an OS error. A retry may succeed.
    #[must_use]
    pub fn is_unreadable(&self) -> bool {
        matches!(self, Self::Io { action, .. } if *action == READ)
    }

    /// Whether a [non-blocking cursor](crate::Cursor::non_blocking) needed a page from the device.
    #[must_use]
    pub fn would_block(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::WouldBlock)
    }

    /// Whether the disk is full or its quota is exceeded.
    pub(crate) fn is_disk_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Io { source, .. } if matches!(source.kind(), StorageFull | QuotaExceeded))
    }

    /// Wraps the OS error of an action on a file.
    pub(crate) fn io(file: &Path, action: &'static str, source: io::Error) -> Self {
        Self::Io { file: file.to_path_buf(), action, source }
    }

    /// The error for a missing bucket.
    pub(crate) fn no_bucket(name: &[u8]) -> Self {
        Self::BucketNotFound(String::from_utf8_lossy(name).into_owned())
    }
}

/// Corruption inside a page, not yet associated with a file offset.
#[derive(Debug)]
pub(crate) struct Fault {
    /// Bytes from the start of the page.
    pub(crate) offset: u64,
    pub(crate) expected: Cow<'static, str>,
    pub(crate) found: String,
}

impl Fault {
    pub(crate) fn new(
        offset: impl TryInto<u64>,
        expected: impl Into<Cow<'static, str>>,
        found: impl ToString,
    ) -> Self {
        let offset = offset.try_into().unwrap_or(0);
        Self { offset, expected: expected.into(), found: found.to_string() }
    }

    /// Converts the fault into an error, given the page's offset in the file.
    pub(crate) fn at(self, file: &Path, page_offset: u64) -> Error {
        Error::Corrupted {
            file: file.to_path_buf(),
            offset: page_offset.saturating_add(self.offset),
            expected: self.expected,
            found: self.found,
        }
    }
}
