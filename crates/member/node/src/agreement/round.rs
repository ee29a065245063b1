//! The result of one comparison. The `fitness` crate counts its votes.

use std::ops::Deref;

use apply::Digest;
use fitness::Votes;
use peer_api::{DigestRequest, ValueChunk};
use types::Index;

/// What a member holds at the round's index.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Contents {
    pub(super) digest: Digest,
    /// The hash of the round's chunk of values, if it has one.
    pub(super) values: Option<u64>,
}

impl Contents {
    /// The names of the parts that differ.
    pub(super) fn differences(&self, other: &Self) -> Vec<&'static str> {
        let own = self.digest;
        let its = other.digest;
        let has_same_keys = (own.keys, own.key_count) == (its.keys, its.key_count);
        let parts = [
            ("revision", own.revision != its.revision),
            ("keys", !has_same_keys),
            ("values", has_same_keys && self.values != other.values),
            ("leases", own.leases != its.leases),
            ("auth", own.auth != its.auth),
        ];
        parts.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect()
    }
}

pub(super) type Vote = fitness::Vote<Contents>;
pub(super) type Ballot = fitness::Ballot<Contents>;
pub(super) type Group = fitness::Group<Contents>;

/// A comparison of all members at one applied index.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) index: Index,
    pub(super) chunk: Option<ValueChunk>,
    pub(super) votes: Votes<Contents>,
}

impl Round {
    pub(super) const fn request(&self) -> DigestRequest {
        let index = self.index.0;
        let values = self.chunk;
        DigestRequest { version: Digest::VERSION, index, values, buckets: Vec::new() }
    }
}

impl Deref for Round {
    type Target = Votes<Contents>;

    fn deref(&self) -> &Self::Target {
        &self.votes
    }
}
