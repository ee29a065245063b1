//! The replicated auth state: loaded at startup and changed by applied entries.
//!
//! User changes are in `users` and role changes in `roles`. Both write through the few functions
//! here, which keeps the rows, the in-memory state and the revision consistent.
//!
//! The store has no tokens: the consequence of a change for them is returned as an [`Effect`].
//!
//! Invariants: rows and memory are equal after every call; the revision grows by one with every
//! change and at no other time (`auth_enable` is not a change); a rejected request changes nothing.

use std::sync::Arc;

use backend::schema::{self, Malformed};
use backend::{Backend, Bucket};
use proto::authpb::{Role, User};
use proto::etcdserverpb::InternalAuthenticateRequest;
use types::Index;

use crate::view::{State, has_role, is_without_password};
use crate::{Error, ROOT, View};

/// The maximum length of a user or role name, which is the key of its row.
pub const NAME_BYTES_MAX: usize = backend::KEY_BYTES_MAX;

/// Users and roles. Owned by the applier.
pub struct Store {
    view: View,
}

/// The effect of a change on the members' tokens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Tokens are unaffected.
    None,
    /// Authentication was enabled: tokens are issued from now on.
    Enabled,
    /// Authentication was disabled: all tokens become invalid.
    Disabled,
    /// One user's tokens become invalid.
    Invalidated {
        /// The user's name.
        user: String,
    },
}

/// An applied login.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The user's name.
    pub user: String,
    /// The auth revision at login.
    pub revision: u64,
    /// The simple token, the same on all members.
    pub simple_token: String,
}

/// Omits the token.
impl std::fmt::Debug for Login {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Login")
            .field("user", &self.user)
            .field("revision", &self.revision)
            .finish_non_exhaustive()
    }
}

impl Store {
    /// Loads users and roles. The first start sets the revision to 1.
    ///
    /// # Errors
    /// If the backend cannot be read or a row is malformed.
    pub fn open(backend: &mut Backend) -> backend::Result<Self> {
        let state = load(backend)?;
        let mut store = Self { view: View { state: Arc::new(state) } };
        if store.view.revision() == 0 {
            store.increment_revision(backend);
        }
        Ok(store)
    }

    /// The current state, for readers. A clone is an immutable snapshot.
    #[must_use]
    pub const fn view(&self) -> &View {
        &self.view
    }

    /// Enables authentication. Does nothing if it is already enabled.
    ///
    /// # Errors
    /// [`Error::RootUserNotExist`], [`Error::RootRoleNotExist`].
    pub fn enable(&mut self, backend: &mut Backend) -> Result<Effect, Error> {
        if self.view.is_enabled() {
            return Ok(Effect::None);
        }
        let root = self.state().user(ROOT).ok_or(Error::RootUserNotExist)?;
        if !root.is_root {
            return Err(Error::RootRoleNotExist);
        }
        self.set_enabled(backend, true);
        Ok(Effect::Enabled)
    }

    /// Disables authentication. Does nothing if it is already disabled.
    pub fn disable(&mut self, backend: &mut Backend) -> Effect {
        if !self.view.is_enabled() {
            return Effect::None;
        }
        self.set_enabled(backend, false);
        self.increment_revision(backend);
        Effect::Disabled
    }

    /// Applies a login whose password was checked before it was proposed. `consistent_index` is the
    /// index of the previous entry. It becomes part of the token, which is thus the same on all
    /// members (`docs/dev/formats/apply.md`).
    ///
    /// # Errors
    /// [`Error::AuthNotEnabled`], [`Error::AuthFailed`].
    pub fn authenticate(
        &self,
        request: &InternalAuthenticateRequest,
        consistent_index: Index,
    ) -> Result<Login, Error> {
        if !self.view.is_enabled() {
            return Err(Error::AuthNotEnabled);
        }
        let account = self.state().user(&request.name).ok_or(Error::AuthFailed)?;
        if is_without_password(&account.user) {
            return Err(Error::AuthFailed);
        }
        Ok(Login {
            user: request.name.clone(),
            revision: self.view.revision(),
            simple_token: format!("{}.{consistent_index}", request.simple_token),
        })
    }

