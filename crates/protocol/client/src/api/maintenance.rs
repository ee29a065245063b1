//! The Maintenance service.

use proto::error::Error as EtcdError;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use proto::etcdserverpb::{
    AlarmRequest, DefragmentRequest, DowngradeRequest, HashKvRequest, MoveLeaderRequest,
    SnapshotRequest, StatusRequest,
};
use tonic::Response;
use types::MemberId;

use super::ResponseStream;
use crate::client::Client;
use crate::error::Error;
use crate::grpc::etcdserverpb::maintenance_client::MaintenanceClient;
use crate::messages::{
    AlarmResponse, AlarmType, DefragmentResponse, DowngradeResponse, HashKvResponse,
    MoveLeaderResponse, SnapshotResponse, StatusResponse,
};
use crate::retry::Safety;

/// # Maintenance
///
/// A method with an `endpoint` concerns that member alone, and fails if it is unreachable. The
/// endpoint need not be one of the client's; it gets the client's token and certificate.
impl Client {
    /// Returns a member's version, database size, leader and raft progress. Cancel safe.
    pub async fn status(&self, endpoint: &str) -> Result<StatusResponse, Error> {
        self.send_to(endpoint, &StatusRequest {}).await
    }

    /// Rewrites a member's database to release its free space.
    /// Not cancel safe: the request may still take effect.
    pub async fn defragment(&self, endpoint: &str) -> Result<DefragmentResponse, Error> {
        self.send_to(endpoint, &DefragmentRequest {}).await
    }

    /// Hashes a member's keys and their history up to `revision`; 0 means the latest. Cancel safe.
    pub async fn hash_kv(&self, endpoint: &str, revision: i64) -> Result<HashKvResponse, Error> {
        let request = HashKvRequest { revision };
        self.send_to(endpoint, &request).await
    }

    /// Streams a backup of a member's database. The concatenated `blob`s are a snapshot file, which
    /// ends with its SHA-256 hash. The file is incomplete if the stream returns an error.
    /// Cancel safe.
    pub async fn snapshot(
        &self,
        endpoint: &str,
    ) -> Result<ResponseStream<SnapshotResponse>, Error> {
        // A rejected token may be reported in place of the first response.
        let open = |channel| async move {
            let mut stub = MaintenanceClient::new(channel).max_decoding_message_size(usize::MAX);
            let mut rest = stub.snapshot(SnapshotRequest {}).await?.into_inner();
            Ok(Response::new((rest.message().await?, rest)))
        };

        let opened = self.call_member(endpoint, open).await?;
        Ok(ResponseStream::unfold(opened, |(first, mut rest)| async move {
            let next = if first.is_some() { first } else { rest.message().await? };
            Ok(next.map(|response| (response, (None, rest))))
        }))
    }

    /// Transfers leadership to a voting member. The current leader must be one of the client's
    /// endpoints; otherwise this fails with [`EtcdError::NotLeader`].
    /// Not cancel safe: the request may still take effect.
    pub async fn move_leader(
        &self,
        member: impl Into<MemberId>,
    ) -> Result<MoveLeaderResponse, Error> {
        let request = MoveLeaderRequest { target_id: member.into().0 };
        self.within_timeout(async {
            let leader = self.leader_endpoint().await?;
            self.send_to(leader, &request).await
        })
        .await
    }

    /// Queries all endpoints at once, so that a stalled follower does not delay the result.
    async fn leader_endpoint(&self) -> Result<&str, Error> {
        let queries = self.endpoints().iter().map(|endpoint| Box::pin(self.if_leader(endpoint)));
        Ok(futures_util::future::select_ok(queries).await?.0)
    }

    async fn if_leader<'a>(&self, endpoint: &'a str) -> Result<&'a str, Error> {
        match self.status(endpoint).await {
            Ok(status) if status.header.is_some_and(|it| it.member_id == status.leader) => {
                Ok(endpoint)
            }
            Err(error) if !self.is_transient(&error) => Err(error),
            Ok(_) | Err(_) => Err(Error::from_known(EtcdError::NotLeader)),
        }
    }

    /// Lists the active alarms. Cancel safe.
    pub async fn alarm_list(&self) -> Result<AlarmResponse, Error> {
        let request = AlarmRequest { action: AlarmAction::Get.into(), ..AlarmRequest::default() };
        self.send(Safety::Read, &request).await
    }

    /// Clears a member's alarm. The response lists the alarm if it was active.
    /// Not cancel safe: the request may still take effect.
    pub async fn alarm_disarm(
        &self,
        member: impl Into<MemberId>,
        alarm: AlarmType,
    ) -> Result<AlarmResponse, Error> {
        let action = AlarmAction::Deactivate.into();
        let request = AlarmRequest { action, member_id: member.into().0, alarm: alarm.into() };
        self.send(Safety::Write, &request).await
    }

    /// Checks that the cluster can be downgraded to `version`, such as `"3.6"`. Cancel safe.
    pub async fn downgrade_validate(&self, version: &str) -> Result<DowngradeResponse, Error> {
        self.downgrade(Safety::Read, DowngradeAction::Validate, version).await
    }

    /// Starts a downgrade to `version`. Not cancel safe: the request may still take effect.
    pub async fn downgrade_enable(&self, version: &str) -> Result<DowngradeResponse, Error> {
        self.downgrade(Safety::Write, DowngradeAction::Enable, version).await
    }

    /// Cancels the downgrade in progress. Not cancel safe: the request may still take effect.
    pub async fn downgrade_cancel(&self) -> Result<DowngradeResponse, Error> {
        self.downgrade(Safety::Write, DowngradeAction::Cancel, "").await
    }

    async fn downgrade(
        &self,
        safety: Safety,
        action: DowngradeAction,
        version: &str,
    ) -> Result<DowngradeResponse, Error> {
        let request = DowngradeRequest { action: action.into(), version: version.to_owned() };
        self.send(safety, &request).await
    }
}
