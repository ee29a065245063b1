//! The membership as the JSON of etcd's v2 store, which is the data of a raft snapshot
//! (docs/formats/snapshot.md).
//!
//! etcd 3.5 recovers the cluster's members from it, 3.6 still reads it, and 3.7 only writes it. For
//! the same members in the same order, the encoder matches 3.6 and 3.7 byte for byte: it builds a
//! store in which each member was created, had its attributes set, and so on, each step at the next
//! index. Other readers depend on parts that oxetcd does not use, such as the 1000 slots of the
//! event queue.
//!
//! This module is independent of raft and of the membership rules.

mod read;
mod write;

use types::MemberId;

pub use read::decode;
pub use write::encode;

/// A member as stored in the v2 store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Member {
    /// The member ID.
    pub id: MemberId,
    /// The advertised peer URLs.
    pub peer_urls: Vec<String>,
    /// Whether the member is a non-voting learner.
    pub is_learner: bool,
    /// The member name; empty until the member has started.
    pub name: String,
    /// The advertised client URLs; empty until the member has started. If empty, the name and
    /// client URLs are omitted from the JSON.
    pub client_urls: Vec<String>,
}

/// The members of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Membership {
    /// The members. They are encoded in this order, and decoded in the order of their hexadecimal
    /// ID strings.
    pub members: Vec<Member>,
    /// The IDs of removed members, which must not be reused.
    pub removed: Vec<MemberId>,
    /// The cluster version, such as `3.5.0`.
    pub version: Option<String>,
}

/// The decoded contents of a v2 store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Stored {
    /// The members, removed members and cluster version.
    pub membership: Membership,
    /// Whether the store contains v2 keys or v2 users. etcd 3.6 and later reject such a store.
    pub custom_content: bool,
}
