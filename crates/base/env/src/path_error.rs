//! Adds the operation and the path to an error of the file system.

use std::path::{Path, PathBuf};
use std::{error, fmt, io};

/// A failed operation on a file or directory, like Go's `fs.PathError`.
#[derive(Debug)]
pub struct PathError {
    /// The operation, as a verb in the present tense.
    pub action: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// The OS error.
    pub source: io::Error,
}

impl fmt::Display for PathError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}: {}", self.action, self.path.display(), self.source)
    }
}

impl error::Error for PathError {
    fn source(&self) -> Option<&(dyn error::Error + 'static)> {
        Some(&self.source)
    }
}

/// Converts an OS error to a [`PathError`]. With `?`, that becomes the caller's own error.
pub trait PathContext<T> {
    /// Names the operation that failed, and its path.
    ///
    /// # Errors
    /// If `self` is an error.
    fn context(self, action: &'static str, path: &Path) -> Result<T, PathError>;
}

impl<T> PathContext<T> for io::Result<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, PathError> {
        self.map_err(|source| PathError { action, path: path.to_path_buf(), source })
    }
}
