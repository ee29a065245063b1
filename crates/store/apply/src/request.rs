//! Applies one request: checks alarms, permissions and the quota, and dispatches it.

use auth::Identity;
use proto::access::{self, Access, Kind, Op};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{AlarmType, InternalRaftRequest, TxnRequest};
use types::Index;

use crate::applied::{Effect, Response};
use crate::applier::{Applier, Error, Waiter};
use crate::content::UNKNOWN;
use crate::quota::{NestedCost, txn_cost};

/// The response or the client error.
pub(crate) type Outcome = Result<Response, EtcdError>;

impl Applier {
    pub(crate) fn request(
        &mut self,
        index: Index,
        request: &InternalRaftRequest,
        waiter: Waiter,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Error> {
        // Cluster-level requests bypass the alarms, the permissions and the quota.
        if let Some(outcome) = self.cluster_request(index, request, effects)? {
            return Ok(outcome);
        }
        if waiter == Waiter::Absent && is_read_only(request) {
            return Ok(Ok(Response::Empty));
        }

        // Alarms come before permissions, as in Go etcd, so that all members return the same error.
        let identity = Identity::of(request.header.as_ref());
        let checked =
            self.check_alarms(request).and_then(|()| self.check_permission(&identity, request));
        if request.txn.as_ref().is_some_and(|txn| self.depends_on_patch(txn, checked.err())) {
            effects.push(Effect::DependsOnPatchRelease);
        }
        if let Err(refusal) = checked {
            return Ok(Err(refusal));
        }

        // As in Go etcd, the quota is compared with the database's size before the write.
        let has_room = self.has_room(request);
        let outcome = self.dispatch(index, request, waiter, effects)?;
        if !has_room && outcome.is_ok() {
            // The request stays applied, as on every other member. Go etcd returns the quota's
            // error all the same, which clients take for a write that was not made.
            env::cover!("quota: exceeded by an applied request");
            effects.push(Effect::NoSpace);
        }
        Ok(outcome)
    }

    fn dispatch(
        &mut self,
        index: Index,
        request: &InternalRaftRequest,
        waiter: Waiter,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Error> {
        if let Some(outcome) = self.kv(request, waiter, effects)? {
            return Ok(outcome);
        }

        if let Some(grant) = &request.lease_grant {
            return Ok(self.lease_grant(grant, effects));
        }
        if let Some(revoke) = &request.lease_revoke {
            return Ok(self.lease_revoke(revoke, effects));
        }
        if let Some(checkpoint) = &request.lease_checkpoint {
            return Ok(self.lease_checkpoint(checkpoint, effects));
        }
        if let Some(alarm) = &request.alarm {
            return Ok(self.alarm(alarm, effects));
        }

        let outcome = self.auth(request, index, effects);
        outcome.ok_or_else(|| Error::Entry { index, reason: UNKNOWN.to_owned() })
    }

    /// Rejects requests that an active alarm forbids (etcd `apply/corrupt.go`, `apply/capped.go`).
    /// Alarms are replicated, so every member gets the same result.
    fn check_alarms(&self, request: &InternalRaftRequest) -> Result<(), EtcdError> {
        let touches_keys = request.put.is_some()
            || request.range.is_some()
            || request.delete_range.is_some()
            || request.txn.is_some()
            || request.compaction.is_some();
        let touches_leases = request.lease_grant.is_some() || request.lease_revoke.is_some();
        if self.alarms.is_active(AlarmType::Corrupt) && (touches_keys || touches_leases) {
            return Err(EtcdError::Corrupt);
        }

        if self.alarms.is_active(AlarmType::Nospace) && self.cost(request) > 0 {
            env::cover!("quota: refused under the alarm");
            return Err(EtcdError::NoSpace);
        }
        Ok(())
    }

    /// Whether Go's patch releases disagree on refusing a transaction, for the reasons in
    /// `docs/dev/formats/apply.md`. `refusal` is this member's decision.
    fn depends_on_patch(&self, txn: &TxnRequest, refusal: Option<EtcdError>) -> bool {
        let is_checked_since_a_patch = |access: Access<'_>| {
            access.txn_depth > 1
                || matches!(access.kind, Kind::Put(put) if put.prev_kv || put.lease != 0)
        };
        if refusal == Some(EtcdError::PermissionDenied) {
            return access::accesses(Op::Txn(txn)).any(is_checked_since_a_patch);
        }

        self.alarms.is_active(AlarmType::Nospace)
            && txn_cost(txn, NestedCost::Free) == 0
            && txn_cost(txn, NestedCost::Counted) > 0
    }

    fn has_room(&self, request: &InternalRaftRequest) -> bool {
        self.settings.quota.has_room(self.backend.size(), self.cost(request))
    }
}

/// Whether a request is one of the reads that a member without a waiting client skips. The lists of
/// users and roles are not among them.
fn is_read_only(request: &InternalRaftRequest) -> bool {
    request.range.is_some()
        || request.auth_user_get.is_some()
        || request.auth_role_get.is_some()
        || request.auth_status.is_some()
}
