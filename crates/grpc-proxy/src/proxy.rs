//! The proxy as a [`Service`]: the table of RPCs, and those that need only a line or two.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Namespace, Relay};
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use proto::oxetcd::v1;
use proto::{raw, v3electionpb as election, v3lockpb as lock};
use service::{Caller, Error, Health, Read, Replies, Requests, Service, Versions, recipes};
use telemetry::Registry;

use crate::call_log::CallLog;
use crate::cluster::{LeaderMonitor, Registration, Resolver, auto_sync};
use crate::keep_alive::KeepAlives;
use crate::kv::op::{Op, response_as};
use crate::kv::{Kv, Leasing, Store};
use crate::metrics::Metrics;
use crate::upstream::{self, ANONYMOUS, Method, Upstream};
use crate::watches::{self, Watches};

/// The key that health checks read and watch, as in Go.
pub const HEALTH_KEY: Bytes = Bytes::from_static(b"a");

/// The flags that change what the proxy does with requests.
#[derive(PartialEq, Eq, Debug)]
pub struct Settings {
    pub namespace: Bytes,
    /// Empty without leasing.
    pub leasing_prefix: Bytes,
    pub is_ordered: bool,
    pub logs_calls: bool,
    /// If empty, `MemberList` is forwarded.
    pub advertised_address: String,
    pub resolver: Option<Resolver>,
    /// Zero for never.
    pub auto_sync_interval: Duration,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Proxy {
    pub upstream: Arc<Upstream>,
    kv: Arc<Kv>,
    watches: Arc<Watches>,
    keep_alives: Arc<KeepAlives>,
    leader: Arc<LeaderMonitor>,
    registration: Option<Arc<Registration>>,
    log: CallLog,
}

impl Proxy {
    /// Starts the background tasks, which run until the runtime stops.
    pub fn start(relay: Relay, settings: Settings, registry: &Registry) -> Self {
        let (upstream, metrics) = (Arc::new(Upstream { relay }), Metrics::new(registry));
        let namespace = Namespace::default().nested(&settings.namespace);
        let store = Arc::new(Store::new(Arc::clone(&upstream), namespace, settings.is_ordered));
        let watches = Watches::new(Arc::clone(&store), metrics.clone());
        let leasing = (!settings.leasing_prefix.is_empty()).then(|| {
            Leasing::start(Arc::clone(&store), Arc::clone(&watches), &settings.leasing_prefix)
        });
        let registration = (!settings.advertised_address.is_empty()).then(|| {
            Registration::start(Arc::clone(&store), settings.advertised_address, settings.resolver)
        });
        if !settings.auto_sync_interval.is_zero() {
            tokio::spawn(auto_sync(Arc::clone(&upstream), settings.auto_sync_interval));
        }
        Self {
            kv: Arc::new(Kv::new(store, leasing, metrics)),
            watches,
            keep_alives: KeepAlives::new(Arc::clone(&upstream)),
            leader: Arc::new(LeaderMonitor::start(Arc::clone(&upstream))),
            registration,
            log: CallLog { is_enabled: settings.logs_calls },
            upstream,
        }
    }
}

/// Defines RPCs whose result is an expression of the proxy, the caller, the request and its path.
macro_rules! handle {
    ($( $name:ident($type:ty) -> $reply:ty: $path:literal,
        |$proxy:ident, $caller:ident, $request:ident $(, $own_path:ident)?| $body:expr; )*) => {
        $(
            async fn $name(&self, $caller: &Caller, $request: $type) -> Result<$reply, Error> {
                let $proxy = self;
                $( let $own_path = $path; )?
                self.log.request($path, &$request);
                let result: Result<$reply, Error> = $body;
                self.log.response($path, result.as_ref().err());
                result
            }
        )*
    };
}

/// Defines RPCs that are passed to a member unchanged. A `read` is retried if that member fails.
macro_rules! forward {
    ($( $name:ident($type:ty) -> $reply:ty: $safety:ident $path:literal; )*) => {
        handle! {
            $( $name($type) -> $reply: $path, |proxy, caller, request| {
                proxy.upstream.call(Method::$safety($path), caller, &request).await
            }; )*
        }
    };
}

impl Service for Proxy {
    forward! {
        lease_leases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse:
            read "/etcdserverpb.Lease/LeaseLeases";
        lease_grant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse:
            write "/etcdserverpb.Lease/LeaseGrant";
        member_add(pb::MemberAddRequest) -> pb::MemberAddResponse:
            write "/etcdserverpb.Cluster/MemberAdd";
        member_remove(pb::MemberRemoveRequest) -> pb::MemberRemoveResponse:
            write "/etcdserverpb.Cluster/MemberRemove";
        member_update(pb::MemberUpdateRequest) -> pb::MemberUpdateResponse:
            write "/etcdserverpb.Cluster/MemberUpdate";
        member_promote(pb::MemberPromoteRequest) -> pb::MemberPromoteResponse:
            write "/etcdserverpb.Cluster/MemberPromote";
        alarm(pb::AlarmRequest) -> pb::AlarmResponse: write "/etcdserverpb.Maintenance/Alarm";
        status(pb::StatusRequest) -> pb::StatusResponse: read "/etcdserverpb.Maintenance/Status";
        defragment(pb::DefragmentRequest) -> pb::DefragmentResponse:
            write "/etcdserverpb.Maintenance/Defragment";
        hash(pb::HashRequest) -> pb::HashResponse: read "/etcdserverpb.Maintenance/Hash";
        hash_kv(pb::HashKvRequest) -> pb::HashKvResponse: read "/etcdserverpb.Maintenance/HashKV";
        move_leader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse:
            write "/etcdserverpb.Maintenance/MoveLeader";
        downgrade(pb::DowngradeRequest) -> pb::DowngradeResponse:
            write "/etcdserverpb.Maintenance/Downgrade";
        auth_disable(pb::AuthDisableRequest) -> pb::AuthDisableResponse:
            write "/etcdserverpb.Auth/AuthDisable";
        auth_status(pb::AuthStatusRequest) -> pb::AuthStatusResponse:
            read "/etcdserverpb.Auth/AuthStatus";
        authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse:
            read "/etcdserverpb.Auth/Authenticate";
        user_add(pb::AuthUserAddRequest) -> pb::AuthUserAddResponse:
            write "/etcdserverpb.Auth/UserAdd";
        user_get(pb::AuthUserGetRequest) -> pb::AuthUserGetResponse:
            read "/etcdserverpb.Auth/UserGet";
        user_list(pb::AuthUserListRequest) -> pb::AuthUserListResponse:
            read "/etcdserverpb.Auth/UserList";
        user_delete(pb::AuthUserDeleteRequest) -> pb::AuthUserDeleteResponse:
            write "/etcdserverpb.Auth/UserDelete";
        user_change_password(pb::AuthUserChangePasswordRequest)
            -> pb::AuthUserChangePasswordResponse:
            write "/etcdserverpb.Auth/UserChangePassword";
        user_grant_role(pb::AuthUserGrantRoleRequest) -> pb::AuthUserGrantRoleResponse:
            write "/etcdserverpb.Auth/UserGrantRole";
        user_revoke_role(pb::AuthUserRevokeRoleRequest) -> pb::AuthUserRevokeRoleResponse:
            write "/etcdserverpb.Auth/UserRevokeRole";
        role_add(pb::AuthRoleAddRequest) -> pb::AuthRoleAddResponse:
            write "/etcdserverpb.Auth/RoleAdd";
        role_get(pb::AuthRoleGetRequest) -> pb::AuthRoleGetResponse:
            read "/etcdserverpb.Auth/RoleGet";
        role_list(pb::AuthRoleListRequest) -> pb::AuthRoleListResponse:
            read "/etcdserverpb.Auth/RoleList";
        role_delete(pb::AuthRoleDeleteRequest) -> pb::AuthRoleDeleteResponse:
            write "/etcdserverpb.Auth/RoleDelete";
        role_grant_permission(pb::AuthRoleGrantPermissionRequest)
            -> pb::AuthRoleGrantPermissionResponse:
            write "/etcdserverpb.Auth/RoleGrantPermission";
        role_revoke_permission(pb::AuthRoleRevokePermissionRequest)
            -> pb::AuthRoleRevokePermissionResponse:
            write "/etcdserverpb.Auth/RoleRevokePermission";
        report(v1::ReportRequest) -> v1::ReportResponse: read "/oxetcd.v1.Inspect/Report";
        activity(v1::ActivityRequest) -> v1::ActivityResponse: read "/oxetcd.v1.Inspect/Activity";
    }

