//! The text of `member/history` (`docs/dev/formats/side-files.md`).

use serde_json::{Value, json};

/// What a data directory remembers of its history. The fields are those of [`History`](super::History).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    pub(super) directory: u64,
    pub(super) members: Vec<u64>,
    pub(super) restore: Vec<u64>,
    pub(super) is_original: bool,
    /// A quorum of the voters has confirmed another history.
    pub is_superseded: bool,
    /// The restored directory has stored entries of a leader.
    pub(super) is_used: bool,
}

impl Record {
    /// `None` if the text is invalid. Unknown keys are ignored.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let value: Value = serde_json::from_str(text).ok()?;
        let numbers = |key: &str| -> Option<Vec<u64>> {
            value[key].as_array()?.iter().map(Value::as_u64).collect()
        };
        Some(Self {
            directory: value["directory"].as_u64()?,
            restore: numbers("restore")?,
            members: numbers("members")?,
            is_original: value["original"].as_bool()?,
            is_superseded: value["superseded"].as_bool()?,
            is_used: value["used"] == true,
        })
    }

    /// Whether the record can belong to a raft log that is still as a restore wrote it.
    #[must_use]
    pub const fn fits_unused_restore(&self) -> bool {
        self.directory != 0 && !(self.is_used || self.is_original || self.is_superseded)
    }

    /// One line of JSON.
    #[must_use]
    pub fn text(&self) -> String {
        let value = json!({
            "directory": self.directory,
            "members": self.members,
            "restore": self.restore,
            "original": self.is_original,
            "superseded": self.is_superseded,
            "used": self.is_used,
        });
        format!("{value}\n")
    }
}
