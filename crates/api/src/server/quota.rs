//! The checks of the quota (etcd `v3rpc/quota.go`) and of the disk space before a proposal. A request
//! that does not fit is rejected without entering the raft log; only the alarm is proposed.

use node::Reservation;
use proto::error::Error as EtcdError;

use crate::server::Server;
use crate::server::authorize::Principal;
use service::Error;

/// The quota cost of a lease, in bytes (etcd `server/storage/quota.go`, `leaseOverhead`).
pub(crate) const LEASE_COST: u64 = 64;

impl Server {
    /// Reserves space for a request whose cost is in bytes. If that would exceed the quota, rejects
    /// the request and raises the NOSPACE alarm.
    pub(crate) async fn reserve_space(
        &self,
        principal: &Principal,
        cost: u64,
    ) -> Result<Reservation<'_>, Error> {
        let maintenance = self.node.maintenance();
        if maintenance.quota().has_room(maintenance.sizes().size(), cost) {
            return maintenance.reserve_disk(&principal.caller, cost).await;
        }
        env::cover!("quota: no room for a proposal");
        // Boxed, because few requests get here and all would otherwise carry this state in their
        // future.
        Box::pin(maintenance.raise_no_space()).await;
        Err(EtcdError::NoSpace.into())
    }
}
