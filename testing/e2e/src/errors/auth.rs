//! Errors about users and roles.

use proto::authpb::{Permission, UserAddOptions, permission::Type};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest,
    AuthUserAddRequest, AuthUserDeleteRequest, AuthUserGetRequest, AuthUserGrantRoleRequest,
    AuthUserListRequest, AuthUserRevokeRoleRequest, AuthenticateRequest,
};

use super::Calls;
use crate::Api;

const PASSWORD: &str = "secret";

fn user(name: &str) -> AuthUserAddRequest {
    AuthUserAddRequest {
        name: name.to_owned(),
        password: PASSWORD.to_owned(),
        ..AuthUserAddRequest::default()
    }
}

fn role(name: &str) -> AuthRoleAddRequest {
    AuthRoleAddRequest { name: name.to_owned() }
}

fn granted(user: &str, role: &str) -> AuthUserGrantRoleRequest {
    AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() }
}

fn login(name: &str, password: &str) -> AuthenticateRequest {
    AuthenticateRequest { name: name.to_owned(), password: password.to_owned() }
}

pub async fn while_off(calls: &mut Calls) {
    let mut auth = calls.api.auth.clone();
    let off = auth.authenticate(login("root", PASSWORD)).await;
    calls.fails("a login while auth is disabled", EtcdError::AuthNotEnabled, off);
    let rootless = auth.auth_enable(AuthEnableRequest {}).await;
    calls.fails("authentication without root", EtcdError::RootUserNotExist, rootless);
    auth.user_add(user("root")).await.unwrap();
    let rootless = auth.auth_enable(AuthEnableRequest {}).await;
    calls.fails("authentication without root's role", EtcdError::RootRoleNotExist, rootless);

    calls.fails("a user again", EtcdError::UserAlreadyExist, auth.user_add(user("root")).await);
    calls.fails("a user without a name", EtcdError::UserEmpty, auth.user_add(user("")).await);
    let get = auth.user_get(AuthUserGetRequest { name: "nobody".to_owned() }).await;
    calls.fails("get an unknown user", EtcdError::UserNotFound, get);
    let delete = auth.user_delete(AuthUserDeleteRequest { name: "nobody".to_owned() }).await;
    calls.fails("delete an unknown user", EtcdError::UserNotFound, delete);
    auth.role_add(role("role")).await.unwrap();
    calls.fails("a role again", EtcdError::RoleAlreadyExist, auth.role_add(role("role")).await);
    calls.fails("a role without a name", EtcdError::RoleEmpty, auth.role_add(role("")).await);
    let get = auth.role_get(AuthRoleGetRequest { role: "none".to_owned() }).await;
    calls.fails("get an unknown role", EtcdError::RoleNotFound, get);
    let delete = auth.role_delete(AuthRoleDeleteRequest { role: "none".to_owned() }).await;
    calls.fails("delete an unknown role", EtcdError::RoleNotFound, delete);
    let grant = auth.user_grant_role(granted("root", "none")).await;
    calls.fails("grant an unknown role", EtcdError::RoleNotFound, grant);
    let revoke = AuthUserRevokeRoleRequest { name: "root".to_owned(), role: "role".to_owned() };
    calls.fails(
        "a role taken back",
        EtcdError::RoleNotGranted,
        auth.user_revoke_role(revoke).await,
    );
    let nothing = AuthRoleGrantPermissionRequest { name: "role".to_owned(), perm: None };
    let nothing = auth.role_grant_permission(nothing).await;
    calls.fails("no permission granted", EtcdError::PermissionNotGiven, nothing);
    let revoke = AuthRoleRevokePermissionRequest {
        role: "role".to_owned(),
        key: "k".into(),
        range_end: "".into(),
    };
    let revoke = auth.role_revoke_permission(revoke).await;
    calls.fails("a permission taken back", EtcdError::PermissionNotGranted, revoke);
}

pub async fn while_on(calls: &mut Calls, endpoint: &str) {
    let mut auth = calls.api.auth.clone();
    auth.role_add(role("root")).await.unwrap();
    auth.user_grant_role(granted("root", "root")).await.unwrap();
    auth.user_add(user("reader")).await.unwrap();
    let reads = Permission { perm_type: Type::Read.into(), key: "k".into(), range_end: "".into() };
    let reads = AuthRoleGrantPermissionRequest { name: "role".to_owned(), perm: Some(reads) };
    auth.role_grant_permission(reads).await.unwrap();
    auth.user_grant_role(granted("reader", "role")).await.unwrap();
    let options = Some(UserAddOptions { no_password: true });
    let keyless = AuthUserAddRequest { name: "keyless".to_owned(), options, ..Default::default() };
    auth.user_add(keyless).await.unwrap();
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();

    let wrong = auth.authenticate(login("root", "wrong")).await;
    calls.fails("a wrong password", EtcdError::AuthFailed, wrong);
    let wrong = auth.authenticate(login("nobody", PASSWORD)).await;
    calls.fails("a login of an unknown user", EtcdError::AuthFailed, wrong);
    let keyless = auth.authenticate(login("keyless", PASSWORD)).await;
    calls.fails("a login of a user without a password", EtcdError::NoPasswordUser, keyless);
    let anonymous = auth.user_list(AuthUserListRequest {}).await;
    calls.fails("a list without a login", EtcdError::UserEmpty, anonymous);

    let forged = Api::connect(endpoint, Some("forged.1".to_owned())).await;
    let list = forged.auth.clone().user_list(AuthUserListRequest {}).await;
    calls.fails("a forged token", EtcdError::InvalidAuthToken, list);
    let reader = with_login(&auth, endpoint, "reader").await;
    let put = reader.put(b"k", b"v").await.map(tonic::Response::new);
    calls.fails("a put by a read-only user", EtcdError::PermissionDenied, put);
    let list = reader.auth.clone().user_list(AuthUserListRequest {}).await;
    calls.fails("a user list by a read-only user", EtcdError::PermissionDenied, list);

    let root = with_login(&auth, endpoint, "root").await;
    let mut auth = root.auth.clone();
    let delete = auth.user_delete(AuthUserDeleteRequest { name: "root".to_owned() }).await;
    calls.fails("root deleted", EtcdError::InvalidAuthMgmt, delete);
    let revoke = AuthUserRevokeRoleRequest { name: "root".to_owned(), role: "root".to_owned() };
    let revoke = auth.user_revoke_role(revoke).await;
    calls.fails("root's role taken back", EtcdError::InvalidAuthMgmt, revoke);
    auth.auth_disable(AuthDisableRequest {}).await.unwrap();
}

async fn with_login(
    auth: &client::grpc::etcdserverpb::auth_client::AuthClient<client::Channel>,
    endpoint: &str,
    name: &str,
) -> Api {
    let response = auth.clone().authenticate(login(name, PASSWORD)).await.unwrap();
    Api::connect(endpoint, Some(response.into_inner().token)).await
}
