//! WAL errors.

use std::io;
use std::path::{Path, PathBuf};

use env::PathError;
use types::Index;

/// The action of a failed read, which [`Error::is_unreadable`] recognizes.
pub(crate) const READ: &str = "read";

/// A WAL error.
///
/// [`Io`](Self::Io), [`DiskFull`](Self::DiskFull) and [`Poisoned`](Self::Poisoned) are fatal: the
/// process must stop without acknowledging anything that was not already flushed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A system call failed.
    #[error("{action} {}: {source}", path.display())]
    Io {
        /// The failed operation, as a verb in the present tense.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The OS error.
        source: io::Error,
    },
    /// There is no disk space for the WAL to grow.
    #[error("{action} {}: no space left on device", path.display())]
    DiskFull {
        /// The failed operation, as a verb in the present tense.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
    },
    /// An earlier write or sync failed, so the state of the file is unknown.
    #[error("wal: an earlier write failed; no further writes are accepted")]
    Poisoned,
    /// The directory already contains a WAL.
    #[error("wal: {} already contains a WAL", dir.display())]
    Exists {
        /// The WAL directory.
        dir: PathBuf,
    },
    /// No segment covers the entries after the requested snapshot.
    #[error("wal: file not found which matches the snapshot index '{index}' in {}", dir.display())]
    NotFound {
        /// The snapshot's index.
        index: Index,
        /// The WAL directory.
        dir: PathBuf,
    },
    /// Another process, or another [`Wal`](crate::Wal) in this process, has locked the segment.
    #[error("wal: {} is locked by another process", path.display())]
    Locked {
        /// The locked segment.
        path: PathBuf,
    },
    /// The last record was only partly written; [`repair`](crate::repair) truncates it.
    #[error("wal: unexpected end in {} at offset {offset}", file.display())]
    Torn {
        /// The last segment.
        file: PathBuf,
        /// The offset of the torn record, which is the end of the valid records.
        offset: u64,
    },
    /// The bytes on disk differ from what was written.
    #[error("wal: {} is corrupted at offset {offset}: expected {expected}, found {found}", file.display())]
    Corrupted {
        /// The corrupt segment.
        file: PathBuf,
        /// The offset of the corrupt record.
        offset: u64,
        /// A description of what was expected.
        expected: String,
        /// A description of what was found.
        found: String,
    },
    /// Entries are missing. This happens when reading from a snapshot older than one received from
    /// a peer, because the WAL lacks the entries that the received snapshot skipped.
    #[error("wal: slice bounds out of range: {} at offset {offset} has entry {found}, expected {expected}", file.display())]
    Gap {
        /// The segment that holds the entry after the gap.
        file: PathBuf,
        /// The offset of that entry's record.
        offset: u64,
        /// The highest index that would be valid there.
        expected: Index,
        /// The index that was found.
        found: Index,
    },
    /// A snapshot received from a peer superseded the entries, which either end before it or were
    /// never committed. The WAL can be opened at that snapshot, but not at an older one.
    #[error("wal: {} continues at offset {offset} from a snapshot at index {index}, whose file is missing or corrupt", file.display())]
    Bypassed {
        /// The segment that holds the snapshot record.
        file: PathBuf,
        /// The offset of the snapshot record.
        offset: u64,
        /// The snapshot's index.
        index: Index,
    },
    /// The WAL ends before an entry that it is known to have held. The WAL was not modified.
    #[error("wal: {} ends at offset {offset} with entry {last}, but entries up to {needed} were stored", file.display())]
    Short {
        /// The segment that ends too early.
        file: PathBuf,
        /// The offset at which its records end.
        offset: u64,
        /// The index of the last entry in the WAL.
        last: Index,
        /// The highest index known to have been stored.
        needed: Index,
    },
    /// The WAL has no record of the requested snapshot.
    #[error("wal: snapshot not found: {} ends at offset {offset} without a snapshot record at index {index}", file.display())]
    SnapshotNotFound {
        /// The last segment.
        file: PathBuf,
        /// The offset at which its records end.
        offset: u64,
        /// The snapshot's index.
        index: Index,
    },
    /// The WAL has a snapshot record with the requested index but a different term.
    #[error("wal: snapshot mismatch: the record at offset {offset} of {} has a different term", file.display())]
    SnapshotMismatch {
        /// The segment that holds the record.
        file: PathBuf,
        /// The offset of the record.
        offset: u64,
    },
    /// The requested entries are covered by the snapshot at which the WAL was opened, or their
    /// segments were released.
    #[error("wal: entries before {first} are compacted")]
    Compacted {
        /// The first entry that can be read.
        first: Index,
    },
}

/// The result of a WAL operation.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Whether data is missing or corrupt, so that the WAL's contents are unknown.
    #[must_use]
    pub const fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Corrupted { .. }
                | Self::Torn { .. }
                | Self::Gap { .. }
                | Self::Bypassed { .. }
                | Self::Short { .. }
                | Self::NotFound { .. }
                | Self::SnapshotNotFound { .. }
                | Self::SnapshotMismatch { .. }
        )
    }

    /// Whether reading a segment failed with an OS error. A retry may succeed.
    #[must_use]
    pub fn is_unreadable(&self) -> bool {
        matches!(self, Self::Io { action, .. } if *action == READ)
    }

    /// Wraps the OS error of an action on a path.
    pub(crate) fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        let path = path.to_path_buf();
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                Self::DiskFull { action, path }
            }
            _ => Self::Io { action, path, source },
        }
    }

    /// The error for a directory in which no segment covers the entries after `index`.
    pub(crate) fn not_found(dir: &Path, index: Index) -> Self {
        Self::NotFound { index, dir: dir.to_path_buf() }
    }

    /// The error for corruption in the record at `offset`.
    pub(crate) fn corrupted(
        file: &Path,
        offset: u64,
        expected: impl Into<String>,
        found: impl Into<String>,
    ) -> Self {
        let file = file.to_path_buf();
        Self::Corrupted { file, offset, expected: expected.into(), found: found.into() }
    }
}

impl From<PathError> for Error {
    fn from(error: PathError) -> Self {
        Self::io(error.action, &error.path, error.source)
    }
}
