//! The configuration of one raft member.

use std::sync::Arc;

use env::Rng;
use types::{Index, MemberId};

use crate::error::{Error, Result};
use crate::logger::{Logger, NoLogger};
use crate::{LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, NONE};

/// How the leader ensures that a read is not stale.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReadOnlyOption {
    /// The leader confirms its leadership with a quorum.
    #[default]
    Safe,
    /// The leader relies on a clock-based lease: no other member can be elected within an election
    /// timeout of its last contact with a quorum. Requires `check_quorum`.
    LeaseBased,
}

/// How the driver persists the log and applies entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum StorageWrites {
    /// The driver does both between [`ready`](crate::RawNode::ready) and
    /// [`advance`](crate::RawNode::advance).
    #[default]
    Synchronous,
    /// Workers do both in the background. Jobs in [`Ready`](crate::Ready) carry the data to persist
    /// or apply, and the responses to deliver afterwards.
    Asynchronous,
}

/// The settings of one member; corresponds to etcd-raft's `Config`.
pub struct Config {
    /// This member's id. Must not be 0 or one of the two highest values, which are reserved.
    pub id: MemberId,
    /// The minimum election timeout, in ticks. The actual timeout is randomized, up to twice as
    /// long.
    pub election_tick: u32,
    /// The heartbeat interval, in ticks. Must be less than `election_tick`.
    pub heartbeat_tick: u32,
    /// The last index that was applied before this start.
    pub applied: Index,
    /// Whether storage writes are synchronous or asynchronous.
    pub storage_writes: StorageWrites,
    /// The maximum size of the entries in one `MsgApp`, in bytes
    /// ([`entry_size`](crate::entry_size)). 0 means one entry per message, `u64::MAX` no limit.
    pub size_per_message_max: u64,
    /// The maximum size of committed entries that are dispatched but not yet applied, in bytes. 0
    /// means `size_per_message_max`.
    pub committed_size_max: u64,
    /// The maximum size of a leader's unapplied proposals, in bytes; further proposals are dropped.
    /// 0 means no limit.
    pub uncommitted_size_max: u64,
    /// The maximum size of a follower's unpersisted entry payloads, in bytes; further appends are
    /// dropped as if lost. 0 means no limit. etcd-raft has no such setting.
    pub unstable_size_max: u64,
    /// The maximum number of `MsgApp` in flight to one follower.
    pub inflight_messages_max: usize,
    /// The maximum payload in flight to one follower, in bytes. Either 0 for no limit, or at least
    /// `size_per_message_max`.
    pub inflight_bytes_max: u64,
    /// A leader steps down after an election timeout without contact with a quorum, and a member in
    /// contact with a leader ignores vote requests.
    pub check_quorum: bool,
    /// Holds a pre-vote before each election, so that a member that cannot win does not disrupt the
    /// cluster.
    pub pre_vote: bool,
    /// How the leader confirms linearizable reads.
    pub read_only: ReadOnlyOption,
    /// A leader responds to another voter's read index request without a round of heartbeats, if
    /// the two are a quorum. The requester's term check then confirms the leader
    /// (`docs/dev/formats/peer.md`). Members may differ in it. etcd-raft has no such setting.
    pub requester_confirms_reads: bool,
    /// A follower does not acknowledge an append that only commits all entries before it. Members
    /// may differ in it. etcd-raft has no such setting.
    pub skips_commit_acknowledgements: bool,
    /// Followers drop proposals instead of forwarding them to the leader.
    pub disable_proposal_forwarding: bool,
    /// Skips checking proposed configuration changes against the current configuration. An invalid
    /// change then fails when it is applied.
    pub disable_conf_change_validation: bool,
    /// A leader steps down when it is removed or demoted to learner.
    pub step_down_on_removal: bool,
    /// A leader steps down when appends are pending and its storage has acknowledged none for more
    /// than an election timeout (in its own ticks), if a quorum of the other voters is much faster.
    /// It appends an empty entry to test that. Otherwise a leader with a hung disk would keep
    /// sending heartbeats. A member with slow storage also defers campaigns and quorum checks.
    /// Applies only with asynchronous writes. etcd-raft has no such setting.
    pub step_down_on_stalled_append: bool,
    /// The source of randomness for election timeouts.
    pub rng: Box<dyn Rng>,
    /// The sink for log lines.
    pub logger: Arc<dyn Logger>,
}

impl Config {
    /// Default settings: no size limits, an election timeout of 10 ticks and a heartbeat on every
    /// tick.
    #[must_use]
    pub fn new(id: MemberId, rng: Box<dyn Rng>) -> Self {
        Self {
            id,
            election_tick: 10,
            heartbeat_tick: 1,
            applied: Index(0),
            storage_writes: StorageWrites::default(),
            size_per_message_max: u64::MAX,
            committed_size_max: 0,
            uncommitted_size_max: 0,
            unstable_size_max: 0,
            inflight_messages_max: 256,
            inflight_bytes_max: 0,
            check_quorum: false,
            pre_vote: false,
            read_only: ReadOnlyOption::default(),
            requester_confirms_reads: false,
            skips_commit_acknowledgements: false,
            disable_proposal_forwarding: false,
            disable_conf_change_validation: false,
            step_down_on_removal: false,
            step_down_on_stalled_append: false,
            rng,
            logger: Arc::new(NoLogger),
        }
    }

    /// Validates the settings and replaces each 0 with the value that it stands for.
    pub(crate) fn validate(&mut self) -> Result<()> {
        let local = [LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD];
        let lease = self.read_only == ReadOnlyOption::LeaseBased;
        for (wrong, text) in [
            (self.id == NONE, "cannot use none as id"),
            (local.contains(&self.id), "cannot use local target as id"),
            (self.heartbeat_tick == 0, "heartbeat tick must be greater than 0"),
            (
                self.election_tick <= self.heartbeat_tick,
                "election tick must be greater than heartbeat tick",
            ),
            (self.inflight_messages_max == 0, "max inflight messages must be greater than 0"),
            (
                self.inflight_bytes_max != 0 && self.inflight_bytes_max < self.size_per_message_max,
                "max inflight bytes must be >= max message size",
            ),
            (
                lease && !self.check_quorum,
                "CheckQuorum must be enabled when ReadOnlyOption is ReadOnlyLeaseBased",
            ),
        ] {
            if wrong {
                return Err(Error::Config(text));
            }
        }

        let limits = [
            &mut self.uncommitted_size_max,
            &mut self.unstable_size_max,
            &mut self.inflight_bytes_max,
        ];
        for limit in limits.into_iter().filter(|limit| **limit == 0) {
            *limit = u64::MAX;
        }
        if self.committed_size_max == 0 {
            self.committed_size_max = self.size_per_message_max.max(1);
        }
        Ok(())
    }
}
