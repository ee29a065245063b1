//! The table of RPCs. [`Method`](crate::Method), [`Service`](crate::Service) and its two
//! implementations, the gRPC and JSON routes, and the metrics are derived from it.
//!
//! ```text
//! Variant("gRPC name", kind, rule, retry, [JSON paths])
//!     => method(request) -> response, handler, proxy;
//! ```
//!
//! | column | meaning |
//! |---|---|
//! | kind | a [`Kind`](crate::Kind); the response of a `ServerStream` is `Replies<_>` |
//! | rule | the [`Rule`](crate::Rule) that a member checks before it calls the handler |
//! | retry | a [`Retry`](crate::Retry), for the gRPC proxy |
//! | method | the method of `Service` |
//! | handler | a member's function, under `crates/member/api/src` |
//! | proxy | `forward` to a member unchanged, or `intercept` |
//!
//! A response that can be large is a [`Reply`](crate::Reply), which may be sent in chunks.
//!
//! The gRPC proxy intercepts an RPC with the function of the method's name in its `proxy.rs`, for
//! example to apply `--namespace` to keys, or to invalidate its cache.
//!
//! The audit log has every call of an RPC that is `Once` or for root, and the denials of all RPCs.
//!
//! Bidirectional streams and the health service have no `=>` part: each transport has its own
//! handlers for them.

/// The names that the table's types use. Import them where the types are expanded.
pub mod types {
    pub use proto::oxetcd::v1;
    pub use proto::{etcdserverpb as pb, raw, v3electionpb, v3lockpb};

    pub use crate::chunked::Reply;
    pub use crate::stream::Replies;
}

