//! The API implemented on top of a member.
//!
//! One table implements [`Service`]. Each row has an RPC, the rule that its caller must meet first,
//! and its handler. A method without a row does not compile, so no RPC is served without a rule.

mod auth;
mod authorize;
mod browse;
mod cluster;
mod connection_limit;
mod downgrade;
mod header;
mod inspect;
mod kv;
mod lease;
mod maintenance;
mod quota;
mod read;
mod recipes;
mod snapshot;
mod watch;

pub use self::inspect::Deployment;

use std::sync::Arc;
use std::time::Duration;

use ::auth::password::Cost;
use node::Node;
use proto::etcdserverpb as pb;
use proto::oxetcd::v1;
use proto::raw;
use proto::{v3electionpb, v3lockpb};

use crate::server::authorize::Rule;
use crate::server::connection_limit::ConnectionLimit;
use service::{Caller, Error, Health, RangeReply, Read, Replies, Requests, Service, Versions};

/// The flags that configure the API.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// `--max-txn-ops`.
    pub txn_ops_max: usize,
    /// `--max-request-bytes`.
    pub request_bytes_max: usize,
    /// `--bcrypt-cost`.
    pub bcrypt_cost: Cost,
    /// `--election-timeout`.
    pub election: Duration,
}

/// A member's API. Cheap to clone.
#[derive(Clone)]
pub struct Server {
    node: Node,
    settings: Settings,
    /// Limits the bcrypt operations that are running, since each occupies a core.
    logins: Arc<tokio::sync::Semaphore>,
    /// Limits the bcrypt operations that are running or queued.
    login_queue: Arc<tokio::sync::Semaphore>,
    /// Limits the reads that are too large for the network threads.
    large_reads: Arc<tokio::sync::Semaphore>,
    /// Each connection's share of the large reads, and of the large responses that are not sent yet.
    connection_reads: Arc<ConnectionLimit>,
    connection_responses: Arc<ConnectionLimit>,
    /// The bytes that large range responses may still hold in memory.
    response_budget: Arc<tokio::sync::Semaphore>,
    /// Turns true when a graceful shutdown begins.
    is_draining: tokio::sync::watch::Sender<bool>,
    /// Absent for a member without listeners.
    deployment: Option<Arc<dyn Deployment>>,
}

impl Server {
    /// Whether authentication is enabled in this member's applied state.
    #[must_use]
    pub fn is_auth_enabled(&self) -> bool {
        self.node.view().auth.is_enabled()
    }

    /// Where the transports count this member's requests.
    #[must_use]
    pub fn counters(&self) -> Arc<::activity::Activity> {
        Arc::clone(self.node.activity())
    }

    /// Creates the API of a member.
    #[must_use]
    pub fn new(node: Node, settings: Settings) -> Self {
        let logins = Arc::new(tokio::sync::Semaphore::new(auth::RUNNING_LOGINS_MAX));
        let login_queue = Arc::new(tokio::sync::Semaphore::new(auth::LOGINS_MAX));
        let large_reads = Arc::new(tokio::sync::Semaphore::new(read::LARGE_READS_MAX));
        let response_budget = Arc::new(tokio::sync::Semaphore::new(kv::RESPONSE_BYTES_MAX));
        let is_draining = tokio::sync::watch::Sender::new(false);
        Self {
            node,
            settings,
            logins,
            login_queue,
            large_reads,
            connection_reads: Arc::new(ConnectionLimit::new(read::CONNECTION_READS_MAX)),
            connection_responses: Arc::new(ConnectionLimit::new(read::CONNECTION_RESPONSES_MAX)),
            response_budget,
            is_draining,
            deployment: None,
        }
    }

    /// Sets the bytes that large range responses may hold in memory together. Tests lower it.
    #[must_use]
    pub fn with_response_budget(self, bytes: usize) -> Self {
        Self { response_budget: Arc::new(tokio::sync::Semaphore::new(bytes)), ..self }
    }

    /// Adds the listeners and certificates to the member's reports.
    #[must_use]
    pub fn with_deployment(self, deployment: impl Deployment) -> Self {
        Self { deployment: Some(Arc::new(deployment)), ..self }
    }

