//! The raft position of a state, and the generation of its file.

use std::fmt;

use proto::raftpb::ConfState;
use types::{Index, Term};

/// The last raft entry whose effects a state holds, and the conf state as of that entry.
///
/// Index 0 with term 0 is the state before the first entry; it is never stored.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Position {
    /// The entry's index (etcd's consistent index).
    pub index: Index,
    /// The entry's term; 0 only in files older than 3.5.
    pub term: Term,
    /// The conf state as of the entry. In a file restored by `etcdutl`, it is the old cluster's
    /// until the first commit, and the `members` bucket is authoritative
    /// (docs/dev/formats/schema.md).
    pub conf_state: ConfState,
}

/// Numbers the files that have occupied the database's path. It increases with each defragmentation
/// and each installed snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Generation(pub u64);

impl Generation {
    /// The generation of the file that replaces this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
