//! The protobuf messages of `POST /members/digest` (`docs/dev/formats/peer.md`).

use apply::{Digest, Digests};
use bytes::Bytes;
use prost::Message;

/// Requests a peer's digests after the entry at `index`.
#[derive(Clone, PartialEq, Message)]
pub struct DigestRequest {
    /// The requester's [`Digest::VERSION`].
    #[prost(uint32, tag = "1")]
    pub version: u32,
    /// The entry after which the digests are wanted.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// Also requests the hash of these values.
    #[prost(message, optional, tag = "3")]
    pub values: Option<ValueChunk>,
    /// The requester's sums of key or value hashes by bucket. Requests a [`Sample`].
    #[prost(fixed64, repeated, tag = "4")]
    pub buckets: Vec<u64>,
}

/// The live values whose mod revisions are in `from..to`, with the requester's hash of them.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ValueChunk {
    /// The first revision.
    #[prost(int64, tag = "1")]
    pub from: i64,
    /// One past the last revision.
    #[prost(int64, tag = "2")]
    pub to: i64,
    /// The requester's hash of those values.
    #[prost(fixed64, tag = "3")]
    pub hash: u64,
}

/// A peer's digests, and the state of its data.
#[derive(Clone, PartialEq, Message)]
pub struct DigestResponse {
    /// The peer's [`Digest::VERSION`], or 0 if its digest is faulty.
    #[prost(uint32, tag = "1")]
    pub version: u32,
    /// Absent if the peer has not applied the entry, or no longer has its digests.
    #[prost(message, optional, tag = "2")]
    pub digests: Option<WireDigests>,
    /// The hash of the requested values. Absent if they are compacted.
    #[prost(fixed64, optional, tag = "3")]
    pub values: Option<u64>,
    /// Present if the request had `buckets`.
    #[prost(message, optional, tag = "4")]
    pub sample: Option<Sample>,
    /// The peer has restored data that no quorum has confirmed.
    #[prost(bool, tag = "5")]
    pub is_restored: bool,
    /// The peer is out of service until a quorum confirms its data.
    #[prost(bool, tag = "6")]
    pub is_unconfirmed: bool,
    /// The peer is out of service because its data differs from the majority's.
    #[prost(bool, tag = "7")]
    pub is_diverged: bool,
    /// The peer's member ID.
    #[prost(uint64, tag = "8")]
    pub member: u64,
}

/// Some of the buckets that differ, with the peer's keys in them and the hash of each key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Sample {
    /// The positions in the request's `buckets`.
    #[prost(uint32, repeated, tag = "1")]
    pub buckets: Vec<u32>,
    /// The peer's keys in those buckets.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub keys: Vec<Bytes>,
    /// One hash for each of `keys`.
    #[prost(fixed64, repeated, tag = "3")]
    pub hashes: Vec<u64>,
}

/// The encoding of [`Digests`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct WireDigests {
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
