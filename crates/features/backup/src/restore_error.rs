//! The failure of a restore that a member runs by itself. `offline` returns it, and `join` reports it.

use std::fmt::Display;

/// Why an automatic restore failed, on one line. Nothing was installed, so it can be repeated.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct RestoreError(String);

impl RestoreError {
    /// An error with this cause.
    pub fn new(cause: impl Display) -> Self {
        Self(cause.to_string().replace('\n', " "))
    }
}