    /// Checks the invariants of this module and of `view`.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check_invariants(&self, backend: &Backend) {
        let stored = load(backend).expect("the rows can be read");
        let state = self.state();
        assert!(stored.enabled == state.enabled && stored.revision == state.revision);
        assert!(stored.roles.iter().eq(state.roles.iter()));
        assert!(stored.role_permissions.iter().eq(state.role_permissions.iter()));
        assert!(stored.grants.iter().eq(state.grants.iter()));
        assert!(self.view.digest() == self.view.recompute_digest());
        assert!(stored.users.len() == state.users.len());
        for ((_, stored), (name, account)) in stored.users.iter().zip(state.users.iter()) {
            assert!(stored.user == account.user && stored.user.name == name);
            assert!(stored.permissions == account.permissions);
            assert!(account.is_root == has_role(&account.user, ROOT));
        }
    }

    pub(crate) fn state(&self) -> &State {
        &self.view.state
    }

    fn state_mut(&mut self) -> &mut State {
        Arc::make_mut(&mut self.view.state)
    }

    fn set_enabled(&mut self, backend: &mut Backend, enabled: bool) {
        let value = schema::auth::encode_enabled(enabled);
        backend.put(Bucket::Auth, schema::auth::ENABLED, value.to_vec());
        self.state_mut().enabled = enabled;
    }

    pub(crate) fn increment_revision(&mut self, backend: &mut Backend) {
        let revision = self.view.revision() + 1;
        let value = schema::auth::encode_revision(revision);
        backend.put(Bucket::Auth, schema::auth::REVISION, value.to_vec());
        self.state_mut().revision = revision;
    }

    pub(crate) fn put_user(&mut self, backend: &mut Backend, user: User) {
        backend.put(Bucket::AuthUsers, user.name.clone(), schema::user::encode(&user));
        self.state_mut().set_user(user);
    }

    pub(crate) fn delete_user(&mut self, backend: &mut Backend, name: &str) {
        backend.delete(Bucket::AuthUsers, name.as_bytes().to_vec());
        self.state_mut().set_account(name.to_owned().into(), None);
    }

    pub(crate) fn put_role(&mut self, backend: &mut Backend, role: Role) {
        backend.put(Bucket::AuthRoles, role.name.clone(), schema::role::encode(&role));
        self.state_mut().set_role(role.name.clone(), Some(role));
    }

    pub(crate) fn delete_role(&mut self, backend: &mut Backend, name: &str) {
        backend.delete(Bucket::AuthRoles, name.as_bytes().to_vec());
        self.state_mut().set_role(name.to_owned(), None);
    }
}

fn load(backend: &Backend) -> backend::Result<State> {
    let corrupted = |row: Malformed| backend.last_committed().corrupted(row);
    let row = |key| backend.get(Bucket::Auth, key);
    let enabled = row(schema::auth::ENABLED)?;
    let enabled = schema::auth::decode_enabled(enabled.as_deref()).map_err(corrupted)?;
    let revision = row(schema::auth::REVISION)?;
    let revision = schema::auth::decode_revision(revision.as_deref()).map_err(corrupted)?;
    let mut state = State { enabled, revision, ..State::default() };
    env::planted!("auth-off-after-restore", { state.enabled = false });

    // Roles come first, so that the permissions of each user are merged only once.
    for (key, value) in backend.rows(Bucket::AuthRoles)? {
        let role = schema::role::decode(&key, &value).map_err(corrupted)?;
        state.set_role(role.name.clone(), Some(role));
    }
    for (key, value) in backend.rows(Bucket::AuthUsers)? {
        state.set_user(schema::user::decode(&key, &value).map_err(corrupted)?);
    }
    Ok(state)
}

#[cfg(test)]
#[path = "store_test.rs"]
mod tests;
