//! The raft state machine of one member, compatible message for message with etcd-raft.
//!
//! It consumes messages and ticks, updates its state and queues outgoing messages. It uses no
//! clock, file, thread or socket; `raw_node` is its interface to the driver.
//!
//! Start with `step`, which compares a message's term with the member's, and then passes the
//! message to `step_leader`, `step_candidate` or `step_follower`. From there:
//!
//! - An election: `tick` times out, `campaign` requests votes, `vote` grants them, `step_candidate`
//!   counts them, and `role` makes the winner the leader.
//! - A write: `propose` appends it to the leader's log, `replicate` sends it, and `append` stores
//!   it on a follower. `progress_messages` takes the acknowledgements, and `commit` counts them. A
//!   follower that needs compacted entries goes through `snapshot`.
//! - A linearizable read: `read_index`.
//!
//! No handler writes to disk. It changes the state in memory at once, and `send` holds back each
//! message that promises something about that state. Even the member's own vote and its own
//! acknowledgement are such messages, so they count only once they are persisted.
//!
//! "Raft 5.3" refers to a section of the paper, and "Raft thesis 3.8" to one of Ongaro's thesis.
//!
//! Invariants: the term and the commit and applied indexes never decrease; only a voter campaigns;
//! a message that depends on the member's vote or log waits in `messages_after_append` until that
//! state is persisted.

mod append;
mod apply_ahead;
mod campaign;
mod commit;
mod conf_change;
mod progress_messages;
mod propose;
mod read_index;
mod replicate;
mod role;
mod send;
mod snapshot;
mod stall;
mod start;
mod step;
mod step_candidate;
mod step_follower;
mod step_leader;
mod storage_responses;
mod tick;
mod transfer;
mod validate;
mod vote;

use env::Rng;
use proto::raftpb::{HardState, Message};
use types::{Index, MemberId, Term};

use crate::config::{ReadOnlyOption, StorageWrites};
use crate::log::RaftLog;
use crate::log_read::LogReads;
use crate::logger::SharedLogger;
use crate::read_only::{ReadOnly, ReadState};
use crate::tracker::Tracker;

pub use role::{Role, SoftState};

/// The settings that the driver has chosen. [`Config`](crate::Config) and the setters of
/// [`RawNode`](crate::RawNode) describe them.
pub(crate) struct Settings {
    pub(crate) election_tick: u32,
    pub(crate) heartbeat_tick: u32,
    pub(crate) storage_writes: StorageWrites,
    pub(crate) size_per_message_max: u64,
    pub(crate) uncommitted_size_max: u64,
    pub(crate) unstable_size_max: u64,
    pub(crate) check_quorum: bool,
    pub(crate) pre_vote: bool,
    pub(crate) read_only: ReadOnlyOption,
    pub(crate) requester_confirms_reads: bool,
    pub(crate) skips_commit_acknowledgements: bool,
    pub(crate) applies_ahead: bool,
    pub(crate) disable_proposal_forwarding: bool,
    pub(crate) disable_conf_change_validation: bool,
    pub(crate) step_down_on_removal: bool,
    pub(crate) step_down_on_stalled_append: bool,
}

/// The raft state of one member.
pub(crate) struct Raft<S> {
    pub(crate) id: MemberId,
    pub(crate) term: Term,
    /// The candidate that this member voted for in `term`.
    pub(crate) vote: MemberId,
    pub(crate) role: Role,
    /// The leader of `term`, or `NONE` if this member knows none.
    pub(crate) lead: MemberId,
    pub(crate) log: RaftLog<S>,
    pub(crate) tracker: Tracker,
    /// Confirmed reads, until the next `Ready` takes them.
    pub(crate) read_states: Vec<ReadState>,
    /// Messages to send immediately, all to other members.
    pub(crate) messages: Vec<Message>,
    /// Messages to send once the state that was unstable when they were queued is persisted. Some
    /// are addressed to this member.
    pub(crate) messages_after_append: Vec<Message>,
    /// The target of the leadership transfer in progress, or `NONE`.
    pub(crate) lead_transferee: MemberId,
    /// An index at or after the last configuration change in the log that may be unapplied. Another
    /// change is accepted only once this index is applied.
    pending_conf_index: Index,
    /// The size of the leader's unapplied proposals, in bytes. May underestimate, never
    /// overestimates.
    uncommitted_size: u64,
    /// Reads that wait for a quorum's heartbeat responses.
    read_only: ReadOnly,
    /// Reads that wait for the first commit of this leader's term.
    pending_reads: Vec<Message>,
    /// Ticks since the election timer was reset: on a follower by a message from the leader, on a
    /// leader by the quorum check.
    election_elapsed: u32,
    /// Ticks since the leader's last periodic heartbeat.
    heartbeat_elapsed: u32,
    /// A random value in `election_tick..2 * election_tick`.
    pub(crate) randomized_election_timeout: u32,
    pub(crate) log_reads: LogReads,
    pub(crate) stall: stall::StallDetector,
    pub(crate) settings: Settings,
    rng: Box<dyn Rng>,
    logger: SharedLogger,
}

impl<S> Raft<S> {
    pub(crate) fn soft_state(&self) -> SoftState {
        SoftState { lead: self.lead, role: self.role }
    }

    pub(crate) fn hard_state(&self) -> HardState {
        HardState { term: self.term.0, vote: self.vote.0, commit: self.log.committed.0 }
    }
}

#[cfg(test)]
#[path = "raft_test.rs"]
mod tests;
#[cfg(test)]
mod verdicts_test;
