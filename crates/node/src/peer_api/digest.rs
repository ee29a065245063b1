//! The protobuf messages of `POST /members/digest` (`docs/dev/formats/peer.md`).

use apply::{Digest, Digests};
use bytes::Bytes;
use prost::Message;

/// Requests a peer's digests after the entry at `index`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct DigestRequest {
    /// The requester's [`Digest::VERSION`].
    #[prost(uint32, tag = "1")]
    pub(crate) version: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    /// Also requests the hash of these values.
    #[prost(message, optional, tag = "3")]
    pub(crate) values: Option<ValueChunk>,
    /// The requester's sums of key or value hashes by bucket. Requests a [`Sample`].
    #[prost(fixed64, repeated, tag = "4")]
    pub(crate) buckets: Vec<u64>,
}

/// The live values whose mod revisions are in `from..to`, with the requester's hash of them.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct ValueChunk {
    #[prost(int64, tag = "1")]
    pub(crate) from: i64,
    #[prost(int64, tag = "2")]
    pub(crate) to: i64,
    #[prost(fixed64, tag = "3")]
    pub(crate) hash: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct DigestResponse {
    /// The peer's [`Digest::VERSION`], or 0 if its digest is faulty.
    #[prost(uint32, tag = "1")]
    pub(crate) version: u32,
    /// Absent if the peer has not applied the entry, or no longer has its digests.
    #[prost(message, optional, tag = "2")]
    pub(crate) digests: Option<WireDigests>,
    /// The hash of the requested values. Absent if they are compacted.
    #[prost(fixed64, optional, tag = "3")]
    pub(crate) values: Option<u64>,
    #[prost(message, optional, tag = "4")]
    pub(crate) sample: Option<Sample>,
    /// The peer has restored data that no quorum has confirmed.
    #[prost(bool, tag = "5")]
    pub(crate) is_restored: bool,
    /// The peer's reasons to be out of service.
    #[prost(bool, tag = "6")]
    pub(crate) is_unconfirmed: bool,
    #[prost(bool, tag = "7")]
    pub(crate) is_diverged: bool,
    /// The peer's member ID.
    #[prost(uint64, tag = "8")]
    pub(crate) member: u64,
}

/// Some of the buckets that differ, with the peer's keys in them and the hash of each key.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Sample {
    #[prost(uint32, repeated, tag = "1")]
    pub(crate) buckets: Vec<u32>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) keys: Vec<Bytes>,
    #[prost(fixed64, repeated, tag = "3")]
    pub(crate) hashes: Vec<u64>,
}

/// The encoding of [`Digests`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct WireDigests {
    #[prost(int64, tag = "1")]
    revision: i64,
    #[prost(int64, tag = "2")]
    key_count: i64,
    #[prost(fixed64, tag = "3")]
    keys: u64,
    #[prost(fixed64, tag = "4")]
    leases: u64,
    #[prost(fixed64, tag = "5")]
    auth: u64,
    #[prost(fixed64, tag = "6")]
    members: u64,
}

impl From<Digests> for WireDigests {
    fn from(Digests { data, members }: Digests) -> Self {
        let Digest { revision, key_count, keys, leases, auth } = data;
        Self { revision, key_count, keys, leases, auth, members }
    }
}

impl From<WireDigests> for Digests {
    fn from(WireDigests { revision, key_count, keys, leases, auth, members }: WireDigests) -> Self {
        Self { data: Digest { revision, key_count, keys, leases, auth }, members }
    }
}
