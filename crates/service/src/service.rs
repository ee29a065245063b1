//! The API as one trait, with a method for each RPC.
//!
//! `rpc` serves the trait over gRPC, `httpd` over plain HTTP. A member implements it on top of
//! `node`, and the gRPC proxy on top of a client.

use std::future::Future;
use std::pin::Pin;

use proto::etcdserverpb as pb;
use proto::oxetcd::v1;
use proto::raw;
use proto::{v3electionpb, v3lockpb};

use crate::Error;
use crate::caller::Caller;
use crate::chunked::RangeReply;
use crate::health::{Health, Read, Versions};
use crate::stream::{Replies, Requests};

/// The future of a [`DynService`] method.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The two halves of a watch stream.
type WatchStream = (Requests<pb::WatchRequest>, Replies<raw::WatchResponse>);

/// The result of each request in a batch of keep-alives.
type KeepAliveResults = Vec<Result<pb::LeaseKeepAliveResponse, Error>>;

macro_rules! service {
    ($( $(#[$doc:meta])* $name:ident($request:ty) -> $reply:ty; )*) => {
        /// Every RPC that an etcd member serves. Each method validates the request, authorizes the
        /// caller, and returns a response with a filled header or an error with etcd's code and
        /// text.
        pub trait Service: Send + Sync + 'static {
            $(
                $(#[$doc])*
                fn $name(
                    &self,
                    caller: &Caller,
                    request: $request,
                ) -> impl Future<Output = Result<$reply, Error>> + Send;
            )*

            /// Like [`range`](Self::range), but a large response may be produced in chunks.
            fn range_chunked(
                &self,
                caller: &Caller,
                request: pb::RangeRequest,
            ) -> impl Future<Output = Result<RangeReply, Error>> + Send {
                async move { Service::range(self, caller, request).await.map(RangeReply::Whole) }
            }

            /// Several messages of `Lease.LeaseKeepAlive`, served concurrently. The results are in
            /// request order, and may stop after an error.
            fn lease_keep_alives(
                &self,
                caller: &Caller,
                requests: Vec<pb::LeaseKeepAliveRequest>,
            ) -> impl Future<Output = KeepAliveResults> + Send {
                let renew = |request| Service::lease_keep_alive(self, caller, request);
                futures_util::future::join_all(requests.into_iter().map(renew))
            }

            /// `Watch.Watch`: takes create, cancel and progress requests, and yields responses and
            /// events until the caller drops the [`Replies`].
            fn watch(
                &self,
                caller: &Caller,
            ) -> impl Future<Output = Result<WatchStream, Error>> + Send;

            /// Checks that this member can serve a new stream: it is not a learner, and it has a
            /// leader if the caller requires one.
            ///
            /// # Errors
            /// `etcdserver: no leader`, `etcdserver: rpc not supported for learner`.
            fn check_stream(&self, caller: &Caller) -> Result<(), Error>;

            /// Resolves when this caller's streams must be aborted: the server stops, or the caller
            /// requires a leader and there has been none for three election timeouts.
            fn stream_aborted(&self, caller: &Caller) -> impl Future<Output = Error> + Send;

            /// The member's state, for the health endpoints.
            fn health(&self) -> Health;

            /// Resolves when [`Health::is_defragmenting`] has this value. The default is for a
            /// service in which it never changes.
            fn wait_for_defragmenting(&self, _: bool) -> impl Future<Output = ()> + Send {
                std::future::pending()
            }

            /// Performs a read with root's permissions, for the health endpoints.
            fn try_read(&self, read: Read) -> impl Future<Output = Result<(), Error>> + Send;

            /// The versions that `/version` reports.
            fn versions(&self) -> Versions;

            /// Raft's state as JSON, for `/debug/vars`; `None` while the member stops.
            fn raft_json(&self) -> impl Future<Output = Option<String>> + Send;
        }

        /// The RPCs of any [`Service`] as a trait object, at the cost of one allocation per call.
        /// A transport that uses it is compiled once, not once for each implementation.
        #[allow(missing_docs, reason = "the methods are those of `Service`")]
        pub trait DynService: Send + Sync + 'static {
            $(
                fn $name<'a>(&'a self, caller: &'a Caller, request: $request)
                    -> Boxed<'a, Result<$reply, Error>>;
            )*
            fn watch<'a>(&'a self, caller: &'a Caller) -> Boxed<'a, Result<WatchStream, Error>>;
            fn range_chunked<'a>(&'a self, caller: &'a Caller, request: pb::RangeRequest)
                -> Boxed<'a, Result<RangeReply, Error>>;
            fn lease_keep_alives<'a>(
                &'a self,
                caller: &'a Caller,
                requests: Vec<pb::LeaseKeepAliveRequest>,
            ) -> Boxed<'a, KeepAliveResults>;
            fn check_stream(&self, caller: &Caller) -> Result<(), Error>;
            fn stream_aborted<'a>(&'a self, caller: &'a Caller) -> Boxed<'a, Error>;
            fn health(&self) -> Health;
            fn wait_for_defragmenting(&self, value: bool) -> Boxed<'_, ()>;
        }

        impl<S: Service> DynService for S {
            $(
                fn $name<'a>(&'a self, caller: &'a Caller, request: $request)
                    -> Boxed<'a, Result<$reply, Error>>
                {
                    Box::pin(Service::$name(self, caller, request))
                }
            )*

            fn watch<'a>(&'a self, caller: &'a Caller) -> Boxed<'a, Result<WatchStream, Error>> {
                Box::pin(Service::watch(self, caller))
            }

            fn range_chunked<'a>(&'a self, caller: &'a Caller, request: pb::RangeRequest)
                -> Boxed<'a, Result<RangeReply, Error>>
            {
                Box::pin(Service::range_chunked(self, caller, request))
            }

            fn lease_keep_alives<'a>(
                &'a self,
                caller: &'a Caller,
                requests: Vec<pb::LeaseKeepAliveRequest>,
            ) -> Boxed<'a, KeepAliveResults> {
                Box::pin(Service::lease_keep_alives(self, caller, requests))
            }

            fn check_stream(&self, caller: &Caller) -> Result<(), Error> {
                Service::check_stream(self, caller)
            }

            fn stream_aborted<'a>(&'a self, caller: &'a Caller) -> Boxed<'a, Error> {
                Box::pin(Service::stream_aborted(self, caller))
            }

            fn health(&self) -> Health {
                Service::health(self)
            }

            fn wait_for_defragmenting(&self, value: bool) -> Boxed<'_, ()> {
                Box::pin(Service::wait_for_defragmenting(self, value))
            }
        }
    };
}

