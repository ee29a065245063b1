//! Backend errors.

use std::io;
use std::path::PathBuf;

use crate::schema::Malformed;

/// Why the file could not be read or written. All errors except [`Stale`](Error::Stale),
/// [`Defrag`](Error::Defrag), [`Locked`](Error::Locked) and a read that
/// [would block](Error::would_block) are fatal: the process reports them and exits.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file cannot be read or written, or its pages are corrupt.
    #[error(transparent)]
    File(bolt::Error),
    /// An operation on the database's directory or on another file in it failed.
    #[error("{doing} {}: {source}", path.display())]
    Io {
        /// The failed operation, as a verb in the present tense.
        doing: &'static str,
        /// The affected file or directory.
        path: PathBuf,
        /// The OS error.
        source: io::Error,
    },
    /// A row is malformed for its bucket.
    #[error("{}: {row}", file.display())]
    Corrupted {
        /// The database file.
        file: PathBuf,
        /// The row and what is wrong with it.
        row: Malformed,
    },
    /// Another process has locked the file; the caller should retry.
    #[error("{} is locked by another process", .0.display())]
    Locked(PathBuf),
    /// Records were deleted during a defragmentation, which must be restarted.
    #[error("records were deleted while the file was being defragmented")]
    Stale,
    /// A defragmentation failed; the live file is unchanged.
    #[error("{0}")]
    Defrag(String),
}

impl Error {
    /// Whether a [non-blocking view](crate::View::non_blocking) needed a page from the device.
    #[must_use]
    pub fn would_block(&self) -> bool {
        matches!(self, Self::File(error) if error.would_block())
    }
}

impl From<bolt::Error> for Error {
    fn from(error: bolt::Error) -> Self {
        match error {
            bolt::Error::Locked { file } => Self::Locked(file),
            other => Self::File(other),
        }
    }
}

/// The result of a backend operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;
