//! The quota check before a proposal (etcd `v3rpc/quota.go`). A request that would exceed the quota
//! is rejected without entering the raft log; only the alarm is proposed.

use proto::error::Error as EtcdError;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType, InternalRaftRequest};

use crate::server::Server;
use service::Error;

/// The quota cost of a lease, in bytes (etcd `server/storage/quota.go`, `leaseOverhead`).
pub(crate) const LEASE_COST: u64 = 64;

impl Server {
    /// Rejects a request whose cost in bytes would exceed the quota, and raises the NOSPACE alarm.
    pub(crate) async fn check_quota(&self, cost: u64) -> Result<(), Error> {
        if self.node.maintenance().quota().has_room(self.node.maintenance().sizes().size(), cost) {
            return Ok(());
        }
        env::cover!("quota: no room for a proposal");
        // Boxed, because few requests get here and all would otherwise carry this state in their
        // future.
        Box::pin(self.raise_no_space()).await;
        Err(EtcdError::NoSpace.into())
    }

    async fn raise_no_space(&self) {
        let (_, member) = self.node.ids();
        if !self.node.view().alarms.is_raised_by(member, AlarmType::Nospace) {
            let alarm = AlarmRequest {
                action: AlarmAction::Activate.into(),
                member_id: member.get(),
                alarm: AlarmType::Nospace.into(),
            };
            let request =
                InternalRaftRequest { alarm: Some(alarm), ..InternalRaftRequest::default() };
            if let Err(error) = self.node.propose_as_root(request).await {
                tracing::warn!(%error, "failed to raise the NOSPACE alarm");
            }
        }
    }
}
