//! The protobuf messages of oxetcd's small queries (`docs/dev/formats/peer.md`).

use prost::Message;
use proto::etcdserverpb::LeaseTimeToLiveRequest;

/// Go's `LeaseKeepAliveRequest`, with two fields that Go etcd and oxetcd 0.7.0 skip.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RenewalRequest {
    /// The lease's ID.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The sender's ID, or 0 if the leader must confirm the renewal with heartbeats.
    #[prost(uint64, tag = "1001")]
    pub follower: u64,
    /// The sender's term, read after its client's request arrived.
    #[prost(uint64, tag = "1002")]
    pub term: u64,
}

/// Go's `LeaseKeepAliveResponse` without its header, and with one more field.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RenewalResponse {
    /// The lease's ID.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// In seconds.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
    /// The request's term has replaced the heartbeats. Only the follower knows that term's age.
    #[prost(bool, tag = "1001")]
    pub is_confirmed_by_follower: bool,
}

/// Go's `LeaseInternalRequest`, with the two added fields of a [`RenewalRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TimeToLiveRequest {
    /// The client's request.
    #[prost(message, optional, tag = "1")]
    pub request: Option<LeaseTimeToLiveRequest>,
    /// The sender's ID, or 0 if the leader must confirm itself with heartbeats.
    #[prost(uint64, tag = "1001")]
    pub follower: u64,
    /// The sender's term, read after its client's request arrived.
    #[prost(uint64, tag = "1002")]
    pub term: u64,
}

/// A new leader's request to its predecessor.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DeadlinesRequest {
    /// The new leader's term.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// An index that it has applied in that term.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// The leases that the predecessor has neither granted nor renewed.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeadlinesResponse {
    /// The leases, in no particular order.
    #[prost(message, repeated, tag = "1")]
    pub leases: Vec<IdleLease>,
}

/// A lease, and the time since its last renewal.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct IdleLease {
    /// The lease's ID.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The remaining time, rounded up.
    #[prost(uint64, tag = "2")]
    pub millis: u64,
}
