//! An immutable snapshot of all leases, for readers. It has no deadlines.
//!
//! Invariants: a view never changes once taken; every attached key belongs to an existing lease.

use std::sync::Arc;

use backend::Fingerprint;
use backend::persistent_map::{Iter, Map};
use types::LeaseId;

/// A reference-counted key.
pub type Key = Arc<[u8]>;

/// The replicated state of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lease {
    /// The lease's id, never 0 for a granted lease.
    pub id: LeaseId,
    /// The TTL in seconds, at the grant and after each renewal.
    pub ttl: i64,
    /// The remaining TTL in seconds at the last checkpoint, which a new leader starts from. 0 means
    /// `ttl`.
    pub remaining_ttl: i64,
}

impl Lease {
    /// The TTL in seconds that a new leader starts from.
    #[must_use]
    pub const fn seconds_at_promotion(&self) -> i64 {
        if self.remaining_ttl > 0 { self.remaining_ttl } else { self.ttl }
    }
}

/// The stored fields of a lease other than its id.
#[derive(Clone, Copy)]
pub(crate) struct Ttls {
    pub(crate) ttl: i64,
    pub(crate) remaining_ttl: i64,
}

/// A snapshot of all leases and their keys. Cloning is O(1).
#[derive(Clone, Default)]
pub struct View {
    pub(crate) leases: Map<LeaseId, Ttls>,
    /// Ordered by lease, then by key, so that one lease's keys are a range.
    pub(crate) keys: Map<(LeaseId, Key), ()>,
    digest: u64,
}

impl View {
    /// Adds a lease, or changes its TTLs.
    pub(crate) fn insert(&mut self, id: LeaseId, ttls: Ttls) {
        let before = self.len();
        self.leases.insert(id, ttls);
        if self.len() > before {
            self.digest = self.digest.wrapping_add(fingerprint(id).finish());
        }
    }

    /// Removes an existing lease.
    pub(crate) fn remove(&mut self, id: LeaseId) {
        self.leases.remove(&id);
        self.digest = self.digest.wrapping_sub(fingerprint(id).finish());
    }

    /// The digest of the lease IDs, in O(1). TTLs and checkpoints depend on a member's flags.
    #[must_use]
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// Computes [`digest`](Self::digest) from all leases.
    #[must_use]
    pub fn recompute_digest(&self) -> u64 {
        Fingerprint::sum(self.iter().map(|lease| fingerprint(lease.id)))
    }

    /// The number of leases.
    #[must_use]
    pub fn len(&self) -> usize {
        self.leases.len()
    }

    /// Whether there are no leases.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Looks up a lease by id.
    #[must_use]
    pub fn lookup(&self, id: LeaseId) -> Option<Lease> {
        self.leases.get(&id).map(|ttls| lease(id, *ttls))
    }

    /// All leases in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = Lease> {
        self.leases.iter().map(|(id, ttls)| lease(*id, *ttls))
    }

    /// The keys attached to a lease, sorted. Empty if the lease does not exist.
    #[must_use]
    pub fn keys(&self, id: LeaseId) -> Keys<'_> {
        Keys { id, entries: self.keys.iter_from(|(lease, _)| *lease >= id) }
    }

    /// A lease's first key at or after `from`, in O(log n).
    #[must_use]
    pub fn seek_key(&self, id: LeaseId, from: &[u8]) -> Option<&Key> {
        let entries = self.keys.iter_from(|(lease, key)| (*lease, &key[..]) >= (id, from));
        Keys { id, entries }.next()
    }
}

const fn fingerprint(id: LeaseId) -> Fingerprint {
    Fingerprint::EMPTY.number(id.0 as u64)
}

const fn lease(id: LeaseId, ttls: Ttls) -> Lease {
    Lease { id, ttl: ttls.ttl, remaining_ttl: ttls.remaining_ttl }
}

/// The keys attached to a lease, sorted.
pub struct Keys<'a> {
    id: LeaseId,
    entries: Iter<'a, (LeaseId, Key), ()>,
}

impl<'a> Iterator for Keys<'a> {
    type Item = &'a Key;

    fn next(&mut self) -> Option<&'a Key> {
        let ((lease, key), ()) = self.entries.next()?;
        (*lease == self.id).then_some(key)
    }
}
