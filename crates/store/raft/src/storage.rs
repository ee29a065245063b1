//! The core's read interface to the persisted log.
//!
//! Every call returns immediately from memory, because the core does no I/O. Entry payloads may be
//! evicted ([`StorageError::Unavailable`]); their terms may not.
//!
//! Invariants: `first_index() - 1 <= last_index()`; terms never decrease as the index increases.

use proto::raftpb::{ConfState, Entry, HardState, Snapshot};
use types::{Index, Term};

/// Why a [`Storage`] call failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// The entry has been compacted.
    #[error("requested index is unavailable due to compaction")]
    Compacted,
    /// From `term`: there is no such entry. From `entries`: the entries are evicted from memory;
    /// the core issues a [`LogRead`](crate::LogRead) and waits for
    /// [`RawNode::log_read_done`](crate::RawNode::log_read_done).
    #[error("requested entry at index is unavailable")]
    Unavailable,
    /// No snapshot is available now; the core retries later.
    #[error("snapshot is temporarily unavailable")]
    SnapshotTemporarilyUnavailable,
    /// The snapshot is not newer than the existing one.
    #[error("requested index is older than the existing snapshot")]
    SnapshotOutOfDate,
}

/// Read access to the persisted log (etcd-raft's `Storage`).
pub trait Storage {
    /// The persisted hard state, and the configuration as of the snapshot.
    fn initial_state(&self) -> (HardState, ConfState);

    /// The entries in `[low, high)`, limited to `size_max` bytes
    /// ([`entry_size`](crate::entry_size)) but always at least one.
    ///
    /// # Errors
    /// `Compacted` if `low` has been compacted; `Unavailable` if the entries are evicted from
    /// memory.
    fn entries(&self, low: Index, high: Index, size_max: u64) -> Result<Vec<Entry>, StorageError>;

    /// The term of the entry at `index`, which may also be `first_index() - 1`.
    ///
    /// # Errors
    /// `Compacted` before that index, `Unavailable` after the last entry.
    fn term(&self, index: Index) -> Result<Term, StorageError>;

    /// The index of the first entry that is not compacted.
    fn first_index(&self) -> Index;

    /// The index of the last entry, or `first_index() - 1` if there is none.
    fn last_index(&self) -> Index;

    /// The newest snapshot; its index is at least `first_index() - 1`.
    ///
    /// # Errors
    /// `SnapshotTemporarilyUnavailable` while there is none. The core retries on the next response
    /// from the follower that needs it.
    fn snapshot(&self) -> Result<Snapshot, StorageError>;
}
