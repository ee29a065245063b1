//! Routes the operations of the peer endpoints to the services.

use std::sync::Arc;

use apply::View;
use auth::Identity;
use bytes::Bytes;
use membership::Member;
use mvcc::KvHash;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse};
use proto::outage::Outage;
use proto::raftpb::Entry;
use proto::version::Version;
use types::{ClusterId, Index, LeaseId, MemberId};

use super::Node;
use crate::leases::Requester;
use crate::peer_api::{
    CopyKind, DbCopy, DeadlinesRequest, DeadlinesResponse, DigestRequest, DigestResponse, Handler,
    LeaseError, Rank, RepairError, SpaceReport,
};

impl Node {
    /// A leader with other data may lack a lease that the follower has, which must try the next one.
    fn unless_diverged(&self, error: LeaseError) -> LeaseError {
        let hands_over = self.agreement().is_disputed() && self.outages().current().is_some();
        if hands_over { LeaseError::NotPrimary } else { error }
    }
}

impl Handler for Node {
    fn cluster_id(&self) -> ClusterId {
        self.0.context.cluster_id()
    }

    fn view(&self) -> Arc<View> {
        self.0.state.view()
    }

    fn versions(&self) -> (Version, String) {
        (self.cluster().advertised_version(), self.cluster().storage_version())
    }

    async fn is_downgrade_enabled(&self) -> Result<bool, Status> {
        self.linearize().await?;
        Ok(self.view().cluster.downgrade().is_enabled)
    }

    fn disk_space(&self) -> SpaceReport {
        self.maintenance().space_report()
    }

    fn rank(&self) -> Rank {
        self.cluster().rank()
    }

    async fn promote(&self, id: MemberId, token: Option<&str>) -> Result<Vec<Member>, Status> {
        if self.view().auth.is_enabled() {
            let identity = match token {
                Some(token) => self.tokens().identify(token).await.map_err(EtcdError::from)?,
                None => Identity::default(),
            };
            self.view().auth.check_admin(&identity).map_err(EtcdError::from)?;
        }
        self.cluster().promote_as_leader(id).await
    }

    async fn renew_lease(&self, id: LeaseId) -> Result<i64, LeaseError> {
        // The follower has checked its client's permissions.
        let check = |_: &View| Ok(());
        let renewed = self.leases().renew_as_leader(id, Requester::Member, &check);
        let context = &self.0.context;
        let renewed = context.timeout(context.settings().request_timeout, renewed).await;
        let renewed = renewed.map_err(|_| LeaseError::Status(EtcdError::Timeout.into()))?;
        renewed.map_err(|error| self.unless_diverged(error))
    }

    async fn lease_time_to_live(
        &self,
        request: &LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, LeaseError> {
        let found =
            self.leases().time_to_live_as_leader(request, Requester::Member, &|_| Ok(())).await;
        found.map_err(|error| self.unless_diverged(error))
    }

    async fn deadlines(&self, request: DeadlinesRequest) -> DeadlinesResponse {
        self.leases().hand_over_deadlines(request).await
    }

    async fn hash_kv(&self, revision: i64) -> Result<KvHash, Status> {
        // A member of the majority would fail its initial corruption check, and exit.
        if self.outages().has(Outage::Diverged) {
            return Err(Outage::Diverged.into());
        }
        self.maintenance().hash_at(revision).await
    }

    async fn digest(&self, request: DigestRequest) -> DigestResponse {
        self.agreement().respond(request).await
    }

    async fn begin_copy(&self, kind: CopyKind, requester: MemberId) -> Result<DbCopy, RepairError> {
        if kind != CopyKind::Chosen && self.agreement().is_disputed() {
            return Err(RepairError::Unavailable("its data differs from its peers'".to_owned()));
        }
        self.0.repair.begin_copy(kind, requester).await
    }

    async fn read_chunk(&self, copy: u64, offset: u64) -> Result<Bytes, RepairError> {
        self.0.repair.read_chunk(copy, offset).await
    }

    async fn committed_entry(&self, index: Index) -> Result<Entry, RepairError> {
        self.0.repair.committed_entry(index).await
    }
}
