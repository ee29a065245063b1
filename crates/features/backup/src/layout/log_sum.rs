//! The stored length of consecutive logs, in a record whose size does not grow with their number.

use serde::{Deserialize, Serialize};

use super::Link;

/// The total length of the logs that lead from one request to another, as they were uploaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogSum {
    /// The request that the first log continues.
    pub after: Link,
    /// The last request of the last log.
    pub until: Link,
    /// The sum of the objects' sizes.
    pub bytes: u64,
}

impl LogSum {
    /// These logs and the `next` ones, which start at `until`.
    pub const fn followed_by(self, next: Self) -> Self {
        Self { after: self.after, until: next.until, bytes: self.bytes.saturating_add(next.bytes) }
    }

    /// These logs without `first`, if they start with them.
    pub fn without(self, first: Self) -> Self {
        let is_prefix = first.after == self.after && first.until <= self.until;
        match self.bytes.checked_sub(first.bytes) {
            Some(bytes) if is_prefix => Self { after: first.until, bytes, ..self },
            _ => self,
        }
    }
}
