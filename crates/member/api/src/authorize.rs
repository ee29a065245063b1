//! Authorization: the rules of the RPC table, and the conditions under which a member serves at
//! all.
//!
//! Invariant: with authentication enabled, every rule except [`Rule::Open`] checks the token; a
//! recipe does so in each API call that it makes. Permissions on keys are checked where the keys
//! are known.

use ::auth::Identity;
use apply::View;
use proto::error::{Code, Error as EtcdError};
use proto::etcdserverpb::AlarmType;
use proto::version::V3_6;

use crate::{Server, stream_login};
use service::{Caller, ClientApi, Error, Rule};

/// A caller that has met the RPC's rule.
#[derive(Clone, Debug)]
pub(crate) struct Principal<'a> {
    /// The credentials that the transport extracted.
    pub(crate) caller: &'a Caller,
    /// The default for a caller with neither token nor certificate.
    pub(crate) identity: Identity,
    /// Whether auth was enabled or an alarm was active when the caller was authorized.
    pub(crate) has_auth_or_alarm: bool,
}

impl Principal<'_> {
    /// Lets the transport find the entry of a write that turns out slow.
    pub(crate) fn note_applied(&self, index: types::Index) {
        if let Some(source) = &self.caller.source {
            source.applied(index.get());
        }
    }
}

