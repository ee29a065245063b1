//! The handler of each method. Most call the API method of the same name.

mod channel;
mod health;
mod keep_alive;
mod reply;
mod single;
mod watch;

use std::sync::Arc;

use bytes::Bytes;
use proto::error::Status;
use service::DynService;

pub(crate) use self::channel::Channel;
pub(crate) use self::reply::{Reply, ReplyFuture, ResponseStream};
use self::single::Request;
use crate::methods::Method;
use crate::scope::Scope;

/// Decodes the request and prepares the call. A bidirectional stream ignores `message`, and reads
/// its requests later.
///
/// # Errors
/// If the request cannot be decoded.
pub(crate) fn start(
    method: Method,
    scope: Arc<Scope>,
    message: Bytes,
) -> Result<ReplyFuture, Status> {
    let request = Request { method, scope, message };
    match method {
        Method::Range => request.range(),
        Method::RangeStream => request.server_stream(DynService::range_stream),
        Method::Put => request.unary(DynService::put),
        Method::DeleteRange => request.unary(DynService::delete_range),
        Method::Txn => request.unary(DynService::txn),
        Method::Compact => request.unary(DynService::compact),
        Method::Watch => Ok(Box::pin(watch::open(request.scope))),
        Method::LeaseGrant => request.unary(DynService::lease_grant),
        Method::LeaseRevoke => request.unary(DynService::lease_revoke),
        Method::LeaseKeepAlive => Ok(Box::pin(keep_alive::open(request.scope))),
        Method::LeaseTimeToLive => request.unary(DynService::lease_time_to_live),
        Method::LeaseLeases => request.unary(DynService::lease_leases),
        Method::MemberList => request.unary(DynService::member_list),
        Method::MemberAdd => request.unary(DynService::member_add),
        Method::MemberRemove => request.unary(DynService::member_remove),
        Method::MemberUpdate => request.unary(DynService::member_update),
        Method::MemberPromote => request.unary(DynService::member_promote),
        Method::Alarm => request.unary(DynService::alarm),
        Method::Status => request.unary(DynService::status),
        Method::Defragment => request.unary(DynService::defragment),
        Method::Hash => request.unary(DynService::hash),
        Method::HashKv => request.unary(DynService::hash_kv),
        Method::Snapshot => request.server_stream(DynService::snapshot),
        Method::MoveLeader => request.unary(DynService::move_leader),
        Method::Downgrade => request.unary(DynService::downgrade),
        Method::AuthEnable => request.unary(DynService::auth_enable),
        Method::AuthDisable => request.unary(DynService::auth_disable),
        Method::AuthStatus => request.unary(DynService::auth_status),
        Method::Authenticate => request.unary(DynService::authenticate),
        Method::UserAdd => request.unary(DynService::user_add),
        Method::UserGet => request.unary(DynService::user_get),
        Method::UserList => request.unary(DynService::user_list),
        Method::UserDelete => request.unary(DynService::user_delete),
        Method::UserChangePassword => request.unary(DynService::user_change_password),
        Method::UserGrantRole => request.unary(DynService::user_grant_role),
        Method::UserRevokeRole => request.unary(DynService::user_revoke_role),
        Method::RoleAdd => request.unary(DynService::role_add),
        Method::RoleGet => request.unary(DynService::role_get),
        Method::RoleList => request.unary(DynService::role_list),
        Method::RoleDelete => request.unary(DynService::role_delete),
        Method::RoleGrantPermission => request.unary(DynService::role_grant_permission),
        Method::RoleRevokePermission => request.unary(DynService::role_revoke_permission),
        Method::Lock => request.unary(DynService::lock),
        Method::Unlock => request.unary(DynService::unlock),
        Method::Campaign => request.unary(DynService::campaign),
        Method::Proclaim => request.unary(DynService::proclaim),
        Method::Leader => request.unary(DynService::leader),
        Method::Observe => request.server_stream(DynService::observe),
        Method::Resign => request.unary(DynService::resign),
        Method::Report => request.unary(DynService::report),
        Method::Space => request.unary(DynService::space),
        Method::Activity => request.unary(DynService::activity),
        Method::HealthCheck => health::check(&request.scope, request.message),
        Method::HealthList => health::list(&request.scope, request.message),
        Method::HealthWatch => health::watch(request.scope, request.message),
    }
}
