//! An immutable snapshot of users and roles, for readers.
//!
//! Invariants: a view never changes once taken; an account's permissions are those of its roles;
//! the role `root` allows everything, regardless of the permissions stored for it.

use std::collections::BTreeSet;
use std::sync::Arc;

use backend::persistent_map::Map;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use bytes::Bytes;
use proto::authpb::permission::Type;
use proto::authpb::{Permission, Role, User};
use proto::etcdserverpb::AuthStatusResponse;
use sha2::{Digest as _, Sha256};

use crate::password::{self, Cost};
use crate::{Error, Identity, Permissions, digest};

/// The name of the user and of the role that have all permissions.
pub const ROOT: &str = "root";

/// Enough to tell two passwords of one user apart.
const STAMP_BYTES: usize = 9;

/// A snapshot of users and roles. Cloning is O(1).
#[derive(Clone, Default)]
pub struct View {
    pub(crate) state: Arc<State>,
}

/// The auth state, written by [`crate::Store`] and read through [`View`]. Clones share their
/// entries, so a change costs O(log n) for each user and role that it affects.
#[derive(Clone, Default)]
pub(crate) struct State {
    pub(crate) enabled: bool,
    pub(crate) revision: u64,
    pub(crate) users: Map<Bytes, Arc<Account>>,
    pub(crate) roles: Map<Bytes, Arc<Role>>,
    /// The merged permissions of each role.
    pub(crate) role_permissions: Map<Bytes, Arc<Permissions>>,
    /// A role's name and a user's name, for each role of each user.
    pub(crate) grants: Map<(Bytes, Bytes), ()>,
    /// The wrapping sum of the digests of all users and roles.
    pub(crate) digest: u64,
}

/// A user with the permissions derived from its roles.
pub(crate) struct Account {
    /// The user as stored.
    pub(crate) user: User,
    pub(crate) is_root: bool,
    pub(crate) permissions: Permissions,
    /// The password has not changed since this auth revision. Go's rows have no such field, so a
    /// loaded account has the revision of the load. It differs between members: apply must not use it.
    pub(crate) password_revision: u64,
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
        let roles = user.roles.iter().filter_map(|role| self.role_permissions.get(role.as_bytes()));
        let permissions = Permissions::union(roles.map(Arc::as_ref));
        let is_root = has_role(&user, ROOT);
        let name = user.name.clone();
        let password_revision = match self.users.get(&name) {
            Some(old) if old.user.password == user.password => old.password_revision,
            _ => self.revision,
        };
        self.set_account(name, Some(Account { user, is_root, permissions, password_revision }));
    }

    /// Sets a user's account, or removes it if `account` is `None`.
    pub(crate) fn set_account(&mut self, name: Bytes, account: Option<Account>) {
        let old_user = self.users.get(&name).map(|old| &old.user);
        let new_user = account.as_ref().map(|new| &new.user);
        let old_digest = old_user.map_or(0, digest::of_user);
        let new_digest = new_user.map_or(0, digest::of_user);
        self.digest = self.digest.wrapping_sub(old_digest).wrapping_add(new_digest);

        let old_roles = role_names(old_user);
        let new_roles = role_names(new_user);
        let grant = |role: &str| (Bytes::copy_from_slice(role.as_bytes()), name.clone());
        for role in old_roles.difference(&new_roles) {
            self.grants.remove(&grant(role));
        }
        for role in new_roles.difference(&old_roles) {
            self.grants.insert(grant(role), ());
        }

        match account {
            Some(account) => self.users.insert(name, Arc::new(account)),
            None => self.users.remove(&name),
        }
    }

    /// Sets a role, or removes it if `role` is `None`, and recomputes the permissions of its users.
    pub(crate) fn set_role(&mut self, name: impl Into<Bytes>, role: Option<Role>) {
        let name: Bytes = name.into();
        let old = self.roles.get(&name).map_or(0, |old| digest::of_role(old));
        let new = role.as_ref().map_or(0, digest::of_role);
        self.digest = self.digest.wrapping_sub(old).wrapping_add(new);

        if let Some(role) = role {
            let permissions = Permissions::merge(&role.key_permission);
            self.role_permissions.insert(name.clone(), Arc::new(permissions));
            self.roles.insert(name.clone(), Arc::new(role));
        } else {
            self.role_permissions.remove(&name);
            self.roles.remove(&name);
        }

        for user in self.holders(&name) {
            self.set_user(user);
        }
    }

    /// The users that have a role, sorted by name.
    pub(crate) fn holders(&self, role: &[u8]) -> Vec<User> {
        let grants = self.grants.iter_from(|(granted, _)| granted[..] >= *role);
        grants
            .take_while(|((granted, _), ())| granted == role)
            .map(|((_, name), ())| self.users.get(name).expect("a holder exists").user.clone())
            .collect()
    }
}

fn role_names(user: Option<&User>) -> BTreeSet<&String> {
    user.into_iter().flat_map(|user| &user.roles).collect()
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
        let enabled = self.is_enabled();
        let auth_revision = self.revision();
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
        self.state.users.iter().map(|(name, _)| text(name)).collect()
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
        self.state.roles.iter().map(|(name, _)| text(name)).collect()
    }

    /// Whether a user has a role; false if there is no such user.
    #[must_use]
    pub fn has_role(&self, user: &str, role: &str) -> bool {
        self.state.user(user).is_some_and(|account| has_role(&account.user, role))
    }

    /// A user's salted password hash, which is empty without a password; `None` for an unknown
    /// user.
    #[must_use]
    pub fn password_hash(&self, user: &str) -> Option<&[u8]> {
        self.state.user(user).map(|account| &account.user.password[..])
    }

    /// Whether the user still has the password that it had at the identity's revision. For a
    /// revision from before this state was loaded, only the [stamp](Self::password_stamp) can tell.
    /// The result is meaningless for a revision of another cluster, or from before a restore.
    #[must_use]
    pub fn has_same_password(&self, identity: &Identity) -> bool {
        identity.revision >= self.revision()
            || self
                .state
                .user(&identity.user)
                .is_some_and(|it| it.password_revision <= identity.revision)
    }

    /// A short text that changes with the user's password; `None` without one. It reveals nothing,
    /// because the salt of the hash is secret.
    ///
    /// Different stamps prove no change: etcd 3.4 salted each member's hash differently.
    #[must_use]
    pub fn password_stamp(&self, user: &str) -> Option<String> {
        let hash = self.password_hash(user).filter(|hash| !hash.is_empty())?;
        Some(BASE64.encode(&Sha256::digest(hash)[..STAMP_BYTES]))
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
        Ok(self.stored_password_check(user, cost))
    }

    /// As [`password_check`](Self::password_check), but also while authentication is off.
    #[must_use]
    pub fn stored_password_check(&self, user: &str, cost: Cost) -> password::Check {
        let (stored, refusal) = match self.state.user(user) {
            None => (Bytes::new(), Some(Error::AuthFailed)),
            Some(account) if is_without_password(&account.user) => {
                (Bytes::new(), Some(Error::NoPasswordUser))
            }
            Some(account) => (account.user.password.clone(), None),
        };
        password::Check::new(stored, refusal, self.revision(), cost)
    }
}

/// Names come from UTF-8 request fields, so only corruption can make the conversion lossy.
fn text(name: &Bytes) -> String {
    String::from_utf8_lossy(name).into_owned()
}
