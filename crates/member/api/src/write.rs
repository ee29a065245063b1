//! The checks before a write is proposed, so that a write that is refused anyway costs nothing.
//!
//! After the handler has validated the request, the first of these checks to fail gives the error:
//!
//! 1. the size of the request;
//! 2. what `apply` checks, in its order: alarms, permissions, and the lease and key of a put;
//! 3. the quotas of prefixes, so a caller without permission neither learns of one nor takes from
//!    it;
//! 4. the database's quota (etcd `v3rpc/quota.go`) and the disks, which alone can raise an alarm.
//!
//! `apply` still decides on every write that is proposed. Step 2 also keeps transactions out of the
//! raft log that etcd's patch releases disagree on (`docs/dev/formats/apply.md`).
//!
//! Invariants: a permission is denied only on a linearizable view; without auth, alarms and prefix
//! quotas, a put that fits takes no lock and allocates nothing here.

use ::auth::Identity;
use apply::{NestedCost, View};
use node::{ApplyResult, Node, Reservation};
use prost::Message;
use proto::access::Op;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{AlarmType, InternalRaftRequest, PutRequest};
use service::Error;
use types::LeaseId;

use crate::Server;
use crate::authorize::Principal;
use crate::prefix_quota::Admitted;

/// The quota cost of a lease, in bytes (etcd `server/storage/quota.go`, `leaseOverhead`).
const LEASE_COST: u64 = 64;
/// Up to this difference, a write's cost and its charge to a prefix quota count as equal.
const SPARE_BYTES: u64 = 64 << 10;

/// A request that changes keys or leases.
#[derive(Clone, Copy)]
pub(crate) enum Write<'a> {
    Keys(Op<'a>),
    LeaseGrant,
    LeaseRevoke(LeaseId),
}

impl Write<'_> {
    /// What the write costs against the database's quota, in bytes.
    fn cost(self) -> u64 {
        match self {
            Self::Keys(Op::Put(put)) => apply::put_cost(put),
            Self::Keys(Op::Txn(txn)) => apply::txn_cost(txn, NestedCost::Counted),
            Self::LeaseGrant => LEASE_COST,
            Self::Keys(Op::Range(_) | Op::DeleteRange(_)) | Self::LeaseRevoke(_) => 0,
        }
    }

    /// A lower bound on the size of the write's entry. The proposal checks the exact size.
    fn entry_bytes_min(self) -> usize {
        match self {
            Self::Keys(Op::Put(put)) => put.encoded_len(),
            Self::Keys(Op::Txn(txn)) => txn.encoded_len(),
            Self::Keys(Op::DeleteRange(delete)) => delete.encoded_len(),
            Self::Keys(Op::Range(_)) | Self::LeaseGrant | Self::LeaseRevoke(_) => 0,
        }
    }

    /// Returns an error that `apply` would return for this write in the state of `view`.
    fn check(self, view: &View, identity: &Identity, cost: u64) -> Result<(), EtcdError> {
        if view.alarms.is_active(AlarmType::Corrupt) {
            return Err(EtcdError::Corrupt);
        }
        if view.alarms.is_active(AlarmType::Nospace) && cost > 0 {
            return Err(EtcdError::NoSpace);
        }

        let View { auth, leases, .. } = view;
        match self {
            Self::Keys(op) => auth.check_op(identity, op, |id, from| leases.seek_key(id, from))?,
            Self::LeaseRevoke(id) => {
                auth.check_lease(identity, |from| leases.seek_key(id, from))?
            }
            Self::LeaseGrant => {}
        }

        // For the puts of a transaction, this depends on compares, which only `apply` evaluates.
        match self {
            Self::Keys(Op::Put(put)) => check_lease_and_key(view, put),
            _ => Ok(()),
        }
    }
}

fn check_lease_and_key(view: &View, put: &PutRequest) -> Result<(), EtcdError> {
    let lease = LeaseId(put.lease);
    if lease.is_some() && view.leases.lookup(lease).is_none() {
        return Err(EtcdError::LeaseNotFound);
    }
    if (put.ignore_value || put.ignore_lease) && !view.read.has_key(&put.key) {
        return Err(EtcdError::KeyNotFound);
    }
    Ok(())
}

/// A write that may be proposed, with the room that is reserved for it.
pub(crate) struct CheckedWrite<'a> {
    node: &'a Node,
    principal: &'a Principal<'a>,
    /// Replaces the principal's identity, if the checks have needed a newer view.
    refreshed: Option<Identity>,
    quotas: Option<Box<Admitted<'a>>>,
    _disk_space: Option<Reservation<'a>>,
}

