//! The protobuf messages of oxetcd's small queries (`docs/dev/formats/peer.md`).

use prost::Message;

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