service! {
    /// `KV.Range`.
    range(pb::RangeRequest) -> raw::RangeResponse;
    /// `KV.RangeStream`.
    range_stream(pb::RangeRequest) -> Replies<raw::RangeStreamResponse>;
    /// `KV.Put`.
    put(pb::PutRequest) -> raw::PutResponse;
    /// `KV.DeleteRange`.
    delete_range(pb::DeleteRangeRequest) -> raw::DeleteRangeResponse;
    /// `KV.Txn`.
    txn(pb::TxnRequest) -> raw::TxnResponse;
    /// `KV.Compact`.
    compact(pb::CompactionRequest) -> pb::CompactionResponse;

    /// `Lease.LeaseGrant`.
    lease_grant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse;
    /// `Lease.LeaseRevoke`.
    lease_revoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse;
    /// One message of `Lease.LeaseKeepAlive`. The response for an unknown lease has a TTL of 0.
    lease_keep_alive(pb::LeaseKeepAliveRequest) -> pb::LeaseKeepAliveResponse;
    /// `Lease.LeaseTimeToLive`.
    lease_time_to_live(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse;
    /// `Lease.LeaseLeases`.
    lease_leases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse;

    /// `Cluster.MemberList`.
    member_list(pb::MemberListRequest) -> pb::MemberListResponse;
    /// `Cluster.MemberAdd`.
    member_add(pb::MemberAddRequest) -> pb::MemberAddResponse;
    /// `Cluster.MemberRemove`.
    member_remove(pb::MemberRemoveRequest) -> pb::MemberRemoveResponse;
    /// `Cluster.MemberUpdate`.
    member_update(pb::MemberUpdateRequest) -> pb::MemberUpdateResponse;
    /// `Cluster.MemberPromote`.
    member_promote(pb::MemberPromoteRequest) -> pb::MemberPromoteResponse;

    /// `Maintenance.Alarm`.
    alarm(pb::AlarmRequest) -> pb::AlarmResponse;
    /// `Maintenance.Status`.
    status(pb::StatusRequest) -> pb::StatusResponse;
    /// `Maintenance.Defragment`.
    defragment(pb::DefragmentRequest) -> pb::DefragmentResponse;
    /// `Maintenance.Hash`.
    hash(pb::HashRequest) -> pb::HashResponse;
    /// `Maintenance.HashKV`.
    hash_kv(pb::HashKvRequest) -> pb::HashKvResponse;
    /// `Maintenance.Snapshot`: the database file in chunks, followed by its SHA-256.
    snapshot(pb::SnapshotRequest) -> Replies<pb::SnapshotResponse>;
    /// `Maintenance.MoveLeader`.
    move_leader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse;
    /// `Maintenance.Downgrade`.
    downgrade(pb::DowngradeRequest) -> pb::DowngradeResponse;

    /// `Auth.AuthEnable`.
    auth_enable(pb::AuthEnableRequest) -> pb::AuthEnableResponse;
    /// `Auth.AuthDisable`.
    auth_disable(pb::AuthDisableRequest) -> pb::AuthDisableResponse;
    /// `Auth.AuthStatus`.
    auth_status(pb::AuthStatusRequest) -> pb::AuthStatusResponse;
    /// `Auth.Authenticate`.
    authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse;
    /// `Auth.UserAdd`.
    user_add(pb::AuthUserAddRequest) -> pb::AuthUserAddResponse;
    /// `Auth.UserGet`.
    user_get(pb::AuthUserGetRequest) -> pb::AuthUserGetResponse;
    /// `Auth.UserList`.
    user_list(pb::AuthUserListRequest) -> pb::AuthUserListResponse;
    /// `Auth.UserDelete`.
    user_delete(pb::AuthUserDeleteRequest) -> pb::AuthUserDeleteResponse;
    /// `Auth.UserChangePassword`.
    user_change_password(pb::AuthUserChangePasswordRequest) -> pb::AuthUserChangePasswordResponse;
    /// `Auth.UserGrantRole`.
    user_grant_role(pb::AuthUserGrantRoleRequest) -> pb::AuthUserGrantRoleResponse;
    /// `Auth.UserRevokeRole`.
    user_revoke_role(pb::AuthUserRevokeRoleRequest) -> pb::AuthUserRevokeRoleResponse;
    /// `Auth.RoleAdd`.
    role_add(pb::AuthRoleAddRequest) -> pb::AuthRoleAddResponse;
    /// `Auth.RoleGet`.
    role_get(pb::AuthRoleGetRequest) -> pb::AuthRoleGetResponse;
    /// `Auth.RoleList`.
    role_list(pb::AuthRoleListRequest) -> pb::AuthRoleListResponse;
    /// `Auth.RoleDelete`.
    role_delete(pb::AuthRoleDeleteRequest) -> pb::AuthRoleDeleteResponse;
    /// `Auth.RoleGrantPermission`.
    role_grant_permission(pb::AuthRoleGrantPermissionRequest)
        -> pb::AuthRoleGrantPermissionResponse;
    /// `Auth.RoleRevokePermission`.
    role_revoke_permission(pb::AuthRoleRevokePermissionRequest)
        -> pb::AuthRoleRevokePermissionResponse;

    /// `v3lockpb.Lock.Lock`.
    lock(v3lockpb::LockRequest) -> v3lockpb::LockResponse;
    /// `v3lockpb.Lock.Unlock`.
    unlock(v3lockpb::UnlockRequest) -> v3lockpb::UnlockResponse;
    /// `v3electionpb.Election.Campaign`.
    campaign(v3electionpb::CampaignRequest) -> v3electionpb::CampaignResponse;
    /// `v3electionpb.Election.Proclaim`.
    proclaim(v3electionpb::ProclaimRequest) -> v3electionpb::ProclaimResponse;
    /// `v3electionpb.Election.Leader`.
    leader(v3electionpb::LeaderRequest) -> v3electionpb::LeaderResponse;
    /// `v3electionpb.Election.Observe`.
    observe(v3electionpb::LeaderRequest) -> Replies<v3electionpb::LeaderResponse>;
    /// `v3electionpb.Election.Resign`.
    resign(v3electionpb::ResignRequest) -> v3electionpb::ResignResponse;

    /// `oxetcd.v1.Inspect.Report`.
    report(v1::ReportRequest) -> v1::ReportResponse;
    /// `oxetcd.v1.Inspect.Space`.
    space(v1::SpaceRequest) -> v1::SpaceResponse;
    /// `oxetcd.v1.Inspect.Activity`.
    activity(v1::ActivityRequest) -> v1::ActivityResponse;
}
