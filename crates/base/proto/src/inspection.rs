//! What the console reads from its own member. Unlike the messages of [`crate::oxetcd::v1`], these
//! never leave the process.

use bytes::Bytes;

use crate::oxetcd::v1::Latency;

/// An authenticated caller.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct User {
    /// `None` while auth is off.
    pub name: Option<String>,
    /// Whether the user has the root role. True while auth is off.
    pub is_root: bool,
}

/// A page of the keys and prefixes directly below a prefix.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Children {
    /// In key order.
    pub children: Vec<Child>,
    /// Only if the prefix has no keys left: its deleted keys at any depth that still have a
    /// history, in key order, each with the revision of its deletion.
    pub deleted: Vec<(Bytes, i64)>,
    /// The start of the next page; `None` on the last page.
    pub next: Option<Bytes>,
    /// The keys below the prefix, on all pages and at any depth.
    pub keys: u64,
    /// The revision that was read.
    pub revision: i64,
}

/// A key, or a prefix with keys below it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Child {
    /// The whole key, or the whole prefix including its last `/`.
    pub path: Bytes,
    /// Whether `path` is a prefix, rather than a key.
    pub is_prefix: bool,
    /// The number of keys; 1 for a key.
    pub keys: u64,
    /// The length of the values that were read: all, unless there is an `estimate`.
    pub bytes: u64,
    /// The length of all values, extrapolated from those. A few large values make it far too low
    /// or too high.
    pub estimate: Option<u64>,
}

/// A page of a key's revisions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyHistory {
    /// Newest first. The oldest may be below the compact revision: the value that the key had then.
    pub revisions: Vec<KeyRevision>,
    /// The revision at which the next page starts; `None` on the last page.
    pub next: Option<i64>,
    /// The revision of the last compaction; -1 before the first.
    pub compact_revision: i64,
}

/// One change of a key. A deletion has only its `revision`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyRevision {
    /// The main revision of the change.
    pub revision: i64,
    /// Whether the key was deleted, rather than put.
    pub is_deletion: bool,
    /// The main revision at which the key was created.
    pub create_revision: i64,
    /// The number of puts since then, including this one.
    pub version: i64,
    /// The attached lease; 0 for none.
    pub lease: i64,
    /// The length of the value.
    pub value_bytes: u64,
}

/// What happened since the previous sample, and the sizes at its end.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Sample {
    /// The end of the interval, in milliseconds since 1970.
    pub time_unix_ms: i64,
    /// Client requests that change nothing.
    pub reads_per_second: f64,
    /// Client requests that may change something.
    pub writes_per_second: f64,
    /// The latency of client requests.
    pub request_latency: Latency,
    /// The latency of WAL syncs.
    pub wal_fsync: Latency,
    /// The size of the database file in bytes.
    pub db_size: u64,
    /// The bytes of it that are in use.
    pub db_size_in_use: u64,
}
