//! Timelines and object names. A name holds all that planning a restore needs, so planning reads
//! no object but the head.
//!
//! Invariant: a name parses only if formatting the result gives the same name, so retention never
//! takes another program's file for an object.

use std::fmt;
use std::io;

use proto::raftpb::{Entry, EntryType};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{format_time, is_login};
use crate::store::BackupStore;

/// The folder of this version of the layout.
const VERSION: &str = "v1";
const ENCRYPTED: &str = ".age";

/// One history of one cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Timeline {
    /// One more than the highest generation in the store when the timeline was started.
    pub generation: u32,
    /// The start time in milliseconds, followed by 16 random bits.
    pub id: u64,
}

impl Timeline {
    /// Parses the form that `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (generation, id) = text.split_once('-')?;
        let timeline = Self { generation: generation.parse().ok()?, id: hex(id)? };
        (timeline.to_string() == text).then_some(timeline)
    }

    /// The timelines in a store, oldest first.
    ///
    /// # Errors
    /// If the store fails.
    pub fn list(store: &dyn BackupStore) -> io::Result<Vec<Self>> {
        let mut all: Vec<_> =
            store.folders(VERSION)?.iter().filter_map(|name| Self::parse(name)).collect();
        all.sort();
        Ok(all)
    }

    /// The folder of the timeline's objects.
    #[must_use]
    pub fn folder(self) -> String {
        format!("{VERSION}/{self}")
    }

    /// The full name of an object.
    #[must_use]
    pub fn path(self, object: impl fmt::Display) -> String {
        format!("{VERSION}/{self}/{object}")
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}", self.generation, self.id)
    }
}

/// Identifies a history up to one request. A request's ID holds its member's clock, so two
/// histories that share a request also share everything before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Link {
    /// The raft index of the request.
    pub index: u64,
    /// The start of the SHA-256 of its term and data.
    pub digest: u64,
}

impl Link {
    /// Whether the entry is a request. Other entries change nothing that a restore keeps. They can
    /// be equal in different histories, or are logins, which a log holds without their data.
    #[must_use]
    pub fn is_request(entry: &Entry) -> bool {
        entry.entry_type == EntryType::Normal && !entry.data.is_empty() && !is_login(entry)
    }

    /// The link at an entry.
    #[must_use]
    pub fn of(entry: &Entry) -> Self {
        let sum = Sha256::new().chain_update(entry.term.to_le_bytes()).chain_update(&entry.data);
        let digest = sum.finalize()[..8].iter().fold(0, |all, byte| all << 8 | u64::from(*byte));
        Self { index: entry.index, digest }
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:016x}", self.index, self.digest)
    }
}

/// A state of a timeline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Point {
    /// The raft index of the last request.
    pub index: u64,
    /// The revision after that request.
    pub revision: i64,
    /// A time by which the request was applied, in milliseconds since 1970.
    pub time_ms: u64,
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = format_time(self.time_ms);
        write!(f, "revision {} (index {}, {time})", self.revision, self.index)
    }
}

/// A full snapshot or a log. `Display` gives its name within the timeline.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Object {
    /// The last request that the object includes.
    pub link: Link,
    /// A time by which that request was applied, in milliseconds since 1970.
    pub time_ms: u64,
    /// The revision after that request.
    pub revision: i64,
    /// The request after which a log starts; `None` for a full snapshot.
    pub after: Option<Link>,
    /// Whether the object is an age file.
    pub encrypted: bool,
}

impl Object {
    /// Parses a name within a timeline.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let (folder, file) = name.split_once('/')?;
        let mut fields = file.split_once('.')?.0.split('-');
        let mut next_link =
            || Some(Link { index: fields.next()?.parse().ok()?, digest: hex(fields.next()?)? });
        let after = if folder == "log" { Some(next_link()?) } else { None };
        let link = next_link()?;
        let revision = fields.next()?.parse().ok()?;
        let time_ms = fields.next()?.parse().ok()?;

        let object = Self { link, time_ms, revision, after, encrypted: name.ends_with(ENCRYPTED) };
        let is_ordered = after.is_none_or(|after| after.index < link.index);
        (is_ordered && object.to_string() == name).then_some(object)
    }

    /// The index and the time, by which the ledger identifies a full snapshot.
    pub const fn id(&self) -> (u64, u64) {
        (self.link.index, self.time_ms)
    }

    /// The state at the object's end.
    #[must_use]
    pub const fn point(&self) -> Point {
        Point { index: self.link.index, revision: self.revision, time_ms: self.time_ms }
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { link, time_ms, revision, after, encrypted } = self;
        match after {
            Some(after) => write!(f, "log/{after}-{link}-{revision}-{time_ms}.log.zst")?,
            None => write!(f, "full/{link}-{revision}-{time_ms}.db.zst")?,
        }
        f.write_str(if *encrypted { ENCRYPTED } else { "" })
    }
}

fn hex(digits: &str) -> Option<u64> {
    u64::from_str_radix(digits, 16).ok()
}
