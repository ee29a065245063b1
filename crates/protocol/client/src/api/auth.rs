//! The Auth service. [`Client::authenticate`] obtains the client's own token.

use proto::authpb::UserAddOptions;
use proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleRevokePermissionRequest, AuthStatusRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};

use crate::client::Client;
use crate::error::Error;
use crate::keys::Keys;
use crate::messages::{
    AuthDisableResponse, AuthEnableResponse, AuthRoleAddResponse, AuthRoleDeleteResponse,
    AuthRoleGetResponse, AuthRoleGrantPermissionResponse, AuthRoleListResponse,
    AuthRoleRevokePermissionResponse, AuthStatusResponse, AuthUserAddResponse,
    AuthUserChangePasswordResponse, AuthUserDeleteResponse, AuthUserGetResponse,
    AuthUserGrantRoleResponse, AuthUserListResponse, AuthUserRevokeRoleResponse, Permission,
    PermissionType,
};
use crate::retry::Safety;

/// # Users and roles
impl Client {
    /// Returns whether authentication is enabled. Cancel safe.
    pub async fn auth_status(&self) -> Result<AuthStatusResponse, Error> {
        self.send(Safety::Read, &AuthStatusRequest {}).await
    }

    /// Enables authentication. The user `root` must exist and have the role `root`.
    /// Not cancel safe: the request may still take effect.
    pub async fn auth_enable(&self) -> Result<AuthEnableResponse, Error> {
        self.send(Safety::Write, &AuthEnableRequest {}).await
    }

    /// Disables authentication. Not cancel safe: the request may still take effect.
    pub async fn auth_disable(&self) -> Result<AuthDisableResponse, Error> {
        self.send(Safety::Write, &AuthDisableRequest {}).await
    }

    /// Creates a user with a password. Not cancel safe: the request may still take effect.
    pub async fn user_add(&self, name: &str, password: &str) -> Result<AuthUserAddResponse, Error> {
        let request = AuthUserAddRequest {
            name: name.into(),
            password: password.into(),
            ..Default::default()
        };
        self.send(Safety::Write, &request).await
    }

    /// Creates a user that can authenticate only with a client certificate.
    /// Not cancel safe: the request may still take effect.
    pub async fn user_add_without_password(
        &self,
        name: &str,
    ) -> Result<AuthUserAddResponse, Error> {
        let request = AuthUserAddRequest {
            name: name.into(),
            options: Some(UserAddOptions { no_password: true }),
            ..Default::default()
        };
        self.send(Safety::Write, &request).await
    }

    /// Returns a user's roles. Cancel safe.
    pub async fn user_get(&self, name: &str) -> Result<AuthUserGetResponse, Error> {
        let request = AuthUserGetRequest { name: name.into() };
        self.send(Safety::Read, &request).await
    }

    /// Lists the names of all users. Cancel safe.
    pub async fn user_list(&self) -> Result<AuthUserListResponse, Error> {
        self.send(Safety::Read, &AuthUserListRequest {}).await
    }

    /// Deletes a user. Not cancel safe: the request may still take effect.
    pub async fn user_delete(&self, name: &str) -> Result<AuthUserDeleteResponse, Error> {
        let request = AuthUserDeleteRequest { name: name.into() };
        self.send(Safety::Write, &request).await
    }

    /// Changes a user's password. Clients of that user must be created again.
    /// Not cancel safe: the request may still take effect.
    pub async fn user_change_password(
        &self,
        name: &str,
        password: &str,
    ) -> Result<AuthUserChangePasswordResponse, Error> {
        let request = AuthUserChangePasswordRequest {
            name: name.into(),
            password: password.into(),
            ..Default::default()
        };
        self.send(Safety::Write, &request).await
    }

    /// Gives a user a role. Not cancel safe: the request may still take effect.
    pub async fn user_grant_role(
        &self,
        user: &str,
        role: &str,
    ) -> Result<AuthUserGrantRoleResponse, Error> {
        let request = AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        self.send(Safety::Write, &request).await
    }

    /// Takes a role from a user. Not cancel safe: the request may still take effect.
    pub async fn user_revoke_role(
        &self,
        user: &str,
        role: &str,
    ) -> Result<AuthUserRevokeRoleResponse, Error> {
        let request = AuthUserRevokeRoleRequest { name: user.into(), role: role.into() };
        self.send(Safety::Write, &request).await
    }

    /// Creates a role without permissions. Not cancel safe: the request may still take effect.
    pub async fn role_add(&self, name: &str) -> Result<AuthRoleAddResponse, Error> {
        let request = AuthRoleAddRequest { name: name.into() };
        self.send(Safety::Write, &request).await
    }

    /// Returns a role's permissions. Cancel safe.
    pub async fn role_get(&self, name: &str) -> Result<AuthRoleGetResponse, Error> {
        let request = AuthRoleGetRequest { role: name.into() };
        self.send(Safety::Read, &request).await
    }

    /// Lists the names of all roles. Cancel safe.
    pub async fn role_list(&self) -> Result<AuthRoleListResponse, Error> {
        self.send(Safety::Read, &AuthRoleListRequest {}).await
    }

    /// Deletes a role, and takes it from all users.
    /// Not cancel safe: the request may still take effect.
    pub async fn role_delete(&self, name: &str) -> Result<AuthRoleDeleteResponse, Error> {
        let request = AuthRoleDeleteRequest { role: name.into() };
        self.send(Safety::Write, &request).await
    }

    /// Gives a role access to `keys`, which are full keys even if the client has a namespace.
    /// Not cancel safe: the request may still take effect.
    pub async fn role_grant_permission(
        &self,
        role: &str,
        keys: impl Into<Keys>,
        access: PermissionType,
    ) -> Result<AuthRoleGrantPermissionResponse, Error> {
        let Keys { key, range_end } = keys.into();
        let request = AuthRoleGrantPermissionRequest {
            name: role.into(),
            perm: Some(Permission { perm_type: access.into(), key, range_end }),
        };
        self.send(Safety::Write, &request).await
    }

    /// Removes the permission that was granted for exactly these `keys`.
    /// Not cancel safe: the request may still take effect.
    pub async fn role_revoke_permission(
        &self,
        role: &str,
        keys: impl Into<Keys>,
    ) -> Result<AuthRoleRevokePermissionResponse, Error> {
        let Keys { key, range_end } = keys.into();
        let request = AuthRoleRevokePermissionRequest { role: role.into(), key, range_end };
        self.send(Safety::Write, &request).await
    }
}
