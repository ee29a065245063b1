//! A timeline's head: where the next log starts, and how recent the backup is.
//!
//! It is a timeline's only object that is overwritten. Two uploaders may move it back, which only makes the
//! next log overlap earlier ones.

use std::io::{self, Read as _, Write as _};

use serde::{Deserialize, Serialize};

use super::{Ledger, Link, Object, Point, Timeline, corrupt};
use crate::StateHash;
use crate::store::BackupStore;

const BYTES_MAX: u64 = 64 << 10;

/// The end of a timeline.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Head {
    /// The cluster ID.
    pub cluster: u64,
    /// The member that wrote this head.
    pub member: u64,
    /// The index at which the current unbroken sequence of logs starts.
    pub root: u64,
    /// The last uploaded request.
    pub link: Link,
    /// No request follows `link` up to this index.
    pub applied: u64,
    /// The revision after `link`.
    pub revision: i64,
    /// No request followed `link` until this time, in milliseconds since 1970.
    pub time_ms: u64,
    /// The log that ends at `link`; `None` at the root.
    pub log: Option<Object>,
    /// The newest full snapshot since the root.
    pub full: Option<Object>,
    /// The newest hash of the live state, at an index from `root` through `applied`.
    pub hash: Option<StateHash>,
    /// The timeline that this history was restored from, or otherwise replaces.
    pub continues: Option<Timeline>,
    /// How many heads in a row were written during slow uploads. A slow uploader shows that it is
    /// alive by raising this number.
    #[serde(default)]
    pub heartbeats: u32,
}

/// The head's JSON.
#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(flatten)]
    head: Head,
    #[serde(default)]
    ledger: serde_json::Value,
}

impl Head {
    /// The head's name within its timeline.
    pub const NAME: &str = "head";

    /// The index and the time, of which every finished round changes at least one.
    pub const fn position(&self) -> (u64, u64) {
        (self.link.index, self.time_ms)
    }

    /// The end of the timeline.
    pub const fn point(&self) -> Point {
        Point { index: self.link.index, revision: self.revision, time_ms: self.time_ms }
    }

    /// Reads a timeline's head.
    ///
    /// # Errors
    /// `NotFound` if it is missing, `InvalidData` if it is corrupt, or the store's failure.
    pub fn read(store: &dyn BackupStore, timeline: Timeline) -> io::Result<Self> {
        Ok(Self::read_with_ledger(store, timeline)?.0)
    }

    /// Like [`read`](Self::read), with the uploaders' part.
    pub fn read_with_ledger(
        store: &dyn BackupStore,
        timeline: Timeline,
    ) -> io::Result<(Self, Ledger)> {
        let mut text = Vec::new();
        store.open(&timeline.path(Self::NAME))?.take(BYTES_MAX).read_to_end(&mut text)?;
        let json = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
        if text != with_checksum(json) {
            return Err(corrupt("the checksum does not match"));
        }

        let Stored { head, ledger } =
            serde_json::from_slice(json).map_err(|error| corrupt(error.to_string()))?;
        // A later release's ledger must not make the head unusable.
        Ok((head, serde_json::from_value(ledger).unwrap_or_default()))
    }

    /// Replaces a timeline's head, and drops its ledger.
    ///
    /// # Errors
    /// If the store fails. The head may have been written.
    pub fn write(&self, store: &dyn BackupStore, timeline: Timeline) -> io::Result<()> {
        self.write_with_ledger(store, timeline, &Ledger::default())
    }

    /// Like [`write`](Self::write), with the uploaders' part.
    pub fn write_with_ledger(
        &self,
        store: &dyn BackupStore,
        timeline: Timeline,
        ledger: &Ledger,
    ) -> io::Result<()> {
        let stored = Stored { head: *self, ledger: serde_json::to_value(ledger)? };
        let mut upload = store.create(&timeline.path(Self::NAME))?;
        upload.write_all(&with_checksum(&serde_json::to_vec(&stored)?))?;
        upload.finish()
    }
}

fn with_checksum(json: &[u8]) -> Vec<u8> {
    [json, format!("\n{:08x}\n", crc32c::crc32c(json)).as_bytes()].concat()
}
