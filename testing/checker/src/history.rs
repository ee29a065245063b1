//! What clients observed of a cluster: every call with its start and end time, every watch with all
//! its responses, and the members' state after quiescence.
//!
//! The recorder must keep these invariants: all times come from one monotonic clock; put values are
//! unique within a history, except for puts with `ignore_value`; a call that is not known to have
//! failed is [`Outcome::Unknown`].

use bytes::Bytes;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest,
    LeaseTimeToLiveResponse, PutRequest, PutResponse, RangeRequest, RangeResponse, TxnRequest,
    TxnResponse, WatchCreateRequest, WatchResponse,
};
use proto::mvccpb::{Event, KeyValue};
use std::fmt;
use std::time::Duration;
use types::LeaseId;

/// A point in time, measured from the start of the history.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Time(pub Duration);

impl Time {
    /// The start of the history.
    pub const ZERO: Self = Self(Duration::ZERO);
    /// Later than any other time.
    pub const NEVER: Self = Self(Duration::MAX);

    /// The given number of seconds after the start.
    #[must_use]
    pub const fn seconds(seconds: u64) -> Self {
        Self(Duration::from_secs(seconds))
    }

    /// The given number of milliseconds after the start.
    #[must_use]
    pub const fn millis(millis: u64) -> Self {
        Self(Duration::from_millis(millis))
    }

    /// Adds a duration, saturating at [`NEVER`](Self::NEVER).
    #[must_use]
    pub fn after(self, time: Duration) -> Self {
        Self(self.0.saturating_add(time))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::NEVER {
            f.write_str("never")
        } else {
            write!(f, "{:.6}s", self.0.as_secs_f64())
        }
    }
}

/// A member, identified by a zero-based number that the recorder assigns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Member(pub u32);

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "m{}", self.0 + 1)
    }
}

/// Everything that clients observed.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The state before the first call.
    pub base: Base,
    /// All calls, in any order.
    pub operations: Vec<Operation>,
    /// All watches, in any order.
    pub watches: Vec<Watch>,
    /// Member restarts. A member's revision and term may go backwards at these times.
    pub starts: Vec<(Member, Time)>,
    /// `HashKV` responses.
    pub hashes: Vec<Hash>,
    /// The members' final states.
    pub finals: Vec<Final>,
    /// When the recording ended.
    pub end: Time,
    /// Watches still open at the end must have received everything up to this revision. `None`
    /// means the last revision.
    pub settled: Option<i64>,
    /// A lease that is not renewed must expire within this time after its TTL. `None` disables the
    /// check.
    pub lease_grace: Option<Duration>,
}

/// The initial state of a history.
#[derive(Clone, Debug)]
pub struct Base {
    /// The revision before the history's first.
    pub revision: i64,
    /// The compact revision at the start.
    pub compact_revision: i64,
    /// All keys at `revision`.
    pub kvs: Vec<KeyValue>,
}

impl Default for Base {
    /// An empty store.
    fn default() -> Self {
        Self { revision: 1, compact_revision: 0, kvs: Vec::new() }
    }
}

/// One call from a client to a member.
#[derive(Clone, Debug)]
pub struct Operation {
    /// The number of the calling client.
    pub client: u32,
    /// The member that received the call.
    pub member: Member,
    /// A time before the request was sent.
    pub begin: Time,
    /// The request.
    pub call: Call,
    /// The result as the client saw it.
    pub outcome: Outcome,
}

/// A request.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs, reason = "named after the RPCs")]
pub enum Call {
    Range(RangeRequest),
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    Grant(LeaseGrantRequest),
    Revoke(LeaseId),
    KeepAlive(LeaseId),
    TimeToLive(LeaseId),
}

/// The result of a call as the client saw it.
#[derive(Clone, PartialEq, Debug)]
pub enum Outcome {
    /// The call succeeded.
    Done {
        /// A time after the response arrived.
        end: Time,
        /// The response header.
        header: Header,
        /// The response body.
        reply: Reply,
    },
    /// The call was rejected and certainly changed nothing.
    Refused {
        /// A time after the error arrived.
        end: Time,
        /// The kind of error.
        reason: Refusal,
    },
    /// The call may take effect at any time after it was sent, or never.
    Unknown,
}

impl Outcome {
    /// Classifies an error with this message that arrived at `end`.
    #[must_use]
    pub fn of_error(message: &str, end: Time) -> Self {
        let reason = match EtcdError::from_text(message) {
            Some(EtcdError::Compacted) => Refusal::Compacted,
            Some(EtcdError::FutureRev) => Refusal::Future,
            Some(EtcdError::LeaseNotFound) => Refusal::LeaseNotFound,
            Some(EtcdError::LeaseExist) => Refusal::LeaseExists,
            Some(EtcdError::KeyNotFound) => Refusal::KeyNotFound,
            Some(
                EtcdError::TooManyRequests
                | EtcdError::DuplicateKey
                | EtcdError::UserEmpty
                | EtcdError::InvalidAuthToken
                | EtcdError::AuthOldRevision
                | EtcdError::PermissionDenied,
            ) => Refusal::Other(message.to_owned()),
            None if message.starts_with("etcdserver: quota exceeded") => {
                Refusal::Other(message.to_owned())
            }
            // Includes NOSPACE: Go etcd applies a write that exceeds the quota, and still returns
            // the error.
            _ => return Self::Unknown,
        };
        Self::Refused { end, reason }
    }
}

