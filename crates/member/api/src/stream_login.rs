//! The logins of open streams. A stream cannot replace its token, which expires and, as a JWT, is
//! outdated by any change of users or roles. So the token is needed only once.
//!
//! Invariants: only a token that is valid at the current auth revision logs a stream in; the login
//! holds while the user exists with the same password; permissions are always the current ones.

use ::auth::{Error, Identity};
use apply::View;
use service::{Caller, StreamLogin};

use crate::Server;

/// Logs the caller's stream in, if it has one. `identity` must be that of the caller's token.
pub(crate) fn record(view: &View, caller: &Caller, identity: &Identity) {
    if let Some(login) = &caller.stream_login
        && identity.revision >= view.auth.revision()
        && let Some(hash) = view.auth.password_hash(&identity.user)
    {
        login.get_or_init(|| StreamLogin {
            user: identity.user.clone(),
            password_hash: hash.to_vec(),
        });
    }
}

impl Server {
    /// Logs a new stream in with its JWT, which may be outdated by the time of the first request.
    /// A token whose check may have to wait for apply is left to that request.
    pub(crate) fn log_stream_in(&self, caller: &Caller) {
        let (Some(token), Some(login)) = (&caller.token, &caller.stream_login) else { return };
        let view = self.node.view();
        let tokens = self.node.tokens();
        if login.get().is_none()
            && view.auth.is_enabled()
            && tokens.has_signed_tokens()
            && let Ok(identity) = tokens.identify_again(&view, token)
            && identity.revision == view.auth.revision()
        {
            record(&view, caller, &identity);
        }
    }

    /// The identity of the caller's stream in `view`; `None` unless it is logged in.
    ///
    /// # Errors
    /// If the user was deleted or has a new password. Clients log in again on either error.
    pub(crate) fn stream_identity(
        &self,
        view: &View,
        caller: &Caller,
    ) -> Result<Option<Identity>, Error> {
        let login = caller.stream_login.as_ref().and_then(|login| login.get());
        let Some(login) = login else { return Ok(None) };
        if !view.auth.is_enabled() {
            return Ok(None);
        }

        if view.auth.password_hash(&login.user) == Some(&login.password_hash[..]) {
            Ok(Some(Identity { user: login.user.clone(), revision: view.auth.revision() }))
        } else if self.node.tokens().has_signed_tokens() {
            Err(Error::AuthOldRevision)
        } else {
            Err(Error::InvalidAuthToken)
        }
    }
}
