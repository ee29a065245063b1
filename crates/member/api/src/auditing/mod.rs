//! Begins and finishes each RPC's call in the audit log, and has refused tokens logged.

mod requests;

use audit::{Call, Guard, Outcome};
use proto::error::Error as EtcdError;
use service::{Caller, Error, Method, Retry, Rule};

use self::requests::Describe;
use crate::Server;

/// A caller for the duration of one call. Dropping it means that the client has left.
pub(crate) struct Audited<'a> {
    original: &'a Caller,
    method: Method,
    /// The caller with its call; `None` without an audit log.
    call: Option<Box<(Caller, Guard)>>,
}

impl Server {
    #[inline]
    pub(super) fn audit<'a>(
        &self,
        caller: &'a Caller,
        method: Method,
        request: &dyn Describe,
    ) -> Audited<'a> {
        let call = self.node.audit_log().map(|log| begin(log, caller, method, request));
        Audited { original: caller, method, call }
    }
}

fn begin(
    log: &std::sync::Arc<audit::Log>,
    caller: &Caller,
    method: Method,
    request: &dyn Describe,
) -> Box<(Caller, Guard)> {
    let guard = match (&caller.audit, &caller.source) {
        (Some(parent), _) => parent.child(method.name()),
        (None, Some(from)) => Call::begin(log, method.name(), from.address(), from.certificate()),
        (None, None) => Call::begin(log, method.name(), "", ""),
    };

    let is_logged =
        method.retry() == Retry::Once || matches!(method.rule(), Rule::Root | Rule::LearnerRoot);
    guard.call().describe(|fields| request.describe(fields.logged(is_logged)));
    Box::new((Caller { audit: Some(guard.call().clone()), ..caller.clone() }, guard))
}

impl Audited<'_> {
    #[inline]
    pub(super) fn caller(&self) -> &Caller {
        self.call.as_ref().map_or(self.original, |call| &call.0)
    }

    pub(super) fn finish(self, server: &Server, error: Option<&Error>) {
        if let Some(error) = error {
            server.log_token_refusal(self.original, self.method, error);
        }

        let Some((_, guard)) = self.call.map(|call| *call) else { return };
        let is_stranger = || {
            let auth = &server.node.view().auth;
            auth.is_enabled() && auth.password_hash(&guard.call().user()).is_none()
        };
        let outcome = match Outcome::of(error) {
            // The missing user is the caller, whose certificate can have any name.
            Outcome::Failed(text) if text == EtcdError::UserNotFound.text() && is_stranger() => {
                Outcome::Denied(text)
            }
            outcome => outcome,
        };
        guard.finish(outcome);
    }
}
