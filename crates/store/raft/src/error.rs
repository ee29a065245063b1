//! Errors, distinguished by how a caller can react to them.

use types::{Index, MemberId, Term};

use crate::confchange;

/// An error returned by a [`RawNode`](crate::RawNode).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A setting is invalid. The text matches etcd-raft's.
    #[error("{0}")]
    Config(&'static str),
    /// The proposal was dropped: there is no leader, a leadership transfer is in progress, the
    /// uncommitted size limit is reached, or forwarding is disabled. The caller may retry.
    #[error("raft proposal dropped")]
    ProposalDropped,
    /// The proposal requires this member to be the leader of the given term, and it is not.
    #[error("not the leader of term {term}")]
    NotLeader {
        /// The term that the caller required.
        term: Term,
    },
    /// A local-only message arrived from the network.
    #[error("raft: cannot step raft local message")]
    LocalMessage,
    /// A response came from a member that is not in the configuration.
    #[error("raft: cannot step as peer not found")]
    PeerNotFound,
    /// The message is addressed to another member.
    #[error("raft: message is addressed to {to}")]
    WrongRecipient {
        /// The recipient named in the message.
        to: MemberId,
    },
    /// No correct member sends such a message. It had no effect.
    #[error("raft: malformed message: {0}")]
    Malformed(&'static str),
    /// The leader relies on entries that this member acknowledged but no longer has: its log was
    /// lost or truncated. Nothing was changed. The member should be stopped and replaced, because
    /// it may have violated raft's durability guarantees.
    #[error(
        "tocommit({commit}) is out of range [lastIndex({last})]. Was the raft log corrupted, truncated, or lost?"
    )]
    LogLost {
        /// The commit index in the leader's heartbeat.
        commit: Index,
        /// The last index of the local log.
        last: Index,
    },
    /// A leader sent an entry that conflicts with a committed one. Nothing was changed.
    #[error("entry {index} conflict with committed entry [committed({committed})]")]
    CommittedConflict {
        /// The index of the first conflicting entry.
        index: Index,
        /// The local commit index.
        committed: Index,
    },
    /// The persisted commit index lies outside the persisted log.
    #[error("{id} state.commit {commit} is out of range [{low}, {last}]")]
    CommitOutOfRange {
        /// This member's id.
        id: MemberId,
        /// The persisted commit index.
        commit: Index,
        /// The lower bound: the snapshot's index.
        low: Index,
        /// The upper bound: the last index of the log.
        last: Index,
    },
    /// [`Config::applied`](crate::Config::applied) lies outside the committed log.
    #[error("applied({applied}) is out of range [prevApplied({low}), committed({committed})]")]
    AppliedOutOfRange {
        /// The configured applied index.
        applied: Index,
        /// The lower bound: the snapshot's index.
        low: Index,
        /// The upper bound: the commit index.
        committed: Index,
    },
    /// Bootstrap was called on a non-empty log or without peers.
    #[error("{0}")]
    Bootstrap(&'static str),
    /// A configuration change cannot be applied.
    #[error(transparent)]
    ConfChange(#[from] confchange::Error),
}

/// A result with this crate's [`Error`](enum@Error).
pub type Result<T> = std::result::Result<T, Error>;