/// The fields of a response header that are checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Header {
    /// The member's id in the cluster.
    pub member_id: u64,
    /// The member's store revision.
    pub revision: i64,
    /// The member's raft term.
    pub raft_term: u64,
}

/// A successful response.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs, reason = "named after the RPCs")]
pub enum Reply {
    Range(RangeResponse),
    Put(PutResponse),
    Delete(DeleteRangeResponse),
    Txn(TxnResponse),
    Compact,
    /// `ttl` is the granted TTL in seconds.
    Grant {
        id: LeaseId,
        ttl: i64,
    },
    Revoke,
    /// `ttl` is in seconds. Zero or less means that the lease does not exist.
    KeepAlive {
        ttl: i64,
    },
    TimeToLive(LeaseTimeToLiveResponse),
}

/// The reason why a call was rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The revision is compacted.
    Compacted,
    /// The revision is in the future.
    Future,
    /// The lease does not exist.
    LeaseNotFound,
    /// The lease already exists.
    LeaseExists,
    /// A put with `ignore_value` or `ignore_lease` found no key.
    KeyNotFound,
    /// Any other error that guarantees that nothing changed.
    Other(String),
}

/// One watch on one stream.
#[derive(Clone, Debug)]
pub struct Watch {
    /// The number of the watching client.
    pub client: u32,
    /// The member that served the watch.
    pub member: Member,
    /// A time before the request was sent.
    pub begin: Time,
    /// The create request.
    pub request: WatchCreateRequest,
    /// The header revision of the create response, if one arrived.
    pub created_revision: Option<i64>,
    /// The later responses, in order.
    pub responses: Vec<RecordedResponse>,
    /// Whether the stream was still open at the end of the history. If so, it must have delivered
    /// every event.
    pub live: bool,
    /// The index in the history of the watch that this one resumes after a broken stream.
    pub follows: Option<usize>,
}

/// A watch response with its arrival time.
#[derive(Clone, Debug, Default)]
pub struct RecordedResponse {
    /// The arrival time.
    pub at: Time,
    /// The header revision.
    pub revision: i64,
    /// The events, in the order sent.
    pub events: Vec<Event>,
    /// The next response continues this one.
    pub fragment: bool,
    /// This response cancels the watch.
    pub canceled: bool,
    /// On cancellation: the compact revision.
    pub compact_revision: i64,
    /// On cancellation: the reason.
    pub reason: String,
}

impl RecordedResponse {
    /// Records a response that arrived at `at`.
    #[must_use]
    pub fn of(at: Time, response: WatchResponse) -> Self {
        Self {
            at,
            revision: response.header.as_ref().map_or(0, |header| header.revision),
            events: response.events,
            fragment: response.fragment,
            canceled: response.canceled,
            compact_revision: response.compact_revision,
            reason: response.cancel_reason,
        }
    }

    /// The start revision that resumes the watch after this response without a gap. `None` if the
    /// response does not determine it.
    #[must_use]
    pub fn next(&self) -> Option<i64> {
        match self.events.last().and_then(|event| event.kv.as_ref()) {
            Some(kv) if !self.fragment => Some(kv.mod_revision + 1),
            None if self.is_progress() => Some(self.revision + 1),
            _ => None,
        }
    }

    /// Whether this is a progress notification: all events up to its revision have been sent.
    #[must_use]
    pub fn is_progress(&self) -> bool {
        self.events.is_empty() && !self.canceled && !self.fragment
    }
}

/// A `HashKV` response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Hash {
    /// The member that computed the hash.
    pub member: Member,
    /// The revision that was hashed.
    pub revision: i64,
    /// The member's compact revision at that time.
    pub compact_revision: i64,
    /// The hash of the revisions between `compact_revision` and `revision`.
    pub hash: u32,
}

/// A member's state at the end, when only lease expiries could still write.
#[derive(Clone, Debug)]
pub struct Final {
    /// The member that was read.
    pub member: Member,
    /// The member's store revision.
    pub revision: i64,
    /// All keys at that revision.
    pub kvs: Vec<KeyValue>,
}

impl Call {
    /// Whether etcd orders the call linearizably. False for serializable reads and for calls that
    /// are served without consensus.
    #[must_use]
    pub fn is_linearizable(&self) -> bool {
        match self {
            Self::Range(request) => !request.serializable,
            Self::Txn(request) => !crate::evaluate::is_serializable(request),
            Self::Put(_) | Self::Delete(_) | Self::Compact(_) => true,
            Self::Grant(_) | Self::Revoke(_) => true,
            Self::KeepAlive(_) | Self::TimeToLive(_) => false,
        }
    }
}

impl Operation {
    /// When the response arrived, or [`Time::NEVER`] if the outcome is unknown.
    #[must_use]
    pub const fn end(&self) -> Time {
        match self.outcome {
            Outcome::Done { end, .. } | Outcome::Refused { end, .. } => end,
            Outcome::Unknown => Time::NEVER,
        }
    }

    /// The response header, if the call succeeded.
    #[must_use]
    pub const fn header(&self) -> Option<Header> {
        match self.outcome {
            Outcome::Done { header, .. } => Some(header),
            Outcome::Refused { .. } | Outcome::Unknown => None,
        }
    }
}

/// Formats a key or value for reports.
#[must_use]
pub fn show(bytes: &Bytes) -> String {
    bytes.escape_ascii().to_string().chars().take(60).collect()
}
