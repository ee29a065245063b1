//! Raft's messages and log entries (package `raftpb`).
//!
//! These are plain structs with a custom codec, because Go's encoders before 3.7 write zero fields
//! explicitly, and the stored bytes must match theirs.

mod codec;
mod name;

use bytes::Bytes;

/// The type of an entry's payload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Hash)]
pub enum EntryType {
    /// A request, or empty in a leader's first entry of its term.
    #[default]
    Normal = 0,
    /// A [`ConfChange`].
    ConfChange = 1,
    /// A [`ConfChangeV2`].
    ConfChangeV2 = 2,
}

/// One entry of the raft log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Entry {
    /// The type of `data`.
    pub entry_type: EntryType,
    /// The term of the leader that appended the entry.
    pub term: u64,
    /// The entry's position in the log.
    pub index: u64,
    /// The payload. If empty it is omitted from the encoding, as Go omits nil.
    pub data: Bytes,
}

/// A member's persistent raft state, stored in the WAL.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HardState {
    /// The latest term seen.
    pub term: u64,
    /// The candidate that this member voted for in `term`; 0 for none.
    pub vote: u64,
    /// The highest index known to be committed.
    pub commit: u64,
}

impl HardState {
    /// Whether all fields are zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The voters and learners of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConfState {
    /// Voters of the incoming configuration, or of the only one.
    pub voters: Vec<u64>,
    /// Members that receive the log but do not count towards a quorum.
    pub learners: Vec<u64>,
    /// Voters of the outgoing configuration while it is joint.
    pub voters_outgoing: Vec<u64>,
    /// Outgoing voters that become learners when the joint configuration is left.
    pub learners_next: Vec<u64>,
    /// Whether the leader leaves the joint configuration automatically.
    pub auto_leave: bool,
}

/// A snapshot's position in the log, and the configuration there.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SnapshotMetadata {
    /// The configuration as of `index`.
    pub conf_state: ConfState,
    /// The last index that the snapshot covers; 0 means "no snapshot".
    pub index: u64,
    /// The term of that index.
    pub term: u64,
}

/// A raft snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Snapshot {
    /// The payload; in etcd, the v2 membership JSON (`docs/dev/formats/snapshot.md`).
    pub data: Bytes,
    /// The snapshot's index, term and configuration.
    pub metadata: SnapshotMetadata,
}

impl Snapshot {
    /// Whether it stands for "no snapshot".
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.metadata.index == 0
    }
}

/// The kinds of message. `Display` prints Go's names (`MsgApp`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Hash, PartialOrd, Ord)]
#[allow(missing_docs)]
pub enum MessageType {
    #[default]
    Hup = 0,
    Beat = 1,
    Prop = 2,
    App = 3,
    AppResp = 4,
    Vote = 5,
    VoteResp = 6,
    Snap = 7,
    Heartbeat = 8,
    HeartbeatResp = 9,
    Unreachable = 10,
    SnapStatus = 11,
    CheckQuorum = 12,
    TransferLeader = 13,
    TimeoutNow = 14,
    ReadIndex = 15,
    ReadIndexResp = 16,
    PreVote = 17,
    PreVoteResp = 18,
    StorageAppend = 19,
    StorageAppendResp = 20,
    StorageApply = 21,
    StorageApplyResp = 22,
    ForgetLeader = 23,
}

/// A message between members, or a local one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Message {
    /// The message type.
    pub message_type: MessageType,
    /// The recipient's member id.
    pub to: u64,
    /// The sender's member id.
    pub from: u64,
    /// The sender's term; 0 for local messages, proposals and read-index requests.
    pub term: u64,
    /// The term of the entry at `index`.
    pub log_term: u64,
    /// A log index, whose meaning depends on the message type.
    pub index: u64,
    /// Log entries.
    pub entries: Vec<Entry>,
    /// The sender's commit index.
    pub commit: u64,
    /// A snapshot; one at index 0 is the same as none.
    pub snapshot: Option<Box<Snapshot>>,
    /// Whether this response rejects the request.
    pub reject: bool,
    /// In a rejected append: the index at which the leader should retry.
    pub reject_hint: u64,
    /// Opaque data that identifies a read index request or the kind of a campaign.
    pub context: Bytes,
    /// In a `MsgStorageAppend`: the vote to persist.
    pub vote: u64,
    /// In storage messages: the messages to deliver once the operation completes.
    pub responses: Vec<Message>,
}

/// What a [`ConfChange`] does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Hash)]
pub enum ConfChangeType {
    /// Adds a voter, or promotes a learner.
    #[default]
    AddNode = 0,
    /// Removes a member.
    RemoveNode = 1,
    /// Changes a member's attributes; has no effect on consensus.
    UpdateNode = 2,
    /// Adds a learner.
    AddLearnerNode = 3,
}

/// A change of one member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConfChange {
    /// The id of the request that waits for this change.
    pub id: u64,
    /// The operation.
    pub change_type: ConfChangeType,
    /// The id of the member to change.
    pub node_id: u64,
    /// The member as JSON.
    pub context: Bytes,
}

/// How a [`ConfChangeV2`] uses joint consensus.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Hash)]
pub enum ConfChangeTransition {
    /// Uses joint consensus only if needed, and leaves it automatically.
    #[default]
    Auto = 0,
    /// Always uses joint consensus, and leaves it automatically.
    JointImplicit = 1,
    /// Always uses joint consensus, and leaves it when the application proposes to.
    JointExplicit = 2,
}

/// One step of a [`ConfChangeV2`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ConfChangeSingle {
    /// The operation.
    pub change_type: ConfChangeType,
    /// The id of the member to change.
    pub node_id: u64,
}

/// A change of any number of members; an empty one leaves a joint configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConfChangeV2 {
    /// How the change uses joint consensus.
    pub transition: ConfChangeTransition,
    /// The steps of the change, in order.
    pub changes: Vec<ConfChangeSingle>,
    /// Opaque application data.
    pub context: Bytes,
}
