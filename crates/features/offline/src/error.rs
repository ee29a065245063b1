//! The result type of the commands, and errors of the file system in Go's wording.

use backup::RestoreError;
use cli::failure::{ERROR, Failure};
use std::fmt::Display;
use std::io;
use std::path::Path;

/// The result of a command or one of its steps.
pub type Result<T, E = Failure> = std::result::Result<T, E>;

/// A failure with exit code 1.
pub fn failure(message: impl Display) -> Failure {
    Failure::new(ERROR, message)
}

/// A failed step as part of a member's own restore, which has no exit code and no usage text.
#[allow(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
pub fn restore_error(failure: Failure) -> RestoreError {
    RestoreError::new(failure.message())
}

/// Adds the operation and the path to an I/O error.
pub trait IoContext<T> {
    /// Formats the error as Go does: `open a.db: permission denied`.
    fn context(self, action: &str, path: &Path) -> Result<T>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, action: &str, path: &Path) -> Result<T> {
        self.map_err(|error| {
            let cause = go_format::go_error_text(&error).to_lowercase();
            failure(format!("{action} {}: {cause}", path.display()))
        })
    }
}
