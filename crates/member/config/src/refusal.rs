//! The text of a refused value: Go's message, which tools may match, then what was read and what
//! was expected.

use crate::Error;
use go_format::quote;

/// Appends `; got "<read>", expected <expected>` to a message, and hides their secrets.
pub fn explain(message: impl std::fmt::Display, read: &str, expected: &str) -> String {
    let read = quote(display::redact_setting("", read));
    display::redact_text(&format!("{message}; got {read}, expected {expected}")).into_owned()
}

/// [`explain`] as an error.
///
/// # Errors
/// Always.
pub fn refuse<T>(message: impl std::fmt::Display, read: &str, expected: &str) -> Result<T, Error> {
    Err(Error::Invalid(explain(message, read, expected)))
}