    /// Begins a graceful shutdown: aborts streams and lock waits, which would never finish by
    /// themselves. Other calls continue.
    pub fn drain(&self) {
        self.is_draining.send_replace(true);
    }

    /// Resolves when the server drains or the member stops.
    async fn draining(&self) {
        let mut is_draining = self.is_draining.subscribe();
        tokio::select! {
            biased;
            () = self.node.stopped() => {}
            _ = is_draining.wait_for(|is_draining| *is_draining) => {}
        }
    }
}

macro_rules! serve {
    ($( $name:ident($request:ty) -> $reply:ty: $rule:ident, $function:path; )*) => {
        impl Service for Server {
            $(
                async fn $name(&self, caller: &Caller, request: $request) -> Result<$reply, Error> {
                    let principal = self.authorize(caller, Rule::$rule).await?;
                    $function(self, &principal, request).await
                }
            )*

            async fn range_chunked(
                &self,
                caller: &Caller,
                request: pb::RangeRequest,
            ) -> Result<RangeReply, Error> {
                let principal = self.authorize(caller, Rule::LearnerToo).await?;
                kv::range_chunked(self, &principal, request).await
            }

            async fn lease_keep_alives(
                &self,
                caller: &Caller,
                requests: Vec<pb::LeaseKeepAliveRequest>,
            ) -> Vec<Result<pb::LeaseKeepAliveResponse, Error>> {
                match self.authorize(caller, Rule::User).await {
                    Ok(principal) => lease::keep_alives(self, &principal, requests).await,
                    Err(error) => vec![Err(error)],
                }
            }

            async fn watch(
                &self,
                caller: &Caller,
            ) -> Result<(Requests<pb::WatchRequest>, Replies<raw::WatchResponse>), Error> {
                watch::open(self, caller)
            }

            fn check_stream(&self, caller: &Caller) -> Result<(), Error> {
                self.check_member(caller, Rule::Stream)
            }

            async fn stream_aborted(&self, caller: &Caller) -> Error {
                self.wait_for_abort(caller).await
            }

            fn health(&self) -> Health {
                maintenance::health(self)
            }

            async fn wait_for_defragmenting(&self, is_defragmenting: bool) {
                let mut reported = self.node.maintenance().reported_defrag();
                // The node owns the sender.
                let _ = reported.wait_for(|now| *now == is_defragmenting).await;
            }

            async fn try_read(&self, read: Read) -> Result<(), Error> {
                kv::try_read(self, read).await
            }

            fn versions(&self) -> Versions {
                maintenance::versions(self)
            }

            async fn raft_json(&self) -> Option<String> {
                self.node.raft_json().await
            }
        }
    };
}