/// Invokes the macro `$expand` with the whole [table](crate::table).
#[macro_export]
macro_rules! with_rpc_table { ($expand:ident) => { $expand! {
    "etcdserverpb.KV" {
        Range("Range", Unary, LearnerToo, Repeatable, ["/v3/kv/range"])
            => range(pb::RangeRequest) -> Reply<raw::RangeResponse>, kv::range, intercept;
        RangeStream("RangeStream", ServerStream, Keys, Repeatable, [])
            => range_stream(pb::RangeRequest) -> Replies<raw::RangeStreamResponse>,
                kv::range_stream, intercept;
        Put("Put", Unary, Keys, Once, ["/v3/kv/put"])
            => put(pb::PutRequest) -> Reply<raw::PutResponse>, kv::put, intercept;
        DeleteRange("DeleteRange", Unary, Keys, Once, ["/v3/kv/deleterange"])
            => delete_range(pb::DeleteRangeRequest) -> Reply<raw::DeleteRangeResponse>,
                kv::delete_range, intercept;
        Txn("Txn", Unary, Keys, Once, ["/v3/kv/txn"])
            => txn(pb::TxnRequest) -> Reply<raw::TxnResponse>, kv::txn, intercept;
        Compact("Compact", Unary, LearnerRoot, Once, ["/v3/kv/compaction"])
            => compact(pb::CompactionRequest) -> pb::CompactionResponse, kv::compact, intercept;
    }
    "etcdserverpb.Watch" {
        Watch("Watch", BidiStream, Stream, Repeatable, ["/v3/watch"]);
    }
    "etcdserverpb.Lease" {
        LeaseGrant("LeaseGrant", Unary, ExistingUser, Once, ["/v3/lease/grant"])
            => lease_grant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse, lease::grant, forward;
        LeaseRevoke("LeaseRevoke", Unary, ExistingUser, Once,
                ["/v3/lease/revoke", "/v3/kv/lease/revoke"])
            => lease_revoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse,
                lease::revoke, intercept;
        LeaseKeepAlive("LeaseKeepAlive", BidiStream, ExistingUser, Repeatable,
                ["/v3/lease/keepalive"]);
        LeaseTimeToLive("LeaseTimeToLive", Unary, ExistingUser, Repeatable,
                ["/v3/lease/timetolive", "/v3/kv/lease/timetolive"])
            => lease_time_to_live(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse,
                lease::time_to_live, intercept;
        LeaseLeases("LeaseLeases", Unary, ExistingUser, Repeatable,
                ["/v3/lease/leases", "/v3/kv/lease/leases"])
            => lease_leases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse,
                lease::leases, forward;
    }
    "etcdserverpb.Cluster" {
        MemberList("MemberList", Unary, User, Repeatable, ["/v3/cluster/member/list"])
            => member_list(pb::MemberListRequest) -> pb::MemberListResponse,
                cluster::list, intercept;
        MemberAdd("MemberAdd", Unary, Root, Once, ["/v3/cluster/member/add"])
            => member_add(pb::MemberAddRequest) -> pb::MemberAddResponse, cluster::add, forward;
        MemberRemove("MemberRemove", Unary, Root, Once, ["/v3/cluster/member/remove"])
            => member_remove(pb::MemberRemoveRequest) -> pb::MemberRemoveResponse,
                cluster::remove, forward;
        MemberUpdate("MemberUpdate", Unary, Root, Once, ["/v3/cluster/member/update"])
            => member_update(pb::MemberUpdateRequest) -> pb::MemberUpdateResponse,
                cluster::update, forward;
        MemberPromote("MemberPromote", Unary, Root, Once, ["/v3/cluster/member/promote"])
            => member_promote(pb::MemberPromoteRequest) -> pb::MemberPromoteResponse,
                cluster::promote, forward;
    }
    "etcdserverpb.Maintenance" {
        Alarm("Alarm", Unary, User, Once, ["/v3/maintenance/alarm"])
            => alarm(pb::AlarmRequest) -> pb::AlarmResponse, maintenance::alarm, forward;
        Status("Status", Unary, LearnerToo, Repeatable, ["/v3/maintenance/status"])
            => status(pb::StatusRequest) -> pb::StatusResponse, maintenance::status, forward;
        Defragment("Defragment", Unary, LearnerRoot, Once, ["/v3/maintenance/defragment"])
            => defragment(pb::DefragmentRequest) -> pb::DefragmentResponse,
                maintenance::defragment, forward;
        Hash("Hash", Unary, LearnerRoot, Repeatable, ["/v3/maintenance/hash"])
            => hash(pb::HashRequest) -> pb::HashResponse, maintenance::hash, forward;
        HashKv("HashKV", Unary, LearnerRoot, Repeatable, ["/v3/maintenance/hashkv"])
            => hash_kv(pb::HashKvRequest) -> pb::HashKvResponse, maintenance::hash_kv, forward;
        Snapshot("Snapshot", ServerStream, LearnerRoot, Repeatable, ["/v3/maintenance/snapshot"])
            => snapshot(pb::SnapshotRequest) -> Replies<pb::SnapshotResponse>,
                snapshot::open, forward;
        MoveLeader("MoveLeader", Unary, Root, Once, ["/v3/maintenance/transfer-leadership"])
            => move_leader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse,
                maintenance::move_leader, forward;
        Downgrade("Downgrade", Unary, Root, Once, ["/v3/maintenance/downgrade"])
            => downgrade(pb::DowngradeRequest) -> pb::DowngradeResponse,
                downgrade::downgrade, forward;
    }
    "etcdserverpb.Auth" {
        AuthEnable("AuthEnable", Unary, Root, Once, ["/v3/auth/enable"])
            => auth_enable(pb::AuthEnableRequest) -> pb::AuthEnableResponse,
                auth::enable, intercept;
        AuthDisable("AuthDisable", Unary, Root, Once, ["/v3/auth/disable"])
            => auth_disable(pb::AuthDisableRequest) -> pb::AuthDisableResponse,
                auth::disable, forward;
        AuthStatus("AuthStatus", Unary, Guest, Repeatable, ["/v3/auth/status"])
            => auth_status(pb::AuthStatusRequest) -> pb::AuthStatusResponse, auth::status, forward;
        Authenticate("Authenticate", Unary, Open, Repeatable, ["/v3/auth/authenticate"])
            => authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse,
                auth::authenticate, forward;
        UserAdd("UserAdd", Unary, Root, Once, ["/v3/auth/user/add"])
            => user_add(pb::AuthUserAddRequest) -> pb::AuthUserAddResponse, auth::user_add, forward;
        UserGet("UserGet", Unary, User, Repeatable, ["/v3/auth/user/get"])
            => user_get(pb::AuthUserGetRequest) -> pb::AuthUserGetResponse, auth::user_get, forward;
        UserList("UserList", Unary, Root, Repeatable, ["/v3/auth/user/list"])
            => user_list(pb::AuthUserListRequest) -> pb::AuthUserListResponse,
                auth::user_list, forward;
        UserDelete("UserDelete", Unary, Root, Once, ["/v3/auth/user/delete"])
            => user_delete(pb::AuthUserDeleteRequest) -> pb::AuthUserDeleteResponse,
                auth::user_delete, forward;
        UserChangePassword("UserChangePassword", Unary, Root, Once, ["/v3/auth/user/changepw"])
            => user_change_password(pb::AuthUserChangePasswordRequest)
                -> pb::AuthUserChangePasswordResponse, auth::user_change_password, forward;
        UserGrantRole("UserGrantRole", Unary, Root, Once, ["/v3/auth/user/grant"])
            => user_grant_role(pb::AuthUserGrantRoleRequest) -> pb::AuthUserGrantRoleResponse,
                auth::user_grant_role, forward;
        UserRevokeRole("UserRevokeRole", Unary, Root, Once, ["/v3/auth/user/revoke"])
            => user_revoke_role(pb::AuthUserRevokeRoleRequest) -> pb::AuthUserRevokeRoleResponse,
                auth::user_revoke_role, forward;
        RoleAdd("RoleAdd", Unary, Root, Once, ["/v3/auth/role/add"])
            => role_add(pb::AuthRoleAddRequest) -> pb::AuthRoleAddResponse, auth::role_add, forward;
        RoleGet("RoleGet", Unary, User, Repeatable, ["/v3/auth/role/get"])
            => role_get(pb::AuthRoleGetRequest) -> pb::AuthRoleGetResponse, auth::role_get, forward;
        RoleList("RoleList", Unary, Root, Repeatable, ["/v3/auth/role/list"])
            => role_list(pb::AuthRoleListRequest) -> pb::AuthRoleListResponse,
                auth::role_list, forward;
        RoleDelete("RoleDelete", Unary, Root, Once, ["/v3/auth/role/delete"])
            => role_delete(pb::AuthRoleDeleteRequest) -> pb::AuthRoleDeleteResponse,
                auth::role_delete, forward;
        RoleGrantPermission("RoleGrantPermission", Unary, Root, Once, ["/v3/auth/role/grant"])
            => role_grant_permission(pb::AuthRoleGrantPermissionRequest)
                -> pb::AuthRoleGrantPermissionResponse, auth::role_grant_permission, forward;
        RoleRevokePermission("RoleRevokePermission", Unary, Root, Once, ["/v3/auth/role/revoke"])
            => role_revoke_permission(pb::AuthRoleRevokePermissionRequest)
                -> pb::AuthRoleRevokePermissionResponse, auth::role_revoke_permission, forward;
    }
    "v3lockpb.Lock" {
        Lock("Lock", Unary, Recipe, Once, ["/v3/lock/lock"])
            => lock(v3lockpb::LockRequest) -> v3lockpb::LockResponse, recipes::lock, intercept;
        Unlock("Unlock", Unary, Recipe, Once, ["/v3/lock/unlock"])
            => unlock(v3lockpb::UnlockRequest) -> v3lockpb::UnlockResponse,
                recipes::unlock, intercept;
    }
    "v3electionpb.Election" {
        Campaign("Campaign", Unary, Recipe, Once, ["/v3/election/campaign"])
            => campaign(v3electionpb::CampaignRequest) -> v3electionpb::CampaignResponse,
                recipes::campaign, intercept;
        Proclaim("Proclaim", Unary, Recipe, Once, ["/v3/election/proclaim"])
            => proclaim(v3electionpb::ProclaimRequest) -> v3electionpb::ProclaimResponse,
                recipes::proclaim, intercept;
        Leader("Leader", Unary, Recipe, Repeatable, ["/v3/election/leader"])
            => leader(v3electionpb::LeaderRequest) -> v3electionpb::LeaderResponse,
                recipes::leader, intercept;
        Observe("Observe", ServerStream, Recipe, Repeatable, ["/v3/election/observe"])
            => observe(v3electionpb::LeaderRequest) -> Replies<v3electionpb::LeaderResponse>,
                recipes::observe, intercept;
        Resign("Resign", Unary, Recipe, Once, ["/v3/election/resign"])
            => resign(v3electionpb::ResignRequest) -> v3electionpb::ResignResponse,
                recipes::resign, intercept;
    }
    "grpc.health.v1.Health" {
        HealthCheck("Check", Unary, Open, Repeatable, []);
        HealthList("List", Unary, Open, Repeatable, []);
        HealthWatch("Watch", ServerStream, Open, Repeatable, []);
    }
    "oxetcd.v1.Inspect" {
        Report("Report", Unary, LearnerRoot, Repeatable, [])
            => report(v1::ReportRequest) -> v1::ReportResponse, inspect::report, forward;
        Space("Space", Unary, LearnerRoot, Repeatable, [])
            => space(v1::SpaceRequest) -> v1::SpaceResponse, inspect::space, intercept;
        Activity("Activity", Unary, LearnerRoot, Repeatable, [])
            => activity(v1::ActivityRequest) -> v1::ActivityResponse, inspect::activity, forward;
        ActivityDetails("ActivityDetails", Unary, LearnerRoot, Repeatable, [])
            => activity_details(v1::ActivityDetailsRequest) -> v1::ActivityDetailsResponse,
                inspect::activity_details, forward;
        SelfCheck("SelfCheck", Unary, LearnerRoot, Repeatable, [])
            => self_check(v1::SelfCheckRequest) -> v1::SelfCheckResponse,
                inspect::self_check, forward;
        Resync("Resync", Unary, LearnerRoot, Once, [])
            => resync(v1::ResyncRequest) -> v1::ResyncResponse, inspect::resync, forward;
        BackupStatus("BackupStatus", Unary, LearnerRoot, Repeatable, [])
            => backup_status(v1::BackupStatusRequest) -> v1::BackupResponse,
                inspect::backup_status, forward;
        BackupNow("BackupNow", Unary, LearnerRoot, Once, [])
            => backup_now(v1::BackupNowRequest) -> v1::BackupResponse, inspect::backup_now, forward;
        Authors("Authors", Unary, LearnerRoot, Repeatable, [])
            => authors(v1::AuthorsRequest) -> v1::AuthorsResponse, inspect::authors, forward;
        CheckRootPassword("CheckRootPassword", Unary, Root, Repeatable, [])
            => check_root_password(v1::CheckRootPasswordRequest) -> v1::CheckRootPasswordResponse,
                auth::check_root_password, forward;
        RevisionTimes("RevisionTimes", Unary, User, Repeatable, [])
            => revision_times(v1::RevisionTimesRequest) -> v1::RevisionTimesResponse,
                inspect::revision_times, forward;
    }
}}}
