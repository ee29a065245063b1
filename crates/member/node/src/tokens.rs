//! Issues tokens, and resolves them to users on a member whose apply may be lagging.
//!
//! There are two kinds. A *simple token* is a random text and the raft index of its login. Each
//! member adds it to a table when it applies the login, and removes it when it applies a change of
//! the user's password. A *JWT* is signed, and is in no table. It names its user and the *auth
//! revision* of its login, which is a counter of the changes to users and roles.
//!
//! Suppose that a client logs in at `a`, and sends its next request to `c`, which lags. If `c`
//! judged by its own state, it would refuse a good token. Or suppose that a user's JWT is stolen,
//! and the administrator changes the password through `b`. The signature stays valid, so a member
//! that checked only that would serve the thief until the token expires.
//!
//! # The rule
//!
//! First, a member catches up with a token that is ahead of it. For a simple token, `c` waits until
//! it has applied that index. For a JWT with a higher auth revision than its own, it makes a
//! linearizable read. If the token is still ahead after that, its revision is *unknown*: the
//! cluster has not reached it, so the token is from before a restore, or from another cluster.
//!
//! Second, a JWT is accepted only while its user has the password of the login. A JWT from oxetcd
//! carries a [`Stamp`] with the issuer's cluster ID, the time, and a *password stamp*, which is a
//! hash of the user's stored password hash. The member compares that with the user's present one:
//!
//! - The password stamps are equal: it accepts the token.
//! - The token has no stamp, as when Go etcd issued it: it compares revisions.
//! - The password stamps differ: it compares revisions in two cases, and otherwise refuses. One is
//!   that this cluster issued the token since this member started, and the revision is not unknown.
//!   The other is that this member has no key to sign with, so that all its tokens come from
//!   elsewhere.
//!
//! To *compare revisions* is to accept the token if its auth revision is at least this member's, or
//! at least the one at which the user's password last changed. A good token needs this if the
//! member lags, or if etcd 3.4 stored the password, with another salt on each member.
//!
//! # Why that suffices
//!
//! A login is committed before its token is issued, so a member that has caught up knows it. Each
//! new password gets a new salt, so an equal password stamp proves that the password is the same. A
//! comparison of revisions proves that too, provided that the auth revision has only grown since
//! the login. Only a restore, or a start on old or empty directories, rewinds it, and each restarts
//! the member. So the comparison is sound for a token that this cluster issued since the member
//! started.
//!
//! # When it does not
//!
//! - Revisions are also compared without that proof: for a token without a stamp, and on a member
//!   that cannot sign. Suppose that a token is stolen at auth revision 20, the cluster is restored
//!   to revision 10, and the password is changed at 11. In those two cases the token is still
//!   accepted, until it expires or its signing key is no longer trusted.
//! - "Since this member started" compares the issuer's wall clock with this member's. If the
//!   issuer's was ahead, a token from before a restore can pass for a later one. Then only its
//!   unknown revision stops it, and that ends when the cluster reaches the revision again.
//! - A password change takes effect on each member when that member applies it. Until then, a
//!   lagging member accepts the old token.
//! - Without a quorum, a member cannot catch up or find a revision to be unknown. It then checks a
//!   JWT against its local state, as Go does.

use std::sync::Arc;
use std::time::Duration;

use apply::View;
use auth::jwt::{Jwt, Stamp, VerifyError};
use auth::{Identity, Login, Lookup, Simple, TokenProvider};
use env::Monotonic;
use jobs::Job;
use proto::error::{Code, Error as EtcdError, Status};
use types::Index;

use crate::pipeline::{Lifecycle, Owners};
use crate::raft_client::{APPLY_TIMEOUT, RaftClient};
use crate::state::{Context, PublishedState, TokenTable};

/// How often expired tokens are removed, and JWT keys reloaded.
const TOKEN_INTERVAL: Duration = Duration::from_secs(1);

/// Issues and verifies auth tokens.
#[derive(Clone)]
pub struct TokenService {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    lifecycle: Arc<Lifecycle>,
    tokens: Arc<TokenTable>,
    raft: Arc<RaftClient>,
    /// Set if tokens are JWTs, which are signed and verified without locking `tokens`.
    jwt: Option<Arc<Jwt>>,
    /// When the member started. The auth revision has not been rewound since.
    started: Monotonic,
}