impl<'a> CheckedWrite<'a> {
    /// Proposes the write. Pass the result to [`finish`](Self::finish).
    pub(crate) fn propose(
        &mut self,
        request: InternalRaftRequest,
    ) -> impl Future<Output = Result<ApplyResult, Error>> + Send + use<'a> {
        if let Some(quotas) = &mut self.quotas {
            quotas.mark_proposed();
        }
        let identity = self.refreshed.take().unwrap_or_else(|| self.principal.identity.clone());
        self.node.propose_for(self.principal.caller, identity, request)
    }

    /// Releases the reserved room, and returns `result`.
    pub(crate) fn finish(
        mut self,
        result: Result<ApplyResult, Error>,
    ) -> Result<ApplyResult, Error> {
        if let Some(quotas) = &mut self.quotas {
            quotas.finish(&result);
        }
        result
    }
}

impl Server {
    /// Runs the checks on a valid write.
    pub(crate) async fn check_write<'a>(
        &'a self,
        principal: &'a Principal<'a>,
        write: Write<'_>,
    ) -> Result<CheckedWrite<'a>, Error> {
        if write.entry_bytes_min() > self.settings.request_bytes_max {
            return Err(EtcdError::RequestTooLarge.into());
        }

        let cost = write.cost();
        let mut refreshed = None;
        // Taking a view needs a lock, which the most common writes are spared.
        if principal.has_auth_or_alarm || self.quotas.is_some() || !self.has_room(cost) {
            let checked = write.check(&self.node.view(), &principal.identity, cost);
            if let Err(refusal) = checked {
                // Boxed, because few writes get here and all would otherwise carry this state.
                refreshed = Some(Box::pin(self.check_again(principal, write, refusal)).await?);
            }
        }

        let quotas = match write {
            Write::Keys(op) => self.admit_to_quotas(principal, op).await?,
            Write::LeaseGrant | Write::LeaseRevoke(_) => None,
        };

        let charge = quotas.as_ref().and_then(|quotas| quotas.limited_bytes());
        if !self.has_room(room_needed(cost, charge)) {
            // The refusal may wait for the alarm, so the charges and key locks are released first.
            drop(quotas);
            return Err(Box::pin(self.refuse_for_space(charge)).await);
        }

        let mut disk_space = None;
        if cost > 0 {
            disk_space = Some(self.node.disk_guard().reserve_disk(principal.caller, cost).await?);
        }
        Ok(CheckedWrite { node: &self.node, principal, refreshed, quotas, _disk_space: disk_space })
    }

    fn has_room(&self, cost: u64) -> bool {
        let maintenance = self.node.maintenance();
        maintenance.quota().has_room(maintenance.sizes().size(), cost)
    }

    /// Confirms a refusal on a linearizable view, because the caller may have seen a grant or a
    /// disarmed alarm through another member. Returns the caller's identity if the write may pass.
    async fn check_again(
        &self,
        principal: &Principal<'_>,
        write: Write<'_>,
        refusal: EtcdError,
    ) -> Result<Identity, Error> {
        let cost = write.cost();
        // A member without room refuses in any case, and with a full disk it may not catch up.
        if refusal == EtcdError::NoSpace {
            if !self.has_room(cost) {
                return Err(refusal.into());
            }
            // This only tests the disks. `check_write` makes the reservation that the write keeps.
            drop(self.node.disk_guard().reserve_disk(principal.caller, cost).await?);
        }

        let Principal { identity, .. } = self.linearize(principal).await?;
        write.check(&self.node.view(), &identity, cost)?;
        Ok(identity)
    }

    /// Refuses a write that needs too much room, and raises the NOSPACE alarm unless the database
    /// has room for the write's `charge` to its prefix quotas.
    async fn refuse_for_space(&self, charge: Option<u64>) -> Error {
        env::cover!("quota: no room for a proposal");
        let has_room_for_charge = charge.is_some_and(|charge| self.has_room(charge + SPARE_BYTES));
        if !has_room_for_charge {
            self.node.disk_guard().raise_no_space().await;
        }
        EtcdError::NoSpace.into()
    }
}

/// The room that a write needs in the database.
///
/// etcd's `cost` of many small puts is several times their `charge` to a prefix quota, and `apply`
/// raises the alarm if that cost no longer fits. A tenant must not reach the alarm by the
/// difference, so such a transaction also needs room for the writes that are applied before it.
const fn room_needed(cost: u64, charge: Option<u64>) -> u64 {
    match charge {
        Some(charge) if cost > charge + SPARE_BYTES => 2 * cost,
        _ => cost,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cost_far_above_the_charge_needs_room_twice() {
        let cost = SPARE_BYTES + 100;
        assert_eq!(room_needed(cost, None), cost);
        assert_eq!(room_needed(cost, Some(100)), cost);
        assert_eq!(room_needed(cost, Some(99)), 2 * cost);
    }
}
