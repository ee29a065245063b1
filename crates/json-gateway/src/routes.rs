//! The route table: which path calls which RPC.

use std::sync::LazyLock;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use prost_reflect::{DescriptorPool, MethodDescriptor};
use service::Service;

use crate::call::{Call, Output};

static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(proto::FILE_DESCRIPTOR_SET).expect("the build compiled the descriptors")
});

/// A path of the gateway. Every route takes `POST`, or `GET` with a WebSocket upgrade.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Route {
    /// For example `/v3/kv/range`.
    pub path: &'static str,
    /// The full name of the gRPC service, for example `etcdserverpb.KV`.
    pub service: &'static str,
    /// The gRPC method, for example `Range`.
    pub method: &'static str,
}

impl Route {
    pub(crate) fn find(path: &str) -> Option<&'static Self> {
        ROUTES.iter().find(|route| route.path == path)
    }

    /// The method's descriptor, which gives its message types and whether it streams.
    #[must_use]
    pub fn descriptor(&self) -> MethodDescriptor {
        let service = DESCRIPTORS.get_service_by_name(self.service);
        service
            .and_then(|service| service.methods().find(|method| method.name() == self.method))
            .expect("every route names a method of the .proto files")
    }
}

/// The body of a handler, by the shape of the RPC.
macro_rules! handler {
    ($call:ident, unary $name:ident) => {{
        let request = $call.single_request().await?;
        let response = $call.service.$name(&$call.caller, request).await?;
        $call.respond(&response)
    }};
    ($call:ident, stream $name:ident) => {
        $call.$name().await
    };
}

/// Declares [`ROUTES`] and [`dispatch`] from one table.
macro_rules! routes {
    ($($service:literal { $($method:literal $shape:ident $name:ident: $($path:literal),+;)* })*) => {
        /// Every route of the gateway. Three lease methods have a second, older path.
        pub const ROUTES: &[Route] = &[
            $($($(Route { path: $path, service: $service, method: $method },)+)*)*
        ];

        /// Runs the route's RPC.
        pub(crate) fn dispatch<'a, S: Service>(
            route: &Route,
            call: &'a mut Call<S>,
        ) -> BoxFuture<'a, Result<Output, service::Error>> {
            match route.path {
                $($($($path)|+ => async move { handler!(call, $shape $name) }.boxed(),)*)*
                path => unreachable!("{path} is not in the route table"),
            }
        }
    };
}

