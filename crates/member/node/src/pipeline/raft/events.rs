//! The input and output of the raft core.

use bytes::Bytes;
use proto::raftpb::{ConfState, Entry, Message, Snapshot};
use raft::SnapshotStatus;
use raft::confchange::ConfChangeEntry;
use types::{Index, MemberId, Term};

use crate::pipeline::wal::Append;

/// Input to the raft core. `R` is a waiting read.
#[derive(Debug)]
pub enum RaftEvent<R> {
    /// A heartbeat interval has elapsed.
    Tick,
    /// A local proposal.
    Propose {
        /// The request ID.
        id: u64,
        /// The encoded request.
        data: Bytes,
    },
    /// A proposal that is valid only while this member leads a given term.
    ProposeIfLeader {
        /// The term that this member must be leading.
        term: Term,
        /// The encoded request.
        data: Bytes,
    },
    /// A local proposal of a configuration change.
    ProposeConfChange {
        /// The request ID.
        id: u64,
        /// The change to propose.
        change: ConfChangeEntry,
    },
    /// A message from a peer. A snapshot message arrives only after its database is on disk.
    Message(Box<Message>),
    /// Recent messages to this member were not delivered.
    Unreachable(MemberId),
    /// This member's process seems to have exited.
    Exited(MemberId),
    /// A snapshot transfer to this member has finished or failed.
    SnapshotSent(MemberId, SnapshotStatus),
    /// An append is durable in the WAL.
    Appended(Append),
    /// Entries are applied. Holds the messages that waited for that.
    Applied(Vec<Message>),
    /// Apply has processed a configuration change.
    ConfChange {
        /// The index of its entry.
        index: Index,
        /// The change, or `None` if apply rejected it.
        change: Option<ConfChangeEntry>,
        /// Apply's configuration after the entry.
        conf_state: ConfState,
    },
    /// A linearizable read needs a read index.
    Read(R),
    /// A local snapshot is durable, so the in-memory log may be compacted.
    SnapshotSaved {
        /// The saved snapshot.
        snapshot: Box<Snapshot>,
        /// Entries up to this index are no longer needed.
        compact_to: Index,
    },
    /// Discard the entries up to this index as soon as a snapshot covers them, to free disk space.
    TrimLog(Index),
    /// Keep no catch-up entries up to this index after the next snapshot that covers it. Unlike a
    /// trim, this waits for a peer that is receiving a snapshot.
    CompactLog(Index),
    /// Transfer leadership to this member.
    Transfer(MemberId),
    /// A query for each member's match index.
    Progress {
        /// The request ID.
        id: u64,
    },
    /// A query for raft's status as JSON.
    GetStatusJson {
        /// The request ID.
        id: u64,
    },
    /// A query for a committed entry, for a peer's repair.
    GetEntry {
        /// The request ID.
        id: u64,
        /// The entry's index.
        index: Index,
    },
    /// Entries that raft requested from the WAL, starting at this index.
    Fetched(Index, Vec<Entry>),
}

/// Output of the raft core. The driver must perform actions in order.
#[derive(Debug)]
pub enum RaftAction<R> {
    /// Persist this, then report [`RaftEvent::Appended`].
    Append(Append),
    /// Apply these entries, then report [`RaftEvent::Applied`].
    Apply {
        /// In log order, each handed out once.
        entries: Vec<Entry>,
        /// To be returned in [`RaftEvent::Applied`].
        responses: Vec<Message>,
    },
    /// Install the database that arrived with this persisted snapshot.
    Install(Box<Snapshot>),
    /// Send these messages to peers.
    Send(Vec<Message>),
    /// Send this message with a snapshot of the applied state, then report
    /// [`RaftEvent::SnapshotSent`].
    SendSnapshot(Box<Message>),
    /// WAL entries before this index are no longer needed.
    Release(Index),
    /// These reads may be served from a view at or after the index.
    Reads(Index, Vec<R>),
    /// A read index request timed out and is being retried.
    LateRead,
    /// Raft dropped the proposal with this request ID.
    Dropped(u64),
    /// These proposals will never be applied, unless they already were. Repeat each whose caller
    /// still waits.
    Lost(Vec<u64>),
    /// These proposals are not in the new leader's log, but may have been applied or still be.
    Orphaned(Vec<u64>),
    /// This leader should transfer its leadership, because its disk is slow.
    HandOver(fitness::SlowDisk),
    /// The response to [`RaftEvent::Progress`]; `None` if this member is not the leader.
    Progress(u64, Option<Vec<(MemberId, Index)>>),
    /// The response to [`RaftEvent::GetStatusJson`].
    StatusJson(u64, String),
    /// The response to [`RaftEvent::GetEntry`]; `None` if the entry is not in memory.
    Entry(u64, Option<Entry>),
    /// Read entries back from the WAL.
    Fetch(raft::LogRead),
    /// The leader has this member's acknowledgement of entries that its log lacks.
    LogLost,
    /// The log is not empty, but ends before an entry that this member has acknowledged.
    RolledBack {
        /// The term of the leader that has shown it.
        term: Term,
        /// Whether this member is one of exactly two voters.
        is_one_of_two: bool,
    },
    /// This member is the sole voter, and an unknown member claims to be its leader.
    UnknownLeader(MemberId),
    /// The leader has changed. Holds the log line in the wording of etcd's raft.
    Leader(String),
}