    handle! {
        range(pb::RangeRequest) -> raw::RangeResponse: "/etcdserverpb.KV/Range",
            |proxy, caller, request| proxy.kv.range(caller, request).await;
        range_stream(pb::RangeRequest) -> Replies<raw::RangeStreamResponse>:
            "/etcdserverpb.KV/RangeStream",
            |proxy, caller, request| proxy.kv.store.range_stream(caller, request).await;
        put(pb::PutRequest) -> raw::PutResponse: "/etcdserverpb.KV/Put", |proxy, caller, request| {
            let response = proxy.kv.execute(caller, Op::RequestPut(request)).await;
            response_as!(ResponsePut, response).map(|response| (&response).into())
        };
        delete_range(pb::DeleteRangeRequest) -> raw::DeleteRangeResponse:
            "/etcdserverpb.KV/DeleteRange", |proxy, caller, request| {
            let response = proxy.kv.execute(caller, Op::RequestDeleteRange(request)).await;
            response_as!(ResponseDeleteRange, response).map(|response| (&response).into())
        };
        txn(pb::TxnRequest) -> raw::TxnResponse: "/etcdserverpb.KV/Txn", |proxy, caller, request| {
            let response = proxy.kv.execute(caller, Op::RequestTxn(request)).await;
            response_as!(ResponseTxn, response).map(|response| (&response).into())
        };
        compact(pb::CompactionRequest) -> pb::CompactionResponse: "/etcdserverpb.KV/Compact",
            |proxy, caller, request, path| {
            let _invalidation = proxy.kv.invalidate_all_on_drop();
            proxy.upstream.call(Method::write(path), caller, &request).await
        };

        lease_revoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse:
            "/etcdserverpb.Lease/LeaseRevoke", |proxy, caller, request| {
            let _invalidation = proxy.kv.invalidate_all_on_drop();
            proxy.upstream.call(upstream::LEASE_REVOKE, caller, &request).await
        };
        lease_keep_alive(pb::LeaseKeepAliveRequest) -> pb::LeaseKeepAliveResponse:
            "/etcdserverpb.Lease/LeaseKeepAlive",
            |proxy, caller, request| proxy.keep_alives.renew(caller, request.id).await;
        lease_time_to_live(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse:
            "/etcdserverpb.Lease/LeaseTimeToLive", |proxy, caller, request, path| {
            let response = proxy.upstream.call(Method::read(path), caller, &request).await;
            response.map(|mut response: pb::LeaseTimeToLiveResponse| {
                response.keys.retain_mut(|key| proxy.kv.store.namespace.strip_key(key));
                response
            })
        };

        member_list(pb::MemberListRequest) -> pb::MemberListResponse:
            "/etcdserverpb.Cluster/MemberList", |proxy, caller, request| {
            match &proxy.registration {
                Some(registration) => Ok(registration.member_list().await),
                None => proxy.upstream.call(upstream::MEMBER_LIST, caller, &request).await,
            }
        };
        snapshot(pb::SnapshotRequest) -> Replies<pb::SnapshotResponse>:
            "/etcdserverpb.Maintenance/Snapshot", |proxy, caller, request, path| {
            proxy.upstream.stream(Method::read(path), caller, &request, |chunk| chunk).await
        };
        space(v1::SpaceRequest) -> v1::SpaceResponse: "/oxetcd.v1.Inspect/Space",
            |proxy, caller, request, path| {
            let namespace = &proxy.kv.store.namespace;
            let prefix = request.prefix.clone();
            let request = v1::SpaceRequest { prefix: namespace.join(&prefix), ..request };
            let response = proxy.upstream.call(Method::read(path), caller, &request).await;
            response.map(|mut response: v1::SpaceResponse| {
                response.total.get_or_insert_default().prefix = prefix;
                response.prefixes.retain_mut(|usage| namespace.strip_key(&mut usage.prefix));
                response
            })
        };
        // Callers without a token lose their permissions.
        auth_enable(pb::AuthEnableRequest) -> pb::AuthEnableResponse:
            "/etcdserverpb.Auth/AuthEnable", |proxy, caller, request, path| {
            let _invalidation = proxy.kv.invalidate_all_on_drop();
            let response = proxy.upstream.call(Method::write(path), caller, &request).await;
            response.inspect(|_| proxy.kv.leasing.iter().for_each(|leasing| leasing.reset()))
        };

        // As on a member, these are made of KV requests. They thus stay inside the namespace.
        lock(lock::LockRequest) -> lock::LockResponse: "/v3lockpb.Lock/Lock",
            |proxy, caller, request| recipes::lock(proxy, caller, request).await;
        unlock(lock::UnlockRequest) -> lock::UnlockResponse: "/v3lockpb.Lock/Unlock",
            |proxy, caller, request| recipes::unlock(proxy, caller, request).await;
        campaign(election::CampaignRequest) -> election::CampaignResponse:
            "/v3electionpb.Election/Campaign",
            |proxy, caller, request| recipes::campaign(proxy, caller, request).await;
        proclaim(election::ProclaimRequest) -> election::ProclaimResponse:
            "/v3electionpb.Election/Proclaim",
            |proxy, caller, request| recipes::proclaim(proxy, caller, request).await;
        leader(election::LeaderRequest) -> election::LeaderResponse:
            "/v3electionpb.Election/Leader",
            |proxy, caller, request| recipes::leader(proxy, caller, request).await;
        observe(election::LeaderRequest) -> Replies<election::LeaderResponse>:
            "/v3electionpb.Election/Observe",
            |proxy, caller, request| recipes::observe(proxy, caller, request).await;
        resign(election::ResignRequest) -> election::ResignResponse:
            "/v3electionpb.Election/Resign",
            |proxy, caller, request| recipes::resign(proxy, caller, request).await;
    }

    async fn watch(
        &self,
        caller: &Caller,
    ) -> Result<(Requests<pb::WatchRequest>, Replies<raw::WatchResponse>), Error> {
        Ok(watches::open(&self.watches, caller, self.log))
    }

    fn check_stream(&self, caller: &Caller) -> Result<(), Error> {
        if caller.requires_leader && !self.leader.has_leader() {
            return Err(EtcdError::NoLeader.into());
        }
        Ok(())
    }

    async fn stream_aborted(&self, caller: &Caller) -> Error {
        if !caller.requires_leader {
            return std::future::pending().await;
        }
        self.leader.lost().await;
        EtcdError::NoLeader.into()
    }

    fn health(&self) -> Health {
        Health { has_leader: self.leader.has_leader(), ..Health::default() }
    }

    /// The proxy has no permissions of its own, so a member that refuses the read counts as well.
    async fn try_read(&self, read: Read) -> Result<(), Error> {
        let serializable = read == Read::Serializable;
        let caller = Caller { requires_leader: !serializable, ..ANONYMOUS.clone() };
        let request = pb::RangeRequest { key: HEALTH_KEY, serializable, ..Default::default() };
        match self.kv.store.authorize(&caller, request).await {
            Err(error) if !upstream::is_auth_refusal(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// A proxy has no cluster version and no storage.
    fn versions(&self) -> Versions {
        let server = proto::version::SERVER.to_string();
        Versions { server, cluster: "not_decided".to_owned(), storage: "unknown".to_owned() }
    }

    async fn raft_json(&self) -> Option<String> {
        None
    }
}
