//! Snapshot directory errors.

use std::io;
use std::path::{Path, PathBuf};

use env::PathError;
use types::Index;

/// A failed operation on the snapshot directory.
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
    /// There is no disk space left.
    #[error("{action} {}: no space left on device", path.display())]
    DiskFull {
        /// The failed operation, as a verb in the present tense.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
    },
    /// No database was received at this index.
    #[error("snap: snapshot file doesn't exist")]
    NoDatabase {
        /// The snapshot's index.
        index: Index,
    },
    /// The bytes differ from what was written.
    #[error("snap: {} is corrupted at offset {offset}: expected {expected}, found {found}", file.display())]
    Corrupted {
        /// The corrupt file; empty if the bytes did not come from a file.
        file: PathBuf,
        /// The byte offset in the file.
        offset: u64,
        /// A description of what was expected.
        expected: String,
        /// A description of what was found.
        found: String,
    },
}

/// The result of a snapshot operation.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        let path = path.to_path_buf();
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                Self::DiskFull { action, path }
            }
            _ => Self::Io { action, path, source },
        }
    }

    pub(crate) fn corrupted(
        file: &Path,
        expected: impl Into<String>,
        found: impl Into<String>,
    ) -> Self {
        let file = file.to_path_buf();
        Self::Corrupted { file, offset: 0, expected: expected.into(), found: found.into() }
    }
}

impl From<PathError> for Error {
    fn from(error: PathError) -> Self {
        Self::io(error.action, &error.path, error.source)
    }
}