impl Server {
    /// Checks the caller against a rule.
    pub(crate) async fn authorize<'a>(
        &self,
        caller: &'a Caller,
        rule: Rule,
    ) -> Result<Principal<'a>, Error> {
        self.check_auth_recovered()?;
        self.check_member(caller, rule)?;

        let identity = self.identify(caller, rule).await?;
        if self.check_user_exists(&identity, rule).is_err() {
            // The user may just have been added through another member.
            Box::pin(self.node.linearize()).await?;
            self.check_user_exists(&identity, rule)?;
        }

        let view = self.node.view();
        let auth = &view.auth;
        if auth.is_enabled() {
            match rule {
                Rule::Root | Rule::LearnerRoot => {
                    auth.check_admin(&identity).map_err(EtcdError::from)?;
                }
                Rule::User | Rule::ExistingUser if identity.revision == 0 => {
                    return Err(EtcdError::UserEmpty.into());
                }
                Rule::Open
                | Rule::Guest
                | Rule::Keys
                | Rule::Recipe
                | Rule::LearnerToo
                | Rule::User
                | Rule::ExistingUser
                | Rule::Stream => {}
            }
        }

        // With this flag, an ordinary write can skip its checks without taking another view.
        let has_auth_or_alarm = auth.is_enabled()
            || view.alarms.is_active(AlarmType::Nospace)
            || view.alarms.is_active(AlarmType::Corrupt);
        Ok(Principal { caller, identity, has_auth_or_alarm })
    }

    /// Refuses a caller whose user does not exist, where the rule requires one.
    ///
    /// A certificate outlives its user, and some calls need no permission. Monitors and proxies read
    /// the status and the members with certificates that never named a user.
    fn check_user_exists(&self, identity: &Identity, rule: Rule) -> Result<(), EtcdError> {
        if identity.revision == 0 || rule != Rule::ExistingUser {
            return Ok(());
        }

        let auth = &self.node.view().auth;
        if auth.is_enabled() && auth.password_hash(&identity.user).is_none() {
            return Err(EtcdError::PermissionDenied);
        }
        Ok(())
    }

    /// The user of the caller's token or, without one, of its certificate. An invalid token is an
    /// error even with a certificate. While authentication is off, both are ignored.
    async fn identify(&self, caller: &Caller, rule: Rule) -> Result<Identity, Error> {
        if matches!(rule, Rule::Open | Rule::Recipe) {
            return Ok(Identity::default());
        }
        Ok(self.identity(caller).await.map_err(EtcdError::from)?)
    }

    /// The caller's current identity, regardless of any rule.
    pub(crate) async fn identity(&self, caller: &Caller) -> Result<Identity, ::auth::Error> {
        let identity = match (caller.token.as_deref(), &caller.common_name) {
            // Boxed, because most calls have no token and would otherwise carry the lookup's state
            // in their future.
            (Some(token), _) if self.node.view().auth.is_enabled() => {
                Box::pin(self.token_user(caller, token)).await?
            }
            (None, Some(_)) => certificate_user(&self.node.view(), caller),
            _ => return Ok(Identity::default()),
        };

        if let Some(source) = &caller.source {
            source.identify(&identity.user);
        }
        if let Some(call) = &caller.audit {
            call.identify(&identity.user);
        }
        Ok(identity)
    }

    /// The user of the caller's stream or, until that is logged in, of its token.
    async fn token_user(&self, caller: &Caller, token: &str) -> Result<Identity, ::auth::Error> {
        let tokens = self.node.tokens();
        if caller.stream_login.is_none() {
            return tokens.identify(token).await;
        }

        if let Some(identity) = self.stream_identity(&self.node.view(), caller)? {
            if !tokens.has_signed_tokens() {
                // A simple token lives while it is used, and the client's other calls need it.
                let _ = tokens.identify_again(&self.node.view(), token);
            }
            return Ok(identity);
        }

        let identity = tokens.identify(token).await?;
        stream_login::record(&self.node.view(), caller, &identity);
        Ok(identity)
    }

    /// The principal's identity in `view`. Users and roles may have changed since it was
    /// authorized.
    pub(crate) fn identity_in(
        &self,
        view: &View,
        principal: &Principal<'_>,
    ) -> Result<Identity, Error> {
        let of_stream = self.stream_identity(view, principal.caller).map_err(EtcdError::from)?;
        if let Some(identity) = of_stream {
            return Ok(identity);
        }

        match principal.caller.token.as_deref() {
            Some(_) if !view.auth.is_enabled() => Ok(Identity::default()),
            Some(_) if self.has_verified_jwt(principal) => Ok(principal.identity.clone()),
            Some(token) => {
                Ok(self.node.tokens().identify_again(view, token).map_err(EtcdError::from)?)
            }
            None => Ok(certificate_user(view, principal.caller)),
        }
    }

    /// Waits until a read is linearizable. Returns the principal with its identity in the state
    /// that is then read.
    pub(crate) async fn linearize<'a>(
        &self,
        principal: &Principal<'a>,
    ) -> Result<Principal<'a>, Error> {
        // A member that goes out of service may never apply the read index.
        tokio::select! {
            biased;
            confirmed = self.node.linearize() => confirmed?,
            Some(outage) = self.node.outages().wait_for(|now| now.is_some()) => {
                return Err(outage.into());
            }
        }

        let identity = if self.has_verified_jwt(principal) {
            self.identity_in(&self.node.view(), principal)?
        } else {
            self.identity(principal.caller).await.map_err(EtcdError::from)?
        };
        Ok(Principal { identity, ..*principal })
    }

    /// True if the identity comes from a JWT, whose signature is then not checked a second time.
    fn has_verified_jwt(&self, principal: &Principal<'_>) -> bool {
        principal.caller.token.is_some()
            && principal.identity.revision != 0
            && self.node.tokens().has_signed_tokens()
    }

    /// Checks whether this member serves the call at all: learner status and the leader
    /// requirement.
    pub(crate) fn check_member(&self, caller: &Caller, rule: Rule) -> Result<(), Error> {
        // As in Go, a learner forwards the v2 API's membership changes.
        if !rule.allows_learner() && self.node.is_learner() && caller.client_api != ClientApi::V2 {
            return Err(self.learner_refusal(caller.client_api));
        }
        if caller.requires_leader && !self.node.expects_leader() {
            return Err(EtcdError::NoLeader.into());
        }
        Ok(())
    }

    /// etcd 3.6 changed this error's code, and Go's client tries another endpoint only on the code
    /// of its own release. Other clients get the code of the Go members that the cluster version
    /// allows.
    fn learner_refusal(&self, client: ClientApi) -> Error {
        let is_old = match client {
            ClientApi::V2 | ClientApi::UpTo3_5 => true,
            ClientApi::Since3_6 => false,
            ClientApi::Unknown => self.node.view().cluster.version().is_some_and(|it| it < V3_6),
        };
        let error = EtcdError::NotSupportedForLearner;
        Error::new(if is_old { Code::Unavailable } else { error.code() }, error.text())
    }

    /// Resolves with the error that aborts this caller's streams.
    pub(crate) async fn wait_for_abort(&self, caller: &Caller) -> Error {
        let leaderless = self.node.leaderless_for(3 * self.settings.election);
        tokio::select! {
            biased;
            error = self.leaves_service() => error,
            () = leaderless, if caller.requires_leader => EtcdError::NoLeader.into(),
        }
    }
}

/// The name that the caller's certificate gives it once authentication is on; empty if none.
pub(crate) fn certificate_name(caller: &Caller) -> &str {
    match (&caller.token, &caller.common_name) {
        (None, Some(name)) => name,
        _ => "",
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
