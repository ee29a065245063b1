//! Applies requests for users, roles and authentication. Permissions were checked earlier.

use proto::error::Error;
use proto::etcdserverpb::InternalRaftRequest;
use types::Index;

use crate::applied::{Effect, Response};
use crate::applier::Applier;
use crate::notice::Notice;

type Outcome = Result<Response, Error>;

impl Applier {
    /// Applies an auth request. Returns `None` for any other request.
    pub(crate) fn auth(
        &mut self,
        request: &InternalRaftRequest,
        index: Index,
        effects: &mut Vec<Effect>,
    ) -> Option<Outcome> {
        if let Some(outcome) = self.auth_read(request) {
            return Some(outcome);
        }

        if let Some(login) = &request.authenticate {
            // The previous entry's index becomes part of the token, and is the same on all members.
            let before = Index(index.0.saturating_sub(1));
            return match self.auth.authenticate(login, before) {
                Ok(login) => {
                    effects.push(Effect::LoggedIn(login.clone()));
                    Some(Ok(Response::Login(login)))
                }
                Err(refusal) => Some(Err(refusal.into())),
            };
        }

        let old = self.auth.view().clone();
        let changed = self.auth_change(request, index)?;
        if let Some(notice) = Notice::of_auth(request, &old, self.auth.view()) {
            effects.push(Effect::Log(Box::new(notice)));
        }

        match changed {
            Ok(effect) => {
                effects.push(Effect::Auth(effect));
                Some(Ok(Response::Empty))
            }
            Err(refusal) => Some(Err(refusal.into())),
        }
    }

    fn auth_read(&self, request: &InternalRaftRequest) -> Option<Outcome> {
        let view = self.auth.view();
        let outcome = if request.auth_status.is_some() {
            Ok(Response::AuthStatus(view.status()))
        } else if let Some(get) = &request.auth_user_get {
            view.user_get(&get.name).map(Response::Names)
        } else if let Some(get) = &request.auth_role_get {
            view.role_get(&get.role).map(Response::Permissions)
        } else if request.auth_user_list.is_some() {
            Ok(Response::Names(view.user_list()))
        } else if request.auth_role_list.is_some() {
            Ok(Response::Names(view.role_list()))
        } else {
            return None;
        };
        Some(outcome.map_err(Error::from))
    }

    fn auth_change(
        &mut self,
        request: &InternalRaftRequest,
        index: Index,
    ) -> Option<Result<auth::Effect, auth::Error>> {
        let auth = &mut self.auth;
        let backend = &mut self.backend;
        let changed = if request.auth_enable.is_some() {
            auth.enable(backend)
        } else if request.auth_disable.is_some() {
            Ok(auth.disable(backend))
        } else if let Some(add) = &request.auth_user_add {
            auth.user_add(backend, add, index)
        } else if let Some(delete) = &request.auth_user_delete {
            auth.user_delete(backend, delete)
        } else if let Some(change) = &request.auth_user_change_password {
            auth.user_change_password(backend, change, index)
        } else if let Some(grant) = &request.auth_user_grant_role {
            auth.user_grant_role(backend, grant)
        } else if let Some(revoke) = &request.auth_user_revoke_role {
            auth.user_revoke_role(backend, revoke)
        } else if let Some(add) = &request.auth_role_add {
            auth.role_add(backend, add)
        } else if let Some(delete) = &request.auth_role_delete {
            auth.role_delete(backend, delete)
        } else if let Some(grant) = &request.auth_role_grant_permission {
            auth.role_grant_permission(backend, grant)
        } else if let Some(revoke) = &request.auth_role_revoke_permission {
            auth.role_revoke_permission(backend, revoke)
        } else {
            return None;
        };
        Some(changed)
    }
}
