//! An immutable snapshot of users and roles, for readers.
//!
//! Invariants: a view never changes once taken; an account's permissions are those of its roles;
//! the role `root` allows everything, regardless of the permissions stored for it.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use proto::authpb::permission::Type;
use proto::authpb::{Permission, Role, User};
use proto::etcdserverpb::AuthStatusResponse;

use crate::password::{self, Cost};
use crate::{Error, Permissions};

/// The name of the user and of the role that have all permissions.
pub const ROOT: &str = "root";

/// A snapshot of users and roles. Cloning is O(1).
#[derive(Clone, Default)]
pub struct View {
    pub(crate) state: Arc<State>,
}

/// The auth state, written by [`crate::Store`] and read through [`View`].
#[derive(Clone, Default)]
pub(crate) struct State {
    pub(crate) enabled: bool,
    pub(crate) revision: u64,
    pub(crate) users: BTreeMap<Bytes, Arc<Account>>,
    pub(crate) roles: BTreeMap<Bytes, Arc<Role>>,
    /// The cached [`View::digest`], which every change clears.
    pub(crate) digest: OnceLock<u64>,
}

/// A user with the permissions derived from its roles.
pub(crate) struct Account {
    /// The user as stored.
    pub(crate) user: User,
    pub(crate) is_root: bool,
    pub(crate) permissions: Permissions,
}

impl State {
    pub(crate) fn user(&self, name: &str) -> Option<&Account> {
        self.users.get(name.as_bytes()).map(|account| &**account)
    }

    pub(crate) fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name.as_bytes()).map(|role| &**role)
    }

    /// Inserts or replaces a user.
    pub(crate) fn set_user(&mut self, user: User) {
        let roles = user.roles.iter().filter_map(|role| self.role(role));
        let permissions = Permissions::merge(roles.flat_map(|role| &role.key_permission));
        let is_root = has_role(&user, ROOT);
        let name = user.name.clone();
        self.users.insert(name, Arc::new(Account { user, is_root, permissions }));
    }

    /// Sets a role, or removes it if `role` is `None`, and recomputes the permissions of its users.
    pub(crate) fn set_role(&mut self, name: &str, role: Option<Role>) {
        match role {
            Some(role) => _ = self.roles.insert(role.name.clone(), Arc::new(role)),
            None => _ = self.roles.remove(name.as_bytes()),
        }
        let accounts = self.users.values();
        let holders: Vec<User> = accounts
            .filter(|account| has_role(&account.user, name))
            .map(|account| account.user.clone())
            .collect();
        holders.into_iter().for_each(|user| self.set_user(user));
    }
}

pub(crate) fn has_role(user: &User, role: &str) -> bool {
    user.roles.iter().any(|held| held == role)
}

pub(crate) fn is_without_password(user: &User) -> bool {
    user.options.is_some_and(|options| options.no_password)
}

impl View {
    /// Whether authentication is enabled.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.state.enabled
    }

    /// The auth revision: 1 for a new store, incremented by every change.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.state.revision
    }

    /// Whether authentication is on, and the revision; the header is not filled.
    #[must_use]
    pub fn status(&self) -> AuthStatusResponse {
        let (enabled, auth_revision) = (self.is_enabled(), self.revision());
        AuthStatusResponse { header: None, enabled, auth_revision }
    }

    /// A user's roles, sorted.
    ///
    /// # Errors
    /// [`Error::UserNotFound`].
    pub fn user_get(&self, name: &str) -> Result<Vec<String>, Error> {
        let account = self.state.user(name).ok_or(Error::UserNotFound)?;
        Ok(account.user.roles.clone())
    }

    /// All users, sorted.
    #[must_use]
    pub fn user_list(&self) -> Vec<String> {
        self.state.users.keys().map(text).collect()
    }

    /// A role's permissions, sorted by key. For `root`, always the single permission for all keys.
    ///
    /// # Errors
    /// [`Error::RoleNotFound`].
    pub fn role_get(&self, name: &str) -> Result<Vec<Permission>, Error> {
        let role = self.state.role(name).ok_or(Error::RoleNotFound)?;
        if name == ROOT {
            let range_end = Bytes::from_static(b"\0");
            let perm_type = Type::Readwrite.into();
            return Ok(vec![Permission { perm_type, key: Bytes::new(), range_end }]);
        }
        Ok(role.key_permission.clone())
    }

    /// All roles, sorted.
    #[must_use]
    pub fn role_list(&self) -> Vec<String> {
        self.state.roles.keys().map(text).collect()
    }

    /// Whether a user has a role; false if there is no such user.
    #[must_use]
    pub fn has_role(&self, user: &str, role: &str) -> bool {
        self.state.user(user).is_some_and(|account| has_role(&account.user, role))
    }

    /// A user's salted password hash, which is empty without a password; `None` for an unknown user.
    #[must_use]
    pub fn password_hash(&self, user: &str) -> Option<&[u8]> {
        self.state.user(user).map(|account| &account.user.password[..])
    }

    /// Prepares the password check of a login. The check is slow, so the caller runs it on another
    /// thread. It takes as long for a user that does not exist, provided that passwords are hashed
    /// with `cost`.
    ///
    /// # Errors
    /// [`Error::AuthNotEnabled`].
    pub fn password_check(&self, user: &str, cost: Cost) -> Result<password::Check, Error> {
        if !self.is_enabled() {
            return Err(Error::AuthNotEnabled);
        }
        let (stored, refusal) = match self.state.user(user) {
            None => (Bytes::new(), Some(Error::AuthFailed)),
            Some(account) if is_without_password(&account.user) => {
                (Bytes::new(), Some(Error::NoPasswordUser))
            }
            Some(account) => (account.user.password.clone(), None),
        };
        Ok(password::Check::new(stored, refusal, self.revision(), cost))
    }
}

/// Names come from UTF-8 request fields, so only corruption can make the conversion lossy.
fn text(name: &Bytes) -> String {
    String::from_utf8_lossy(name).into_owned()
}
