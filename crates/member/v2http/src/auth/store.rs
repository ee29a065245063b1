//! Keeps users, roles and the switch of v2 auth in the v2 store, in Go's layout: JSON documents at
//! `/2/users/NAME`, `/2/roles/NAME` and `/2/enabled`.

use ::auth::password::{self, Cost};
use env::{RealRng, Rng};
use http::StatusCode;
use node::{Node, V2Error};
use proto::error::Status;
use serde::Serialize;
use serde::de::DeserializeOwned;
use service::{Caller, Remote};
use v2store::{Code, Method, Request};

use super::model::{GUEST, ROOT, Role, User, refusal};
use crate::body::parse_json;
use crate::reply::{Failure, to_json};

const DIRECTORY: &str = "/2";
const ENABLED: &str = "/2/enabled";

/// Users or roles.
#[derive(Clone, Copy)]
struct Kind {
    directory: &'static str,
    /// The name in error messages.
    title: &'static str,
}

const USERS: Kind = Kind { directory: "/2/users", title: "User" };
const ROLES: Kind = Kind { directory: "/2/roles", title: "Role" };

impl Kind {
    /// The path of a document. A name such as `../../1/key` would let a client supply its own.
    fn path(self, name: &str) -> Result<String, Failure> {
        if matches!(name, "" | "." | "..") || name.contains('/') {
            return Err(self.missing(name));
        }
        Ok(format!("{}/{name}", self.directory))
    }

    fn missing(self, name: &str) -> Failure {
        refusal(StatusCode::NOT_FOUND, format!("{} {name} does not exist.", self.title))
    }
}

/// The state of v2 auth. Reads are local; a change first catches up with the cluster.
#[derive(Clone)]
pub(crate) struct AuthStore {
    node: Node,
    cost: Cost,
}

impl AuthStore {
    pub(crate) fn new(node: Node, cost: Cost) -> Self {
        Self { node, cost }
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.value(ENABLED).is_some_and(|value| value == "true")
    }

    pub(super) fn user(&self, name: &str) -> Result<User, Failure> {
        self.read(USERS, name).map(User::with_implied_role)
    }

    pub(super) fn role(&self, name: &str) -> Result<Role, Failure> {
        if name == ROOT { Ok(Role::unrestricted(ROOT)) } else { self.read(ROLES, name) }
    }

    pub(super) fn user_names(&self) -> Vec<String> {
        self.names(USERS)
    }

    pub(super) fn role_names(&self) -> Vec<String> {
        let mut names = self.names(ROLES);
        names.push(ROOT.to_owned());
        names.sort();
        names
    }

    /// The user, if the password is correct. Takes as long for a user that does not exist.
    pub(super) async fn login(
        &self,
        remote: &Remote,
        name: &str,
        password: String,
    ) -> Result<Option<User>, Status> {
        let user = self.user(name).ok();
        let cost = self.cost;
        let hash = user.as_ref().map(|user| user.password.clone()).unwrap_or_default();
        let verify = move || password::verify(hash, &password, cost);
        let is_correct = self.node.passwords().run(&self.node.caller_at(remote), verify).await?;
        Ok(user.filter(|_| is_correct))
    }

    /// Waits until local reads include every acknowledged change.
    pub(super) async fn catch_up(&self) -> Result<(), Failure> {
        self.node.linearize().await.map_err(Failure::internal)
    }

    pub(super) async fn enable(&self) -> Result<(), Failure> {
        if self.is_enabled() {
            return Err(refusal(StatusCode::CONFLICT, "already enabled"));
        }
        if self.user(ROOT).is_err() {
            return Err(refusal(StatusCode::CONFLICT, "No root user available, please create one"));
        }

        if self.role(GUEST).is_err() {
            self.create_role(&Role::unrestricted(GUEST)).await?;
        }
        self.update(ENABLED.to_owned(), &true).await?;
        tracing::info!("enabled auth");
        Ok(())
    }

    pub(super) async fn disable(&self) -> Result<(), Failure> {
        if !self.is_enabled() {
            return Err(refusal(StatusCode::CONFLICT, "already disabled"));
        }
        self.update(ENABLED.to_owned(), &false).await?;
        tracing::info!("disabled auth");
        Ok(())
    }

    pub(super) async fn create_user(&self, user: User) -> Result<User, Failure> {
        let mut user = user.with_implied_role();
        if user.password.is_empty() {
            let text = format!("Cannot create user {} with an empty password", user.user);
            return Err(refusal(StatusCode::BAD_REQUEST, text));
        }

        user.password = self.hash(user.password).await?;
        self.create(USERS, &user.user, &user).await?;
        tracing::info!("user-name" = user.user, "created a user");
        Ok(user)
    }

    pub(super) async fn update_user(&self, change: User) -> Result<User, Failure> {
        // Hash first: the shorter the time from the read to the write, the fewer updates overlap.
        let hash = match change.password.as_str() {
            "" => None,
            password => Some(self.hash(password.to_owned()).await?),
        };

        let old = self.user(&change.user)?;
        let mut user = old.merge(&change)?;
        user.password = hash.unwrap_or(user.password);
        if user == old {
            let text = "User not updated. Use grant/revoke/password to update the user.";
            return Err(refusal(StatusCode::BAD_REQUEST, text));
        }

        self.update(USERS.path(&change.user)?, &user).await?;
        tracing::info!("user-name" = user.user, "updated a user");
        Ok(user)
    }

