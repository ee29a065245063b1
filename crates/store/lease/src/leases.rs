//! The replicated leases (etcd's `server/lease/lessor.go` without its clock). Only applied entries
//! grant, attach, checkpoint and revoke them.
//!
//! Expiry is left to the leader's [`Deadlines`](crate::Deadlines). A revoke returns the lease's
//! keys for the caller to delete.
//!
//! Invariants: `owners` and `view.keys` hold the same pairs; every pair's lease is in
//! `view.leases`; `ttl >= ttl_min` for every lease.

use std::collections::HashMap;

use backend::schema::lease as row;
use backend::{Backend, Bucket};
use proto::version::{V3_6, Version};
use types::LeaseId;

use crate::view::Ttls;
use crate::{Error, Key, Lease, View};

/// The maximum TTL, in seconds.
pub const TTL_MAX: i64 = 9_000_000_000;

/// Whether checkpoints survive a restart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Checkpoints {
    /// Checkpoints are lost at a restart.
    InMemory,
    /// Checkpoints are written to the lease's row.
    Persisted,
}

impl Checkpoints {
    /// The rule of all etcd versions: checkpoints are persisted if the feature gate
    /// `LeaseCheckpointPersist` is on, and always from cluster version 3.6 on.
    #[must_use]
    pub fn rule(feature: bool, cluster_version: Option<Version>) -> Self {
        let always = cluster_version.is_some_and(|version| version >= V3_6);
        if feature || always { Self::Persisted } else { Self::InMemory }
    }
}

/// The leases and their attached keys. Owned by the applier.
pub struct Leases {
    view: View,
    /// The lease of each attached key. Used only for lookups, so its order is never observable.
    owners: HashMap<Key, LeaseId>,
    ttl_min: i64,
}

impl Leases {
    /// Loads all leases. Attachments are not stored with them: before anything else, the caller
    /// attaches each key that has a lease, in revision order.
    ///
    /// `ttl_min` is in seconds and must be the same on all members: one and a half election
    /// timeouts, rounded up.
    ///
    /// # Errors
    /// If the backend cannot be read or a row is not a valid lease.
    pub fn open(backend: &Backend, ttl_min: i64) -> backend::Result<Self> {
        let mut leases = Self { view: View::default(), owners: HashMap::new(), ttl_min };
        for (key, value) in backend.rows(Bucket::Lease)? {
            let stored = row::decode(&key, &value)
                .map_err(|malformed| backend.last_committed().corrupted(malformed))?;
            let ttls = Ttls { ttl: stored.ttl.max(ttl_min), remaining_ttl: stored.remaining_ttl };
            leases.view.insert(LeaseId(stored.id), ttls);
        }
        Ok(leases)
    }

    /// The current state, for readers. A clone is an immutable snapshot.
    #[must_use]
    pub const fn view(&self) -> &View {
        &self.view
    }

    /// Grants a lease. A TTL below the minimum is raised to the minimum.
    ///
    /// # Errors
    /// [`Error::NotFound`] for the id 0, [`Error::TtlTooLarge`], [`Error::Exists`].
    pub fn grant(&mut self, backend: &mut Backend, id: LeaseId, ttl: i64) -> Result<Lease, Error> {
        if !id.is_some() {
            return Err(Error::NotFound);
        }
        if ttl > TTL_MAX {
            return Err(Error::TtlTooLarge);
        }
        if self.view.lookup(id).is_some() {
            return Err(Error::Exists);
        }

        let lease = Lease { id, ttl: ttl.max(self.ttl_min), remaining_ttl: 0 };
        self.set(lease);
        persist(backend, lease);
        Ok(lease)
    }

    /// Revokes a lease and returns its detached keys, sorted. Every member must delete them in this
    /// order, in the transaction that also deletes the lease's row.
    ///
    /// # Errors
    /// [`Error::NotFound`].
    pub fn revoke(&mut self, backend: &mut Backend, id: LeaseId) -> Result<Vec<Key>, Error> {
        if self.view.lookup(id).is_none() {
            return Err(Error::NotFound);
        }

        let keys: Vec<Key> = self.view.keys(id).cloned().collect();
        for key in &keys {
            self.detach(key);
        }

        self.view.remove(id);
        backend.delete(Bucket::Lease, row::key(id).to_vec());
        Ok(keys)
    }

    /// Records a lease's remaining TTL in seconds; 0 clears an earlier checkpoint. Returns the
    /// updated lease, or `None` if it does not exist. Clearing is persisted under either rule,
    /// since an earlier checkpoint may have been persisted.
    pub fn checkpoint(
        &mut self,
        backend: &mut Backend,
        id: LeaseId,
        remaining_ttl: i64,
        checkpoints: Checkpoints,
    ) -> Option<Lease> {
        let lease = Lease { remaining_ttl, ..self.view.lookup(id)? };
        self.set(lease);

        let is_stored = checkpoints == Checkpoints::Persisted || remaining_ttl == 0;
        env::planted!("checkpoint-not-stored", is_stored = false);
        if is_stored {
            persist(backend, lease);
        }
        Some(lease)
    }

    /// Attaches a key to a lease, detaching it from its previous lease.
    ///
    /// # Errors
    /// [`Error::NotFound`]. The key then keeps its previous lease.
    pub fn attach(&mut self, id: LeaseId, key: &[u8]) -> Result<(), Error> {
        if self.view.leases.get(&id).is_none() {
            return Err(Error::NotFound);
        }

        match self.owners.get_key_value(key) {
            Some((_, owner)) if *owner == id => return Ok(()),
            Some((shared, owner)) => {
                let shared = Key::clone(shared);
                let owner = *owner;
                self.view.keys.remove(&(owner, Key::clone(&shared)));
                self.view.keys.insert((id, Key::clone(&shared)), ());
                self.owners.insert(shared, id);
            }
            None => {
                let key = Key::from(key);
                self.view.keys.insert((id, Key::clone(&key)), ());
                self.owners.insert(key, id);
            }
        }
        Ok(())
    }

    /// Detaches a key from its lease, if it has one.
    pub fn detach(&mut self, key: &[u8]) {
        if let Some((key, owner)) = self.owners.remove_entry(key) {
            self.view.keys.remove(&(owner, key));
        }
    }

    /// The lease of a key, or [`LeaseId::NONE`] if it has none.
    #[must_use]
    pub fn lease_of(&self, key: &[u8]) -> LeaseId {
        self.owners.get(key).copied().unwrap_or(LeaseId::NONE)
    }

    /// Checks the module's invariants.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check_invariants(&self) {
        let mut attached = 0;
        for lease in self.view.iter() {
            assert!(lease.ttl >= self.ttl_min, "{lease:?} is below {}", self.ttl_min);
            for key in self.view.keys(lease.id) {
                assert!(self.lease_of(key) == lease.id, "{key:?} is not attached to {lease:?}");
                attached += 1;
            }
        }
        assert!(attached == self.owners.len() && attached == self.view.keys.len());
        assert!(self.view.digest() == self.view.recompute_digest());
    }

    fn set(&mut self, lease: Lease) {
        let ttls = Ttls { ttl: lease.ttl, remaining_ttl: lease.remaining_ttl };
        self.view.insert(lease.id, ttls);
    }
}

fn persist(backend: &mut Backend, lease: Lease) {
    let stored = proto::leasepb::Lease {
        id: lease.id.0,
        ttl: lease.ttl,
        remaining_ttl: lease.remaining_ttl,
    };
    backend.put(Bucket::Lease, row::key(lease.id).to_vec(), row::encode(&stored));
}

#[cfg(test)]
#[path = "leases_test.rs"]
mod tests;
