//! The protobuf messages of oxetcd's small queries (`docs/dev/formats/peer.md`).

use prost::Message;

/// A new leader's request to its predecessor.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct DeadlinesRequest {
    /// The new leader's term.
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    /// An index that it has applied in that term.
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
}

/// The leases that the predecessor has neither granted nor renewed.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct DeadlinesResponse {
    #[prost(message, repeated, tag = "1")]
    pub(crate) leases: Vec<IdleLease>,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct IdleLease {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
    /// The remaining time, rounded up.
    #[prost(uint64, tag = "2")]
    pub(crate) millis: u64,
}
