//! Permission checks at apply time, which give the same result on every member.

use auth::Identity;
use proto::access::Op;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::InternalRaftRequest;
use types::LeaseId;

use crate::applier::Applier;
use crate::quota::{self, NestedCost};

impl Applier {
    pub(crate) fn check_permission(
        &self,
        identity: &Identity,
        request: &InternalRaftRequest,
    ) -> Result<(), EtcdError> {
        let auth = self.auth.view();
        let leases = self.leases.view();
        if !auth.is_enabled() {
            return Ok(());
        }

        if let Some(op) = Op::in_entry(request) {
            auth.check_op(identity, op, |id, from| leases.seek_key(id, from))?;
        }
        if let Some(revoke) = &request.lease_revoke {
            auth.check_lease(identity, |from| leases.seek_key(LeaseId(revoke.id), from))?;
        }
        Ok(auth.check_request(identity, request)?)
    }

    /// What a request costs against the quota.
    pub(crate) fn cost(&self, request: &InternalRaftRequest) -> u64 {
        if let Some(put) = &request.put {
            return quota::put_cost(put);
        }
        if let Some(txn) = &request.txn {
            return quota::txn_cost(txn, self.nested_cost());
        }
        if request.lease_grant.is_some() { quota::lease_cost() } else { 0 }
    }

    /// All members must agree, and etcd 3.5 does not count nested operations
    /// (`docs/dev/formats/apply.md`). The cluster version decides, since it is replicated.
    fn nested_cost(&self) -> NestedCost {
        let counted = self.cluster_version().is_some_and(|version| version >= proto::version::V3_6);
        if counted { NestedCost::Counted } else { NestedCost::Free }
    }
}
