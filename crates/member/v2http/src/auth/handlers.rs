//! The routes under `/v2/auth`. The caller has checked the method and the client's rights.

use http::{Method, StatusCode};
use serde::Serialize;
use serde_json::json;

use super::model::{Role, User};
use super::store::AuthStore;
use crate::body::{RequestBody, read_json};
use crate::reply::{self, Failure, Reply};

#[derive(Serialize)]
struct UserWithRoles {
    user: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    roles: Vec<Role>,
}

#[derive(Serialize)]
struct UserList {
    users: Option<Vec<UserWithRoles>>,
}

#[derive(Serialize)]
struct RoleList {
    roles: Vec<Role>,
}

pub(crate) async fn serve_enable(store: &AuthStore, method: &Method) -> Result<Reply, Failure> {
    if method == Method::GET {
        return Ok(reply::json(StatusCode::OK, &json!({ "enabled": store.is_enabled() })));
    }
    store.catch_up().await?;
    let changed = if method == Method::PUT { store.enable().await } else { store.disable().await };
    changed.map(done)
}

/// Roles that do not exist are left out.
pub(crate) fn serve_users(store: &AuthStore) -> Result<Reply, Failure> {
    let mut users = Vec::new();
    for name in store.user_names() {
        let user = store.user(&name)?;
        let roles = user.roles().iter().filter_map(|role| store.role(role).ok()).collect();
        users.push(UserWithRoles { user: user.user, roles });
    }
    Ok(reply::json(StatusCode::OK, &UserList { users: (!users.is_empty()).then_some(users) }))
}

pub(crate) async fn serve_user(
    store: &AuthStore,
    method: &Method,
    name: &str,
    body: impl RequestBody,
) -> Result<Reply, Failure> {
    match *method {
        Method::PUT => put_user(store, name, read_json(body).await?).await,
        Method::DELETE => {
            store.catch_up().await?;
            store.delete_user(name).await.map(done)
        }
        _ => {
            let user = store.user(name)?;
            let roles = user.roles().iter().map(|role| store.role(role));
            let roles = roles.collect::<Result<_, _>>()?;
            Ok(reply::json(StatusCode::OK, &UserWithRoles { user: user.user, roles }))
        }
    }
}

async fn put_user(store: &AuthStore, name: &str, request: User) -> Result<Reply, Failure> {
    if request.user != name {
        return Err(Failure::bad_request("User JSON name does not match the name in the URL"));
    }
    let has_roles = !request.roles().is_empty();
    let changes_roles = !request.grant.is_empty() || !request.revoke.is_empty();
    if has_roles && changes_roles {
        return Err(Failure::bad_request("User JSON contains both roles and grant/revoke"));
    }

    store.catch_up().await?;
    let (status, mut user) = if has_roles {
        // Go etcd does not report this case as 201.
        (StatusCode::OK, store.create_user(request).await?)
    } else if changes_roles || store.user(name).is_ok() {
        (StatusCode::OK, store.update_user(request).await?)
    } else {
        (StatusCode::CREATED, store.create_user(request).await?)
    };

    // The response must not contain the password's hash.
    user.password.clear();
    Ok(reply::json(status, &user))
}

pub(crate) fn serve_roles(store: &AuthStore) -> Result<Reply, Failure> {
    let roles = store.role_names().iter().map(|name| store.role(name)).collect::<Result<_, _>>()?;
    Ok(reply::json(StatusCode::OK, &RoleList { roles }))
}

pub(crate) async fn serve_role(
    store: &AuthStore,
    method: &Method,
    name: &str,
    body: impl RequestBody,
) -> Result<Reply, Failure> {
    match *method {
        Method::PUT => put_role(store, name, read_json(body).await?).await,
        Method::DELETE => store.delete_role(name).await.map(done),
        _ => Ok(reply::json(StatusCode::OK, &store.role(name)?)),
    }
}

async fn put_role(store: &AuthStore, name: &str, request: Role) -> Result<Reply, Failure> {
    if request.role != name {
        return Err(Failure::bad_request("Role JSON name does not match the name in the URL"));
    }

    if !request.is_change() {
        store.create_role(&request).await?;
        return Ok(reply::json(StatusCode::CREATED, &request));
    }

    if !request.permissions.is_empty() {
        return Err(Failure::bad_request("Role JSON contains both permissions and grant/revoke"));
    }
    store.catch_up().await?;
    Ok(reply::json(StatusCode::OK, &store.update_role(&request).await?))
}

fn done((): ()) -> Reply {
    reply::with_type(StatusCode::OK, reply::JSON, String::new())
}
