//! The raft consensus algorithm, compatible message for message with etcd-raft 3.7.
//!
//! A [`RawNode`] is one member. It does no I/O and reads no clock: its driver passes in messages
//! from other members ([`RawNode::step`]), ticks and proposals, and calls [`RawNode::ready`] to get
//! what must be persisted, sent and applied. The node reads the persisted log through [`Storage`],
//! which [`MemoryStorage`] implements; the driver does the writing. The [`Config`] supplies
//! randomness and the logger.
//!
//! There are two modes of writing to storage ([`StorageWrites`]):
//!
//! - Synchronous: the driver persists, sends, applies, then calls [`advance`](RawNode::advance).
//! - Asynchronous: the driver passes [`StorageAppend`] and [`StorageApply`] jobs to workers. When a
//!   job completes, it delivers the job's responses, the local ones through
//!   [`RawNode::storage_response`].
//!
//! Differences from etcd-raft:
//!
//! - Messages from the network are validated and never cause a panic.
//! - Entry payloads may be evicted from memory and read back on demand ([`LogRead`]).
//! - A follower's unpersisted entries are bounded in size.
//! - A leader can step down when its WAL writer hangs. It then names a successor.
//! - A sole voter confirms reads only after the first commit of its term, and a leader that was
//!   removed confirms none on its own.
//! - A follower's read can skip the heartbeats ([`Config::requester_confirms_reads`]).
//! - A follower need not acknowledge a commit ([`Config::skips_commit_acknowledgements`]).
//! - A follower can apply entries before it has persisted them ([`RawNode::set_applies_ahead`]).
//! - A forwarded proposal can be bound to its leader's term ([`Binding`]).
//! - Vote requests wait for the log. A `MsgVote` is sent only after the candidate's new term, its
//!   own vote and all its entries are persisted; with asynchronous writes, etcd-raft sends it
//!   immediately. Likewise, a candidate becomes leader only after its own vote is persisted, even
//!   if the other votes form a quorum. Otherwise a crash could erase the term and the last entries,
//!   and the member could campaign for the same term with a different log and lead it twice.
//!   `MsgPreVote` does not wait.
//!
//! Invariants: there is at most one leader per term; two logs that match at an entry match at all
//! earlier entries; a committed entry is in the log of every later leader. The simulation in
//! `tests/integration/cluster` checks these under faults.

mod bootstrap;
pub mod confchange;
mod config;
pub mod describe;
mod error;
mod log;
mod log_read;
mod logger;
mod memory_storage;
pub mod quorum;
mod raft;
mod raw_node;
mod read_only;
mod ready;
mod status;
mod storage;
mod term_runs;
#[cfg(test)]
mod testing;
pub mod tracker;

use types::MemberId;

pub use bootstrap::Peer;
pub use config::{Config, ReadOnlyOption, StorageWrites};
pub use error::{Error, Result};
pub use log::{entries_size, entry_size, limit_size};
pub use log_read::LogRead;
pub use logger::{Level, Logger, NoLogger};
pub use memory_storage::MemoryStorage;
pub use raft::{Role, SoftState};
pub use raw_node::{Binding, RawNode, SnapshotStatus};
pub use read_only::ReadState;
pub use ready::{Ready, StorageAppend, StorageApply};
pub use status::Status;
pub use storage::{Storage, StorageError};

/// The id that stands for no member, as in "no leader" or "no vote".
pub const NONE: MemberId = MemberId(0);

/// The sender of the responses to [`StorageAppend`] jobs.
pub const LOCAL_APPEND_THREAD: MemberId = MemberId(u64::MAX);

/// The sender of the responses to [`StorageApply`] jobs.
pub const LOCAL_APPLY_THREAD: MemberId = MemberId(u64::MAX - 1);