    pub(super) async fn delete_user(&self, name: &str) -> Result<(), Failure> {
        if name == ROOT && self.is_enabled() {
            let text = "Cannot delete root user while auth is enabled.";
            return Err(refusal(StatusCode::FORBIDDEN, text));
        }
        self.delete(USERS.path(name)?, format!("User {name} does not exist")).await?;
        tracing::info!("user-name" = name, "deleted a user");
        Ok(())
    }

    pub(super) async fn create_role(&self, role: &Role) -> Result<(), Failure> {
        check_not_root(&role.role)?;
        self.create(ROLES, &role.role, role).await?;
        tracing::info!("role-name" = role.role, "created a new role");
        Ok(())
    }

    pub(super) async fn update_role(&self, change: &Role) -> Result<Role, Failure> {
        check_not_root(&change.role)?;
        let old = self.role(&change.role)?;
        let role = old.merge(change)?;
        if role == old {
            let text = "Role not updated. Use grant/revoke to update the role.";
            return Err(refusal(StatusCode::BAD_REQUEST, text));
        }

        self.update(ROLES.path(&change.role)?, &role).await?;
        tracing::info!("role-name" = role.role, "updated a role");
        Ok(role)
    }

    pub(super) async fn delete_role(&self, name: &str) -> Result<(), Failure> {
        check_not_root(name)?;
        self.delete(ROLES.path(name)?, format!("Role {name} doesn't exist.")).await?;
        tracing::info!("role-name" = name, "deleted a role");
        Ok(())
    }

    fn value(&self, path: &str) -> Option<String> {
        let recursive = false;
        self.node.v2().get(path, recursive).ok()?.node.value.as_deref().map(str::to_owned)
    }

    fn read<T: DeserializeOwned>(&self, kind: Kind, name: &str) -> Result<T, Failure> {
        let path = kind.path(name)?;
        let text = self.value(&path).ok_or_else(|| kind.missing(name))?;
        parse_json(text.as_bytes())
            .ok_or_else(|| Failure::internal(format!("{path:?} is not JSON")))
    }

    fn names(&self, kind: Kind) -> Vec<String> {
        let recursive = false;
        let Ok(listing) = self.node.v2().get(kind.directory, recursive) else {
            return Vec::new();
        };
        let keys = listing.node.nodes.iter().filter_map(|node| node.key.rsplit('/').next());
        keys.map(str::to_owned).collect()
    }

    async fn create(&self, kind: Kind, name: &str, value: &impl Serialize) -> Result<(), Failure> {
        let request = put_new(kind.path(name)?, to_json(value));
        self.write(request).await.map_err(|failure| match failure {
            Failure::Store(error) if error.code == Code::NodeExist => {
                refusal(StatusCode::CONFLICT, format!("{} {name} already exists.", kind.title))
            }
            other => other,
        })
    }

    async fn update(&self, path: String, value: &impl Serialize) -> Result<(), Failure> {
        self.write(put_existing(path, to_json(value))).await
    }

    async fn delete(&self, path: String, if_missing: String) -> Result<(), Failure> {
        let request = Request { method: Method::Delete, path, ..Request::default() };
        self.write(request).await.map_err(|failure| match failure {
            Failure::Store(error) if error.code == Code::KeyNotFound => {
                refusal(StatusCode::NOT_FOUND, if_missing)
            }
            other => other,
        })
    }

    /// Applies a request. The first one creates the directories and the switch.
    async fn write(&self, request: Request) -> Result<(), Failure> {
        if self.value(ENABLED).is_none() {
            let directories = [DIRECTORY, USERS.directory, ROLES.directory]
                .map(|path| Request { dir: true, ..put_new(path.to_owned(), String::new()) });
            let switch = put_new(ENABLED.to_owned(), "false".to_owned());
            for request in directories.into_iter().chain([switch]) {
                match self.node.v2().request(request).await {
                    Err(V2Error::Store(error)) if error.code == Code::NodeExist => {}
                    Err(error) => return Err(error.into()),
                    Ok(_) => {}
                }
            }
        }

        self.node.v2().request(request).await?;
        Ok(())
    }

    async fn hash(&self, password: String) -> Result<String, Failure> {
        let mut salt = [0; 16];
        let cost = self.cost;
        RealRng.fill(&mut salt);
        let hash = move || password::hash(&password, cost, salt);
        let hashed = self.node.passwords().run(&Caller::default(), hash).await;
        let hashed = hashed.map_err(Failure::internal)?;
        hashed.map_err(|error| refusal(StatusCode::BAD_REQUEST, error.to_string()))
    }
}

/// A put that fails if the node exists.
fn put_new(path: String, value: String) -> Request {
    Request { method: Method::Put, path, value, prev_exist: Some(false), ..Request::default() }
}

/// A put that fails unless the node exists.
fn put_existing(path: String, value: String) -> Request {
    Request { method: Method::Put, path, value, prev_exist: Some(true), ..Request::default() }
}

fn check_not_root(role: &str) -> Result<(), Failure> {
    if role == ROOT {
        return Err(refusal(StatusCode::FORBIDDEN, "Cannot modify role root: is root role."));
    }
    Ok(())
}
