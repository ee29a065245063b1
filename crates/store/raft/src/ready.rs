//! The work that a member hands to its driver.

use proto::raftpb::{Entry, HardState, Message, MessageType, Snapshot};

use crate::log_read::LogRead;
use crate::raft::SoftState;
use crate::read_only::ReadState;
use crate::{LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD};

/// A batch of work for the driver.
///
/// With synchronous writes, the driver persists `snapshot`, `entries` and `hard_state` in that
/// order, sends `messages`, applies `committed_entries`, and then calls
/// [`advance`](crate::RawNode::advance).
///
/// With asynchronous writes, `snapshot`, `entries`, `hard_state` and `committed_entries` are empty.
/// The driver passes `append` and `apply` to their workers, each kind in order, and sends
/// `messages` immediately. A leader thus sends its entries before it has persisted them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ready {
    /// The leader and this member's role, if either has changed.
    pub soft_state: Option<SoftState>,
    /// The hard state to persist, if it has changed.
    pub hard_state: Option<HardState>,
    /// The results of completed read index requests.
    pub read_states: Vec<ReadState>,
    /// Entries to persist. They replace any persisted entries from the first one's index on.
    pub entries: Vec<Entry>,
    /// A snapshot to persist and install before `entries`. It replaces the whole persisted log.
    pub snapshot: Option<Snapshot>,
    /// Committed entries to apply, in log order.
    pub committed_entries: Vec<Entry>,
    /// Messages to other members. The driver must report the outcome of each `MsgSnap` with
    /// [`report_snapshot`](crate::RawNode::report_snapshot).
    pub messages: Vec<Message>,
    /// Whether the writes must be synced before messages are sent. False if only the commit index
    /// changed.
    pub must_sync: bool,
    /// With asynchronous writes, the job for the WAL writer.
    pub append: Option<StorageAppend>,
    /// With asynchronous writes, the job for the applier.
    pub apply: Option<StorageApply>,
    /// Persisted entries to load into memory. The driver calls
    /// [`log_read_done`](crate::RawNode::log_read_done) after each read.
    pub log_reads: Vec<LogRead>,
}

/// A job for the WAL writer. Jobs must run in order and none may be dropped; several may share one
/// sync.
///
/// Within a job, the snapshot is written first, then the entries, then the hard state: recovery
/// must never find a commit index without the entries that it covers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageAppend {
    /// The hard state to persist, if it has changed.
    pub hard_state: Option<HardState>,
    /// Entries to persist. They replace any persisted entries from the first one's index on.
    pub entries: Vec<Entry>,
    /// A snapshot to persist and install before `entries`. It replaces the whole persisted log.
    pub snapshot: Option<Snapshot>,
    /// Messages to deliver, in order, once the job is synced: local ones through
    /// [`storage_response`](crate::RawNode::storage_response), the others through the transport. A
    /// job without responses need not be synced.
    pub responses: Vec<Message>,
}

/// A job for the applier. Jobs must run in order and none may be dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageApply {
    /// Entries to apply, which are persisted locally unless the member
    /// [applies ahead](crate::RawNode::set_applies_ahead).
    pub entries: Vec<Entry>,
    /// Messages to deliver through [`storage_response`](crate::RawNode::storage_response) once the
    /// entries are applied.
    pub responses: Vec<Message>,
}

impl StorageAppend {
    /// The job as etcd-raft's `MsgStorageAppend`.
    #[must_use]
    pub fn to_message(&self, from: types::MemberId) -> Message {
        let state = self.hard_state.unwrap_or_default();
        Message {
            message_type: MessageType::StorageAppend,
            to: LOCAL_APPEND_THREAD.0,
            from: from.0,
            term: state.term,
            vote: state.vote,
            commit: state.commit,
            entries: self.entries.clone(),
            snapshot: self.snapshot.clone().map(Box::new),
            responses: self.responses.clone(),
            ..Message::default()
        }
    }
}

impl StorageApply {
    /// The job as etcd-raft's `MsgStorageApply`.
    #[must_use]
    pub fn to_message(&self, from: types::MemberId) -> Message {
        Message {
            message_type: MessageType::StorageApply,
            to: LOCAL_APPLY_THREAD.0,
            from: from.0,
            entries: self.entries.clone(),
            responses: self.responses.clone(),
            ..Message::default()
        }
    }
}
