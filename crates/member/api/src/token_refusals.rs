//! Logs why a client's token was refused, and the way out. The client gets only Go's error, which
//! names neither.
//!
//! Invariants: no line has a token; each [`WINDOW`] has at most [`LINES_MAX`] lines, and one for
//! each host and error.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use ::auth::jwt::VerifyError;
use env::Monotonic;
use proto::error::Error as EtcdError;
use service::{Caller, Error, Method};
use types::locked;

use crate::Server;

const WINDOW: Duration = Duration::from_secs(60);
const LINES_MAX: usize = 20;

const UNKNOWN: &str = "the client must log in again. A token ends after --auth-token-ttl without \
                       use, at a restart of the member, or with a new password. A longer time also \
                       prolongs stolen tokens";
const EXPIRED: &str = "the client must log in again. A JWT ends after the ttl of --auth-token, by \
                       this member's clock. A longer time also prolongs stolen tokens";
const UNVERIFIED: &str = "the client must log in again. If new tokens fail too, give all members \
                          the same --auth-token and keys";
const OUTDATED: &str = "the client must log in again. Any change of a user or role outdates all \
                        earlier JWTs, and so does a restore";
const OVERTAKEN: &str = "the client must retry. A user or role changed during the call";

/// The refusals that were logged in the current window.
#[derive(Default)]
pub(crate) struct TokenRefusals(Mutex<Option<Window>>);

struct Window {
    began: Monotonic,
    /// The text of the error and the client's host.
    logged: BTreeSet<String>,
}

impl TokenRefusals {
    /// Counts a refusal, and returns whether it is logged.
    fn admit(&self, now: Monotonic, address: &str, error: EtcdError) -> bool {
        let mut window = locked(&self.0);
        window.take_if(|window| now.since(window.began) >= WINDOW);
        let window = window.get_or_insert_with(|| Window { began: now, logged: BTreeSet::new() });

        // A client may reconnect for each call, from another port.
        let host = go_format::split_host_port(address).map_or(address, |(host, _)| host);
        window.logged.len() < LINES_MAX && window.logged.insert(format!("{} {host}", error.text()))
    }
}

impl Server {
    /// Logs `error` if it refuses the caller's token.
    pub(crate) fn log_token_refusal(&self, caller: &Caller, method: Method, error: &Error) {
        let Some(token) = &caller.token else { return };
        let refusals = [EtcdError::InvalidAuthToken, EtcdError::AuthOldRevision];
        let Some(refusal) = refusals.into_iter().find(|it| it.text() == error.message) else {
            return;
        };
        let source = caller.source.as_deref();
        let (address, certificate) = source.map_or(("", ""), |it| (it.address(), it.certificate()));
        if !self.token_refusals.admit(self.node.now(), address, refusal) {
            return;
        }

        let jwt = self.node.tokens().inspect_jwt(token);
        let hint = match (refusal, &jwt) {
            (EtcdError::AuthOldRevision, None) => OVERTAKEN,
            (EtcdError::AuthOldRevision, Some(_)) => OUTDATED,
            (_, None) => UNKNOWN,
            (_, Some(Err(VerifyError::Expired | VerifyError::NotValidYet))) => EXPIRED,
            (_, Some(_)) => UNVERIFIED,
        };
        let user = match (caller.stream_login.as_ref().and_then(|login| login.get()), &jwt) {
            (Some(login), _) => Some(display::name(&login.user)),
            (None, Some(Ok(identity))) => Some(display::name(&identity.user)),
            (None, _) => None,
        };
        tracing::warn!(
            "remote-addr" = address,
            certificate = (!certificate.is_empty()).then(|| display::name(certificate)),
            user,
            method = method.name(),
            error = refusal.text(),
            cause = jwt.and_then(Result::err).map(|cause| cause.to_string()),
            hint,
            "refused a client's token; this is logged at most once a minute for each host"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_and_error_is_logged_once_in_a_window_of_bounded_size() {
        let refusals = TokenRefusals::default();
        let start = Monotonic::default();
        let admit = |now, address: &str| refusals.admit(now, address, EtcdError::InvalidAuthToken);
        assert!(admit(start, "a:1"));
        assert!(!admit(start + WINDOW / 2, "a:2"));
        assert!(refusals.admit(start, "a:1", EtcdError::AuthOldRevision));

        let flood = (0..1000).filter(|host| admit(start, &format!("h{host}:1")));
        assert_eq!(flood.count(), LINES_MAX - 2);
        assert!(admit(start + WINDOW, "a:1"));
    }
}