serve! {
    range(pb::RangeRequest) -> raw::RangeResponse: LearnerToo, kv::range;
    range_stream(pb::RangeRequest) -> Replies<raw::RangeStreamResponse>: Keys, kv::range_stream;
    put(pb::PutRequest) -> raw::PutResponse: Keys, kv::put;
    delete_range(pb::DeleteRangeRequest) -> raw::DeleteRangeResponse: Keys, kv::delete_range;
    txn(pb::TxnRequest) -> raw::TxnResponse: Keys, kv::txn;
    compact(pb::CompactionRequest) -> pb::CompactionResponse: Root, kv::compact;

    lease_grant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse: User, lease::grant;
    lease_revoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse: User, lease::revoke;
    lease_keep_alive(pb::LeaseKeepAliveRequest) -> pb::LeaseKeepAliveResponse:
        User, lease::keep_alive;
    lease_time_to_live(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse:
        User, lease::time_to_live;
    lease_leases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse: User, lease::leases;

    member_list(pb::MemberListRequest) -> pb::MemberListResponse: User, cluster::list;
    member_add(pb::MemberAddRequest) -> pb::MemberAddResponse: Root, cluster::add;
    member_remove(pb::MemberRemoveRequest) -> pb::MemberRemoveResponse: Root, cluster::remove;
    member_update(pb::MemberUpdateRequest) -> pb::MemberUpdateResponse: Root, cluster::update;
    member_promote(pb::MemberPromoteRequest) -> pb::MemberPromoteResponse: Root, cluster::promote;

    alarm(pb::AlarmRequest) -> pb::AlarmResponse: User, maintenance::alarm;
    status(pb::StatusRequest) -> pb::StatusResponse: LearnerToo, maintenance::status;
    defragment(pb::DefragmentRequest) -> pb::DefragmentResponse: Root, maintenance::defragment;
    hash(pb::HashRequest) -> pb::HashResponse: Root, maintenance::hash;
    hash_kv(pb::HashKvRequest) -> pb::HashKvResponse: Root, maintenance::hash_kv;
    snapshot(pb::SnapshotRequest) -> Replies<pb::SnapshotResponse>:
        LearnerRoot, snapshot::open;
    move_leader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse: Root, maintenance::move_leader;
    downgrade(pb::DowngradeRequest) -> pb::DowngradeResponse: Root, downgrade::downgrade;

    auth_enable(pb::AuthEnableRequest) -> pb::AuthEnableResponse: Root, auth::enable;
    auth_disable(pb::AuthDisableRequest) -> pb::AuthDisableResponse: Root, auth::disable;
    auth_status(pb::AuthStatusRequest) -> pb::AuthStatusResponse: Guest, auth::status;
    authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse: Open, auth::authenticate;
    user_add(pb::AuthUserAddRequest) -> pb::AuthUserAddResponse: Root, auth::user_add;
    user_get(pb::AuthUserGetRequest) -> pb::AuthUserGetResponse: User, auth::user_get;
    user_list(pb::AuthUserListRequest) -> pb::AuthUserListResponse: Root, auth::user_list;
    user_delete(pb::AuthUserDeleteRequest) -> pb::AuthUserDeleteResponse: Root, auth::user_delete;
    user_change_password(pb::AuthUserChangePasswordRequest) -> pb::AuthUserChangePasswordResponse:
        Root, auth::user_change_password;
    user_grant_role(pb::AuthUserGrantRoleRequest) -> pb::AuthUserGrantRoleResponse:
        Root, auth::user_grant_role;
    user_revoke_role(pb::AuthUserRevokeRoleRequest) -> pb::AuthUserRevokeRoleResponse:
        Root, auth::user_revoke_role;
    role_add(pb::AuthRoleAddRequest) -> pb::AuthRoleAddResponse: Root, auth::role_add;
    role_get(pb::AuthRoleGetRequest) -> pb::AuthRoleGetResponse: User, auth::role_get;
    role_list(pb::AuthRoleListRequest) -> pb::AuthRoleListResponse: Root, auth::role_list;
    role_delete(pb::AuthRoleDeleteRequest) -> pb::AuthRoleDeleteResponse: Root, auth::role_delete;
    role_grant_permission(pb::AuthRoleGrantPermissionRequest)
        -> pb::AuthRoleGrantPermissionResponse: Root, auth::role_grant_permission;
    role_revoke_permission(pb::AuthRoleRevokePermissionRequest)
        -> pb::AuthRoleRevokePermissionResponse: Root, auth::role_revoke_permission;

    lock(v3lockpb::LockRequest) -> v3lockpb::LockResponse: Recipe, recipes::lock;
    unlock(v3lockpb::UnlockRequest) -> v3lockpb::UnlockResponse: Recipe, recipes::unlock;
    campaign(v3electionpb::CampaignRequest) -> v3electionpb::CampaignResponse:
        Recipe, recipes::campaign;
    proclaim(v3electionpb::ProclaimRequest) -> v3electionpb::ProclaimResponse:
        Recipe, recipes::proclaim;
    leader(v3electionpb::LeaderRequest) -> v3electionpb::LeaderResponse: Recipe, recipes::leader;
    observe(v3electionpb::LeaderRequest) -> Replies<v3electionpb::LeaderResponse>:
        Recipe, recipes::observe;
    resign(v3electionpb::ResignRequest) -> v3electionpb::ResignResponse: Recipe, recipes::resign;

    report(v1::ReportRequest) -> v1::ReportResponse: LearnerRoot, inspect::report;
    space(v1::SpaceRequest) -> v1::SpaceResponse: LearnerRoot, inspect::space;
    activity(v1::ActivityRequest) -> v1::ActivityResponse: LearnerRoot, inspect::activity;
}
