//! `etcdserverpb.Auth`. Every RPC is a proposal except `AuthStatus`, which is served locally so
//! that unauthenticated clients cannot grow the raft log.

use ::auth::password;
use apply::Response;
use env::RealRng;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use proto::oxetcd::v1;

use crate::Server;
use crate::authorize::Principal;
use node::ApplyResult;
use service::Error;

/// How often a login is retried because the auth revision changed during it.
const LOGIN_ATTEMPTS: usize = 10;

/// Defines handlers for proposals whose response is only a header.
macro_rules! changes {
    ($( $name:ident($request:ty) -> $reply:ident: $field:ident; )*) => {
        $(
            pub(crate) async fn $name(
                server: &Server,
                principal: &Principal<'_>,
                request: $request,
            ) -> Result<pb::$reply, Error> {
                let request =
                    InternalRaftRequest { $field: Some(request), ..InternalRaftRequest::default() };
                let applied = propose_change(server, principal, request).await?;
                Ok(pb::$reply { header: server.header(applied.revision) })
            }
        )*
    };
}

changes! {
    enable(pb::AuthEnableRequest) -> AuthEnableResponse: auth_enable;
    disable(pb::AuthDisableRequest) -> AuthDisableResponse: auth_disable;
    user_delete(pb::AuthUserDeleteRequest) -> AuthUserDeleteResponse: auth_user_delete;
    user_grant_role(pb::AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse:
        auth_user_grant_role;
    user_revoke_role(pb::AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse:
        auth_user_revoke_role;
    role_delete(pb::AuthRoleDeleteRequest) -> AuthRoleDeleteResponse: auth_role_delete;
    role_grant_permission(pb::AuthRoleGrantPermissionRequest) -> AuthRoleGrantPermissionResponse:
        auth_role_grant_permission;
    role_revoke_permission(pb::AuthRoleRevokePermissionRequest)
        -> AuthRoleRevokePermissionResponse: auth_role_revoke_permission;
}

/// Defines handlers for proposals whose response is a list of names.
macro_rules! names {
    ($( $name:ident($request:ty) -> $reply:ident.$list:ident: $field:ident; )*) => {
        $(
            pub(crate) async fn $name(
                server: &Server,
                principal: &Principal<'_>,
                request: $request,
            ) -> Result<pb::$reply, Error> {
                let request =
                    InternalRaftRequest { $field: Some(request), ..InternalRaftRequest::default() };
                let ApplyResult { revision, response, .. } =
                    propose_if_permitted(server, principal, request).await?;
                let Response::Names($list) = response else { unreachable!("{response:?}") };
                Ok(pb::$reply { header: server.header(revision), $list })
            }
        )*
    };
}

names! {
    user_get(pb::AuthUserGetRequest) -> AuthUserGetResponse.roles: auth_user_get;
    user_list(pb::AuthUserListRequest) -> AuthUserListResponse.users: auth_user_list;
    role_list(pb::AuthRoleListRequest) -> AuthRoleListResponse.roles: auth_role_list;
}

pub(crate) async fn role_add(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::AuthRoleAddRequest,
) -> Result<pb::AuthRoleAddResponse, Error> {
    check_name(&request.name)?;
    let request =
        InternalRaftRequest { auth_role_add: Some(request), ..InternalRaftRequest::default() };
    let applied = propose_change(server, principal, request).await?;
    Ok(pb::AuthRoleAddResponse { header: server.header(applied.revision) })
}

pub(crate) async fn role_get(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::AuthRoleGetRequest,
) -> Result<pb::AuthRoleGetResponse, Error> {
    let request =
        InternalRaftRequest { auth_role_get: Some(request), ..InternalRaftRequest::default() };
    let ApplyResult { revision, response, .. } =
        propose_if_permitted(server, principal, request).await?;
    let Response::Permissions(perm) = response else { unreachable!("{response:?}") };
    Ok(pb::AuthRoleGetResponse { header: server.header(revision), perm })
}

/// Proposes a change of users or roles. Apply does not see the token, so this member first learns of
/// any password change that another member has acknowledged.
async fn propose_change(
    server: &Server,
    principal: &Principal<'_>,
    request: InternalRaftRequest,
) -> Result<ApplyResult, Error> {
    if principal.caller.token.is_some() {
        server.node.linearize().await?;
        server.identity(principal.caller).await.map_err(EtcdError::from)?;
    }
    server.propose(principal, request).await
}

/// Keeps a denied request out of the raft log. Any user may request a user or role by a name of any
/// length.
async fn propose_if_permitted(
    server: &Server,
    principal: &Principal<'_>,
    request: InternalRaftRequest,
) -> Result<ApplyResult, Error> {
    let check = || server.node.view().auth.check_request(&principal.identity, &request);
    if check().is_err() {
        // The role may just have been granted through another member.
        server.linearize(principal).await?;
        check().map_err(EtcdError::from)?;
    }
    server.propose(principal, request).await
}

pub(crate) async fn status(
    server: &Server,
    _: &Principal<'_>,
    _: pb::AuthStatusRequest,
) -> Result<pb::AuthStatusResponse, Error> {
    server.node.linearize().await?;
    let status = server.node.view().auth.status();
    Ok(pb::AuthStatusResponse { header: server.header_now(), ..status })
}

pub(crate) async fn user_add(
    server: &Server,
    principal: &Principal<'_>,
    mut request: pb::AuthUserAddRequest,
) -> Result<pb::AuthUserAddResponse, Error> {
    check_name(&request.name)?;
    let no_password = request.options.as_ref().is_some_and(|options| options.no_password);
    if !no_password {
        request.hashed_password =
            hash_password(server, principal, std::mem::take(&mut request.password)).await?;
    }
    request.password = String::new();

    let request =
        InternalRaftRequest { auth_user_add: Some(request), ..InternalRaftRequest::default() };
    let applied = propose_change(server, principal, request).await?;
    Ok(pb::AuthUserAddResponse { header: server.header(applied.revision) })
}

pub(crate) async fn user_change_password(
    server: &Server,
    principal: &Principal<'_>,
    mut request: pb::AuthUserChangePasswordRequest,
) -> Result<pb::AuthUserChangePasswordResponse, Error> {
    // As in Go, an empty password leaves the user without one.
    if !request.password.is_empty() {
        request.hashed_password =
            hash_password(server, principal, std::mem::take(&mut request.password)).await?;
    }

    let request = InternalRaftRequest {
        auth_user_change_password: Some(request),
        ..InternalRaftRequest::default()
    };
    let applied = propose_change(server, principal, request).await?;
    Ok(pb::AuthUserChangePasswordResponse { header: server.header(applied.revision) })
}

/// Hashes a password for a proposal, so that the plain text never enters the raft log.
async fn hash_password(
    server: &Server,
    principal: &Principal<'_>,
    password: String,
) -> Result<String, Error> {
    let cost = server.settings.bcrypt_cost;
    let hashing = move || password::for_request(&password, cost, &mut RealRng);
    server
        .node
        .passwords()
        .run(principal.caller, hashing)
        .await?
        .map_err(|error| Error::new(proto::error::Code::Unknown, error.to_string()))
}

pub(crate) async fn authenticate(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::AuthenticateRequest,
) -> Result<pb::AuthenticateResponse, Error> {
    // The user may just have been added, or its password changed, through another member.
    server.node.linearize().await?;

    for _ in 0..LOGIN_ATTEMPTS {
        let auth = server.node.view().auth.clone();
        let check = auth
            .password_check(&request.name, server.settings.bcrypt_cost)
            .map_err(EtcdError::from)?;
        let password = request.password.clone();
        let checked =
            server.node.passwords().run(principal.caller, move || check.run(&password)).await?;
        let checked_revision = checked.map_err(|error| {
            tracing::warn!(user = %request.name, %error, "invalid authentication was requested");
            EtcdError::from(error)
        })?;
        if let Some(call) = &principal.caller.audit {
            call.identify(&request.name);
        }

        // The password is already checked, and must not enter the raft log.
        let login = pb::InternalAuthenticateRequest {
            name: request.name.clone(),
            password: String::new(),
            simple_token: server.node.tokens().token_prefix(),
        };
        let login =
            InternalRaftRequest { authenticate: Some(login), ..InternalRaftRequest::default() };
        let ApplyResult { revision, response, .. } = server.propose(principal, login).await?;
        let Response::Login(login) = response else { unreachable!("{response:?}") };

        // If the auth state has changed since the check, the password may no longer be valid.
        if login.revision == checked_revision {
            let token = server.node.tokens().issue_token(login).await?;
            return Ok(pb::AuthenticateResponse { header: server.header(revision), token });
        }
        tracing::info!("revision when password checked became stale; retrying");
    }
    Err(EtcdError::AuthOldRevision.into())
}

/// `Inspect.CheckRootPassword`. It reveals nothing new: its callers can also download a snapshot.
pub(crate) async fn check_root_password(
    server: &Server,
    principal: &Principal<'_>,
    request: v1::CheckRootPasswordRequest,
) -> Result<v1::CheckRootPasswordResponse, Error> {
    server.node.linearize().await?;
    let check = server.node.view().auth.stored_password_check("root", server.settings.bcrypt_cost);
    let checked =
        server.node.passwords().run(principal.caller, move || check.run(&request.password));
    checked.await?.map_err(EtcdError::from)?;
    Ok(v1::CheckRootPasswordResponse { header: server.header_now() })
}

impl Server {
    /// Proposes a request on behalf of the principal and waits for the result of applying it.
    pub(crate) fn propose<'a>(
        &'a self,
        principal: &'a Principal<'a>,
        request: InternalRaftRequest,
    ) -> impl Future<Output = Result<ApplyResult, Error>> + Send + 'a {
        self.node.propose_for(principal.caller, principal.identity.clone(), request)
    }
}

/// Validates the name of a new user or role, which becomes a key in the database. An empty name is
/// rejected when the request is applied.
fn check_name(name: &str) -> Result<(), EtcdError> {
    if name.len() > auth::NAME_BYTES_MAX { Err(EtcdError::RequestTooLarge) } else { Ok(()) }
}
