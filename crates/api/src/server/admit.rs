//! Who may call what: the rules of the table, and when a member serves at all.
//!
//! Invariant: with authentication on, everything but [`Rule::Open`] looks at the token; a recipe does
//! so with each call of the API that it makes. What a rule leaves open (which keys) is checked where
//! the keys are known.

use std::sync::Arc;

use ::auth::Identity;
use apply::View;
use proto::error::Error as Known;

use crate::server::Server;
use crate::{Caller, Error};

/// What a caller has to be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rule {
    /// Anybody: it is about logging in.
    Open,
    /// Anybody, but with no false token.
    Guest,
    /// Allowed to read or write the keys in question, which is checked with them.
    Keys,
    /// As the calls of which a recipe consists: each is admitted by itself, with the same token.
    Recipe,
    /// As `Keys` or `User`; a learner serves it too.
    LearnerToo,
    /// Anybody who has logged in.
    User,
    /// An administrator.
    Root,
    /// As `Root`; a learner serves it too.
    LearnerRoot,
    /// Whatever its messages need, which is checked with each.
    Stream,
}

/// A caller who met the rule.
#[derive(Clone, Debug)]
pub(crate) struct Admitted {
    /// As the transport found it.
    pub(crate) caller: Arc<Caller>,
    /// The default for a caller with neither token nor certificate.
    pub(crate) identity: Identity,
}

impl Server {
    /// Lets a caller in, or refuses it.
    pub(crate) async fn admit(&self, caller: &Caller, rule: Rule) -> Result<Admitted, Error> {
        self.check_member(caller, rule)?;
        let identity = self.identify(caller, rule).await?;
        let auth = &self.node.view().auth;
        if auth.is_enabled() {
            match rule {
                Rule::Root | Rule::LearnerRoot => {
                    auth.check_admin(&identity).map_err(Known::from)?;
                }
                Rule::User if identity.revision == 0 => return Err(Known::UserEmpty.into()),
                Rule::Open
                | Rule::Guest
                | Rule::Keys
                | Rule::Recipe
                | Rule::LearnerToo
                | Rule::User
                | Rule::Stream => {}
            }
        }
        Ok(Admitted { caller: Arc::new(caller.clone()), identity })
    }

    /// The user of the caller's token or, without one, of its certificate. An invalid token is an
    /// error even with a certificate. While authentication is off, both are ignored.
    async fn identify(&self, caller: &Caller, rule: Rule) -> Result<Identity, Error> {
        if matches!(rule, Rule::Open | Rule::Recipe) {
            return Ok(Identity::default());
        }
        Ok(self.identity(caller).await.map_err(Known::from)?)
    }

    /// Who the caller is now, whatever is to be done.
    pub(crate) async fn identity(&self, caller: &Caller) -> Result<Identity, ::auth::Error> {
        match (caller.token.as_deref(), &caller.common_name) {
            // Boxed: most calls have no token, and each would carry the place for the search.
            (Some(token), _) if self.node.view().auth.is_enabled() => {
                Box::pin(self.node.tokens().identify(token)).await
            }
            (None, Some(_)) => Ok(certificate_user(&self.node.view(), caller)),
            _ => Ok(Identity::default()),
        }
    }

    /// Who a caller that was admitted is in a view: users and roles may have changed since.
    pub(crate) fn identity_in(&self, view: &View, who: &Admitted) -> Result<Identity, Error> {
        match who.caller.token.as_deref() {
            Some(_) if !view.auth.is_enabled() => Ok(Identity::default()),
            Some(_) if self.has_verified_jwt(who) => Ok(who.identity.clone()),
            Some(token) => {
                Ok(self.node.tokens().identify_again(view, token).map_err(Known::from)?)
            }
            None => Ok(certificate_user(view, &who.caller)),
        }
    }

    /// Returns when a read is linearizable, with the caller as the state knows it that is read then.
    pub(crate) async fn linearize(&self, who: &Admitted) -> Result<Admitted, Error> {
        self.node.linearize().await?;
        let identity = match self.has_verified_jwt(who) {
            true => self.identity_in(&self.node.view(), who)?,
            false => self.identity(&who.caller).await.map_err(Known::from)?,
        };
        Ok(Admitted { caller: Arc::clone(&who.caller), identity })
    }

    /// True if the identity comes from a JWT, whose signature is then not checked a second time.
    fn has_verified_jwt(&self, who: &Admitted) -> bool {
        who.caller.token.is_some()
            && who.identity.revision != 0
            && self.node.tokens().has_signed_tokens()
    }

    /// Whether this member serves the call at all.
    pub(crate) fn check_member(&self, caller: &Caller, rule: Rule) -> Result<(), Error> {
        let on_learner = matches!(rule, Rule::LearnerToo | Rule::LearnerRoot);
        if !on_learner && self.node.is_learner() {
            return Err(Known::NotSupportedForLearner.into());
        }
        if caller.requires_leader && !self.node.has_leader() {
            return Err(Known::NoLeader.into());
        }
        Ok(())
    }

    /// Resolves when a stream of this caller has to end.
    pub(crate) async fn cut_off(&self, caller: &Caller) -> Error {
        let stopped = async {
            self.draining().await;
            Known::Stopped
        };
        if !caller.requires_leader {
            return stopped.await.into();
        }
        let leaderless = async {
            self.node.leaderless_for(3 * self.settings.election).await;
            Known::NoLeader
        };
        let why = tokio::select! {
            biased;
            why = stopped => why,
            why = leaderless => why,
        };
        why.into()
    }
}

/// The user that a client certificate names, at the view's auth revision. As in Go, the name may be
/// empty or unknown: such a caller counts as authenticated and has no permissions.
fn certificate_user(view: &View, caller: &Caller) -> Identity {
    match &caller.common_name {
        Some(name) if view.auth.is_enabled() => {
            Identity { user: name.as_ref().to_owned(), revision: view.auth.revision() }
        }
        _ => Identity::default(),
    }
}