impl TokenService {
    pub(crate) fn new(owners: &Owners, raft: &Arc<RaftClient>) -> Self {
        Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            lifecycle: Arc::clone(&owners.lifecycle),
            tokens: Arc::clone(&owners.tokens),
            raft: Arc::clone(raft),
            jwt: owners.tokens.lock().jwt(),
            started: owners.context.now(),
        }
    }

    /// Removes expired simple tokens periodically, and follows the files of the JWT keys.
    pub(crate) async fn expire_tokens(self, job: Job) {
        loop {
            self.context.tick(TOKEN_INTERVAL).await;
            let now = self.context.now();
            self.tokens.lock().sweep(now);
            if self.jwt.as_ref().is_some_and(|jwt| jwt.follows_files()) {
                let service = self.clone();
                self.context.blocking(move || service.reload_keys()).await;
            }
            job.succeeded();
        }
    }

    /// Reloads the JWT keys and returns [their fingerprints](Jwt::trusted_keys). Blocks on the file
    /// system.
    pub fn reload_keys(&self) -> Vec<String> {
        let Some(jwt) = &self.jwt else { return Vec::new() };
        jwt.reload(self.context.disk());
        jwt.trusted_keys()
    }

    /// Resolves a token to its user. Waits for a login that is not applied locally yet.
    ///
    /// # Errors
    /// [`auth::Error::InvalidAuthToken`], or [`auth::Error::AuthOldRevision`] for a JWT from before
    /// its user's password change or deletion. Clients log in again on either.
    pub async fn identify(&self, token: &str) -> Result<Identity, auth::Error> {
        let token = without_scheme(token);
        if let Some(jwt) = &self.jwt {
            let identity = self.verify(jwt, token).inspect_err(|_| log_invalid_token())?;
            // The token may come from a member that has applied more. Without a quorum the request
            // is checked against the local state, as in Go.
            let is_ahead = || identity.revision > self.state.view().auth.revision();
            let is_unknown_revision =
                is_ahead() && self.raft.linearize().await.is_ok() && is_ahead();

            let view = self.state.view();
            self.check_password(&view.auth, token, &identity, is_unknown_revision)?;
            return Ok(identity);
        }

        // A simple token names the index of its login. The second lookup follows the wait for that
        // index.
        for _ in 0..2 {
            let (index, revision) = {
                let view = self.state.view();
                (view.index, view.auth.revision())
            };
            // The entries in the view may have invalidated the token, so wait for their effects.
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

        log_invalid_token();
        Err(auth::Error::InvalidAuthToken)
    }

    /// Resolves a token against `view`, for a client that was [identified](Self::identify) earlier.
    ///
    /// # Errors
    /// As for [`Self::identify`].
    pub fn identify_again(&self, view: &View, token: &str) -> Result<Identity, auth::Error> {
        let token = without_scheme(token);
        let Some(jwt) = &self.jwt else {
            return self.lookup(token, view.index, view.auth.revision()).identity();
        };

        let identity = self.verify(jwt, token)?;
        self.check_password(&view.auth, token, &identity, false)?;
        Ok(identity)
    }

    /// The user that a JWT names or the reason that it is invalid, for the log. `None` if tokens are
    /// not JWTs.
    #[must_use]
    pub fn inspect_jwt(&self, token: &str) -> Option<Result<Identity, VerifyError>> {
        Some(self.jwt.as_ref()?.verify(self.context.clock().wall(), without_scheme(token)))
    }

    /// See [`TokenProvider::describe`].
    #[must_use]
    pub fn describe(&self) -> String {
        self.tokens.lock().describe()
    }

    /// True if tokens are JWTs, which name their user themselves and are in no table.
    ///
    /// Whether a JWT is accepted still depends on the member's state, through the user's password.
    #[must_use]
    pub fn has_signed_tokens(&self) -> bool {
        self.jwt.is_some()
    }

    /// Returns the token for an applied login. A JWT is signed here, on a blocking thread, so only
    /// the member that the client called pays for it.
    ///
    /// # Errors
    /// The member has no private key, or `--auth-token` is empty.
    pub async fn issue_token(&self, login: Login) -> Result<String, Status> {
        let Some(jwt) = self.jwt.clone() else {
            let is_simple = matches!(*self.tokens.lock(), TokenProvider::Simple(_));
            return if is_simple {
                Ok(login.simple_token)
            } else {
                Err(EtcdError::AuthFailed.into())
            };
        };

        let now = self.context.clock().wall();
        let identity = Identity { user: login.user, revision: login.revision };
        let password = {
            // The password may have changed since the login was applied.
            let auth = &self.state.view().auth;
            auth.password_stamp(&identity.user).filter(|_| auth.has_same_password(&identity))
        };
        let password = password.unwrap_or_default();
        let stamp = Stamp { password, cluster: self.context.cluster_id(), issued: now };

        let signed = self.context.blocking(move || jwt.sign(now, &identity, Some(&stamp))).await;
        let signed = signed.ok_or(EtcdError::Stopped)?;
        signed.map_err(|error| Status::new(Code::Unknown, error.to_string()))
    }

    fn verify(&self, jwt: &Jwt, token: &str) -> Result<Identity, auth::Error> {
        jwt.verify(self.context.clock().wall(), token).map_err(|_| auth::Error::InvalidAuthToken)
    }

    /// Refuses a verified JWT whose user's password has changed, by the three cases in the module's
    /// comment. Apply cannot check this, because Go members do not.
    ///
    /// `is_unknown_revision` means that the token's auth revision was still ahead of this member's
    /// after a linearizable read.
    fn check_password(
        &self,
        view: &auth::View,
        token: &str,
        identity: &Identity,
        is_unknown_revision: bool,
    ) -> Result<(), auth::Error> {
        let may_compare_revisions = match Stamp::of(token) {
            None => true,
            Some(stamp)
                if view.password_stamp(&identity.user).as_ref() == Some(&stamp.password) =>
            {
                return Ok(());
            }
            // A member that cannot sign gets all its tokens from elsewhere, perhaps from a cluster
            // with other password hashes. It would refuse them all, so it is exempt. That leaves it
            // open to a token from before a restore.
            Some(_) if self.jwt.as_ref().is_some_and(|jwt| !jwt.can_sign()) => true,
            // A good token's stamp differs if this member is lagging, or if etcd 3.4 hashed the
            // password.
            Some(stamp) => !is_unknown_revision && self.is_from_this_run(&stamp),
        };

        if may_compare_revisions && view.has_same_password(identity) {
            Ok(())
        } else {
            Err(auth::Error::AuthOldRevision)
        }
    }

    /// Whether this cluster issued the token since the member started, and so after any restore.
    /// The token's age is the difference of two hosts' wall clocks, and is only as exact as they
    /// are.
    fn is_from_this_run(&self, stamp: &Stamp) -> bool {
        let age =
            Duration::from_nanos(self.context.clock().wall().0.saturating_sub(stamp.issued.0));
        let uptime = self.context.now().since(self.started);
        stamp.cluster == self.context.cluster_id() && age <= uptime
    }

    fn lookup(&self, token: &str, applied: Index, revision: u64) -> Lookup {
        let now = self.context.now();
        self.tokens.lock().lookup(now, token, applied, revision)
    }

    /// Waits for the entry at `index`, and returns whether it was applied in time. Only a committed
    /// index gets the request timeout. Any other gets a short wait: it may be forged, or come from
    /// the cluster that a backup was taken of.
    async fn reaches(&self, index: Index) -> bool {
        let waited = self.context.timeout(APPLY_TIMEOUT, self.state.wait_applied(index)).await;
        if let Ok(reached) = waited {
            return reached.is_ok();
        }

        let reaching = async {
            let committed = self.raft.read_index().await;
            committed.is_ok_and(|committed| committed >= index)
                && self.state.wait_applied(index).await.is_ok()
        };
        let timeout = self.context.settings().request_timeout;
        tokio::select! {
            biased;
            reached = self.context.timeout(timeout, reaching) => reached.unwrap_or(false),
            () = self.lifecycle.stopped() => false,
        }
    }

    /// The random part of a new simple token. A member that issues JWTs proposes one too, because
    /// members that still use simple tokens would otherwise record a guessable token.
    #[must_use]
    pub fn token_prefix(&self) -> String {
        Simple::prefix(&mut *self.context.rng())
    }
}

/// The warning has no fields, so that the limit on repeats applies whatever tokens a client sends.
fn log_invalid_token() {
    tracing::warn!("invalid auth token");
}

/// Strips the scheme that HTTP clients put before a token.
fn without_scheme(token: &str) -> &str {
    token.strip_prefix("Bearer ").unwrap_or(token)
}
