//! The changes to alarms, users and roles that an operator finds in the server's log.
//!
//! Invariants: a notice holds no password, hash or token; a request that changed nothing has none.

use proto::authpb::Permission;
use proto::etcdserverpb::{AlarmMember, AuthRoleRevokePermissionRequest, InternalRaftRequest};

/// A change that an entry has made.
pub enum Notice {
    /// An alarm that was not active was raised.
    AlarmRaised(AlarmMember),
    /// An active alarm was disarmed.
    AlarmDisarmed(AlarmMember),
    /// Authentication was turned on.
    AuthEnabled,
    /// Authentication was turned off.
    AuthDisabled,
    /// A user was added.
    UserAdded(ChangedUser),
    /// A user was deleted.
    UserDeleted(ChangedUser),
    /// A user's password was set.
    PasswordChanged(ChangedUser),
    /// A user got the named role.
    RoleGranted(ChangedUser, String),
    /// A user lost the named role.
    RoleRevoked(ChangedUser, String),
    /// The named role was added.
    RoleAdded(String),
    /// The named role was deleted.
    RoleDeleted(String),
    /// The named role got a permission.
    PermissionGranted(String, Permission),
    /// A role lost its permission on a range.
    PermissionRevoked(AuthRoleRevokePermissionRequest),
}

/// The user of a [`Notice`].
pub struct ChangedUser {
    /// The name, as the client sent it.
    pub name: String,
    /// The roles before the change.
    pub old_roles: Vec<String>,
    /// The roles after the change.
    pub new_roles: Vec<String>,
}

impl Notice {
    /// Describes the request that turned `old` into `new`. Returns `None` if it changed nothing.
    pub(crate) fn of_auth(
        request: &InternalRaftRequest,
        old: &auth::View,
        new: &auth::View,
    ) -> Option<Self> {
        if old.is_enabled() != new.is_enabled() {
            return Some(if new.is_enabled() { Self::AuthEnabled } else { Self::AuthDisabled });
        }
        if old.revision() == new.revision() {
            return None;
        }

        let user = |name: &str| ChangedUser {
            name: name.to_owned(),
            old_roles: old.user_get(name).unwrap_or_default(),
            new_roles: new.user_get(name).unwrap_or_default(),
        };
        Some(if let Some(add) = &request.auth_user_add {
            Self::UserAdded(user(&add.name))
        } else if let Some(delete) = &request.auth_user_delete {
            Self::UserDeleted(user(&delete.name))
        } else if let Some(change) = &request.auth_user_change_password {
            Self::PasswordChanged(user(&change.name))
        } else if let Some(grant) = &request.auth_user_grant_role {
            Self::RoleGranted(user(&grant.user), grant.role.clone())
        } else if let Some(revoke) = &request.auth_user_revoke_role {
            Self::RoleRevoked(user(&revoke.name), revoke.role.clone())
        } else if let Some(add) = &request.auth_role_add {
            Self::RoleAdded(add.name.clone())
        } else if let Some(delete) = &request.auth_role_delete {
            Self::RoleDeleted(delete.role.clone())
        } else if let Some(grant) = &request.auth_role_grant_permission {
            Self::PermissionGranted(grant.name.clone(), grant.perm.clone()?)
        } else {
            Self::PermissionRevoked(request.auth_role_revoke_permission.clone()?)
        })
    }
}
