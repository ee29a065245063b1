//! The text of a refused value: Go's message, which tools may match, then what was read and what
//! was expected.

use crate::Error;
use go_format::quote;

/// Appends `; got "<read>", expected <expected>` to a message.
pub fn explain(message: impl std::fmt::Display, read: &str, expected: &str) -> String {
    format!("{message}; got {}, expected {expected}", quote(read))
}

/// [`explain`] as an error.
///
/// # Errors
/// Always.
pub fn refuse<T>(message: impl std::fmt::Display, read: &str, expected: &str) -> Result<T, Error> {
    Err(Error::Invalid(explain(message, read, expected)))
}
