//! Issues tokens, and resolves them to users on a member whose apply may be lagging.

use apply::View;
use auth::jwt::Jwt;
use auth::{Identity, Login, Lookup, Simple, TokenProvider};
use proto::error::{Code, Error as EtcdError, Status};
use types::Index;

use crate::handle::{APPLY_TIMEOUT, Node};

impl Node {
    /// Who a token belongs to. One of a login that is not applied here yet is waited for.
    ///
    /// # Errors
    /// [`auth::Error::InvalidAuthToken`].
    pub async fn identify(&self, token: &str) -> Result<Identity, auth::Error> {
        let token = without_scheme(token);
        if let Some(jwt) = &self.0.jwt {
            let identity = self.verify(jwt, token)?;
            if identity.revision > self.view().auth.revision() {
                // The token was issued by a member that has applied more. Without a quorum the
                // request is checked against the local state, as in Go.
                let _ = self.linearize().await;
            }
            return Ok(identity);
        }
        for _ in 0..2 {
            let (index, revision) = {
                let view = self.view();
                (view.index, view.auth.revision())
            };
            // A token may have ended with what the view shows.
            if !self.reaches(index).await {
                break;
            }
            match self.lookup(token, index, revision) {
                Lookup::Known(identity) => return Ok(identity),
                Lookup::Unknown => break,
                Lookup::WaitFor(index) if self.reaches(index).await => {}
                Lookup::WaitFor(_) => break,
            }
        }
        Err(auth::Error::InvalidAuthToken)
    }

    /// Who a token belongs to by a view, for a caller who was [identified](Self::identify) before.
    ///
    /// # Errors
    /// [`auth::Error::InvalidAuthToken`].
    pub fn identify_again(&self, view: &View, token: &str) -> Result<Identity, auth::Error> {
        let token = without_scheme(token);
        match &self.0.jwt {
            Some(jwt) => self.verify(jwt, token),
            None => self.lookup(token, view.index, view.auth.revision()).identity(),
        }
    }

    /// True if tokens are JWTs, whose identity does not depend on the member's state.
    #[must_use]
    pub fn has_signed_tokens(&self) -> bool {
        self.0.jwt.is_some()
    }

    /// Returns the token for an applied login. A JWT is signed here, on a blocking thread, so only
    /// the member that the client called pays for it.
    ///
    /// # Errors
    /// The member has no private key, or `--auth-token` is empty.
    pub async fn issue_token(&self, login: Login) -> Result<String, Status> {
        let Some(jwt) = self.0.jwt.clone() else {
            let is_simple = matches!(*self.0.tokens(), TokenProvider::Simple(_));
            return if is_simple {
                Ok(login.simple_token)
            } else {
                Err(EtcdError::AuthFailed.into())
            };
        };
        let (now, identity) =
            (self.0.clock.wall(), Identity { user: login.user, revision: login.revision });
        let signed = self.blocking(move || jwt.sign(now, &identity)).await;
        let signed = signed.ok_or(EtcdError::Stopped)?;
        signed.map_err(|error| Status::new(Code::Unknown, error.to_string()))
    }

    fn verify(&self, jwt: &Jwt, token: &str) -> Result<Identity, auth::Error> {
        jwt.verify(self.0.clock.wall(), token).map_err(|error| {
            // Not a warning: any client could flood the log with it.
            tracing::debug!(%error, "failed to parse a JWT token");
            auth::Error::InvalidAuthToken
        })
    }

    fn lookup(&self, token: &str, applied: Index, revision: u64) -> Lookup {
        let now = self.now();
        self.0.tokens().lookup(now, token, applied, revision)
    }

    /// Whether an entry is applied in the time that a request has. One that is not even committed is
    /// waited for a little: it may be made up, or of the log that a backup was made of.
    async fn reaches(&self, index: Index) -> bool {
        let waited = self.timeout(APPLY_TIMEOUT, self.wait_applied(index)).await;
        if let Ok(reached) = waited {
            return reached.is_ok();
        }
        let reaching = async {
            let committed = self.read_index().await;
            committed.is_ok_and(|committed| committed >= index)
                && self.wait_applied(index).await.is_ok()
        };
        tokio::select! {
            biased;
            reached = self.timeout(self.patience(), reaching) => reached.unwrap_or(false),
            () = self.stopped() => false,
        }
    }

    /// The random part of a new simple token. A member that issues JWTs proposes one too, because
    /// members that still use simple tokens would otherwise record a guessable token.
    #[must_use]
    pub fn token_prefix(&self) -> String {
        Simple::prefix(&mut *(self.0.randomness)())
    }
}

/// Strips the scheme that HTTP clients put before a token.
fn without_scheme(token: &str) -> &str {
    token.strip_prefix("Bearer ").unwrap_or(token)
}