routes! {
    "etcdserverpb.KV" {
        "Range" unary range: "/v3/kv/range";
        "Put" unary put: "/v3/kv/put";
        "DeleteRange" unary delete_range: "/v3/kv/deleterange";
        "Txn" unary txn: "/v3/kv/txn";
        "Compact" unary compact: "/v3/kv/compaction";
    }
    "etcdserverpb.Watch" {
        "Watch" stream watch: "/v3/watch";
    }
    "etcdserverpb.Lease" {
        "LeaseGrant" unary lease_grant: "/v3/lease/grant";
        "LeaseRevoke" unary lease_revoke: "/v3/lease/revoke", "/v3/kv/lease/revoke";
        "LeaseKeepAlive" stream keep_alive: "/v3/lease/keepalive";
        "LeaseTimeToLive" unary lease_time_to_live:
            "/v3/lease/timetolive", "/v3/kv/lease/timetolive";
        "LeaseLeases" unary lease_leases: "/v3/lease/leases", "/v3/kv/lease/leases";
    }
    "etcdserverpb.Cluster" {
        "MemberAdd" unary member_add: "/v3/cluster/member/add";
        "MemberRemove" unary member_remove: "/v3/cluster/member/remove";
        "MemberUpdate" unary member_update: "/v3/cluster/member/update";
        "MemberList" unary member_list: "/v3/cluster/member/list";
        "MemberPromote" unary member_promote: "/v3/cluster/member/promote";
    }
    "etcdserverpb.Maintenance" {
        "Alarm" unary alarm: "/v3/maintenance/alarm";
        "Status" unary status: "/v3/maintenance/status";
        "Defragment" unary defragment: "/v3/maintenance/defragment";
        "Hash" unary hash: "/v3/maintenance/hash";
        "HashKV" unary hash_kv: "/v3/maintenance/hashkv";
        "Snapshot" stream snapshot: "/v3/maintenance/snapshot";
        "MoveLeader" unary move_leader: "/v3/maintenance/transfer-leadership";
        "Downgrade" unary downgrade: "/v3/maintenance/downgrade";
    }
    "etcdserverpb.Auth" {
        "AuthEnable" unary auth_enable: "/v3/auth/enable";
        "AuthDisable" unary auth_disable: "/v3/auth/disable";
        "AuthStatus" unary auth_status: "/v3/auth/status";
        "Authenticate" unary authenticate: "/v3/auth/authenticate";
        "UserAdd" unary user_add: "/v3/auth/user/add";
        "UserGet" unary user_get: "/v3/auth/user/get";
        "UserList" unary user_list: "/v3/auth/user/list";
        "UserDelete" unary user_delete: "/v3/auth/user/delete";
        "UserChangePassword" unary user_change_password: "/v3/auth/user/changepw";
        "UserGrantRole" unary user_grant_role: "/v3/auth/user/grant";
        "UserRevokeRole" unary user_revoke_role: "/v3/auth/user/revoke";
        "RoleAdd" unary role_add: "/v3/auth/role/add";
        "RoleGet" unary role_get: "/v3/auth/role/get";
        "RoleList" unary role_list: "/v3/auth/role/list";
        "RoleDelete" unary role_delete: "/v3/auth/role/delete";
        "RoleGrantPermission" unary role_grant_permission: "/v3/auth/role/grant";
        "RoleRevokePermission" unary role_revoke_permission: "/v3/auth/role/revoke";
    }
    "v3lockpb.Lock" {
        "Lock" unary lock: "/v3/lock/lock";
        "Unlock" unary unlock: "/v3/lock/unlock";
    }
    "v3electionpb.Election" {
        "Campaign" unary campaign: "/v3/election/campaign";
        "Proclaim" unary proclaim: "/v3/election/proclaim";
        "Leader" unary leader: "/v3/election/leader";
        "Observe" stream observe: "/v3/election/observe";
        "Resign" unary resign: "/v3/election/resign";
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost_reflect::Kind;

    use super::*;

    #[test]
    fn every_etcd_method_but_range_stream_has_a_route() {
        let routed: BTreeSet<String> =
            ROUTES.iter().map(|route| route.descriptor().full_name().to_owned()).collect();
        let services = DESCRIPTORS.services().filter(|service| service.name() != "Health");
        let mut missing = Vec::new();
        for service in services {
            let names = service.methods().map(|method| method.full_name().to_owned());
            missing.extend(names.filter(|name| !routed.contains(name)));
        }
        missing.retain(|name| !name.starts_with("oxetcd.v1."));
        assert_eq!(missing, ["etcdserverpb.KV.RangeStream"]);
    }

    #[test]
    fn routes_use_only_supported_field_types() {
        let methods = ROUTES.iter().map(Route::descriptor);
        let mut pending: Vec<_> = methods.flat_map(|rpc| [rpc.input(), rpc.output()]).collect();
        let mut visited = BTreeSet::new();
        while let Some(message) = pending.pop() {
            if !visited.insert(message.full_name().to_owned()) {
                continue;
            }
            for field in message.fields() {
                assert!(!field.is_map(), "{}", field.full_name());
                match field.kind() {
                    Kind::Message(nested) => pending.push(nested),
                    Kind::Bool | Kind::Int64 | Kind::Uint64 | Kind::Uint32 => {}
                    Kind::String | Kind::Bytes | Kind::Enum(_) => {}
                    other => panic!("{} is of type {other:?}", field.full_name()),
                }
            }
        }
    }
}
