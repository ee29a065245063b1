//! The result of applying an entry.

use auth::Login;
use lease::Lease;
use membership::Change;
use mvcc::{Counts, Draft, ScheduledCompaction};
use prost::Message as _;
use proto::RequestKind;
use proto::authpb::Permission;
use proto::error::Error;
use proto::etcdserverpb as pb;
use proto::raftpb::{ConfChangeV2, ConfState};
use proto::raw;
use proto::version::Version;
use types::{Index, LeaseId, Term};

use crate::notice::Notice;

/// The most bytes of key-values in a [`Response`]. One with more is a [`Response::Draft`].
pub const RESPONSE_BYTES_MAX: usize = 32 << 10;

/// The result of one entry.
pub struct Applied {
    /// The entry's raft index.
    pub index: Index,
    /// The id under which the proposing member waits for the result, or 0 for none.
    pub request_id: u64,
    /// The type of request. `None` if the entry is not a request, or is a v2 request.
    pub kind: Option<RequestKind>,
    /// The store operations that the entry performed, for metrics.
    pub counts: Counts,
    /// The store's revision after the entry, for the response header.
    pub revision: i64,
    /// The number of the entry's puts and deleted keys. With any, it has made `revision`.
    pub changed_keys: usize,
    /// The response or the client error. A rejected request has changed nothing, but counts as
    /// applied.
    pub outcome: Result<Response, Error>,
    /// The keys that were deleted with their lease, for the audit log.
    pub revoked_keys: Vec<lease::Key>,
    /// The side effects that `node` must perform, in order.
    pub effects: Vec<Effect>,
}

/// A response without its header.
#[derive(Clone, PartialEq, Debug)]
pub enum Response {
    /// A response that consists of only a header.
    Empty,
    /// The response to a range.
    Range(raw::RangeResponse),
    /// The response to a put.
    Put(raw::PutResponse),
    /// The response to a delete.
    DeleteRange(raw::DeleteRangeResponse),
    /// The response to a transaction.
    Txn(raw::TxnResponse),
    /// The response to a put, delete or transaction whose key-values are yet to be read.
    Draft(Box<Draft>),
    /// The granted lease.
    Lease(Lease),
    /// The alarms listed, activated or deactivated.
    Alarms(Vec<pb::AlarmMember>),
    /// The result of an `Authenticate` request.
    Login(Login),
    /// The response to an `AuthStatus` request.
    AuthStatus(pb::AuthStatusResponse),
    /// A user's roles, or all user names, or all role names.
    Names(Vec<String>),
    /// The permissions of a role.
    Permissions(Vec<Permission>),
    /// The members after a membership change.
    Members(Vec<membership::Member>),
    /// The result of a request for the v2 store.
    V2(Box<Result<v2store::Event, v2store::Error>>),
}

impl Response {
    /// The encoded size of a KV response without its header. `None` for other responses.
    #[must_use]
    pub fn encoded_len(&self) -> Option<usize> {
        match self {
            Self::Range(range) => Some(range.encoded_len()),
            Self::Put(put) => Some(put.encoded_len()),
            Self::DeleteRange(delete) => Some(delete.encoded_len()),
            Self::Txn(txn) => Some(txn.encoded_len()),
            _ => None,
        }
    }
}

/// A side effect of an entry, for `node` to perform.
pub enum Effect {
    /// Report an applied configuration change to raft.
    ConfChange {
        /// The change from the raft log, or `None` if it was rejected and must not take effect.
        change: Option<ConfChangeV2>,
        /// The resulting configuration, which raft's own must equal.
        conf_state: ConfState,
    },
    /// The entry adds a learner, and a member with another `--max-learners` could apply it
    /// otherwise.
    DependsOnLearnerLimit,
    /// Some patch releases of Go etcd refuse the entry, and others apply it.
    DependsOnPatchRelease,
    /// A membership change took effect.
    MembersChanged(Change),
    /// The empty entry that starts a leader's term was applied.
    TermBegun(Term),
    /// A lease was granted.
    LeaseGranted(Lease),
    /// A lease was revoked.
    LeaseRevoked(LeaseId),
    /// A lease's remaining TTL was checkpointed.
    LeaseCheckpointed {
        /// The checkpointed lease.
        id: LeaseId,
        /// The remaining TTL in seconds. 0 clears an earlier checkpoint.
        remaining_ttl: i64,
    },
    /// The auth state changed.
    Auth(auth::Effect),
    /// A user authenticated.
    LoggedIn(Login),
    /// Run a compaction: first in the index, then in the backend once all earlier writes are
    /// committed.
    Compact(ScheduledCompaction),
    /// The database exceeds its quota: raise the NOSPACE alarm.
    NoSpace,
    /// This alarm was activated, perhaps again, or deactivated.
    AlarmChanged(pb::AlarmMember),
    /// The cluster version was set.
    ClusterVersion {
        /// The previous version, or `None` if it was undecided.
        from: Option<Version>,
        /// The new version.
        to: Version,
    },
    /// A downgrade was enabled or cancelled.
    DowngradeChanged,
    /// Log a change.
    Log(Box<Notice>),
}
