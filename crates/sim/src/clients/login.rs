//! Logging in, and classification of auth errors.

use api::{Caller, Server, Service as _};
use proto::error::{Error as Known, Status};
use proto::etcdserverpb::AuthenticateRequest;

/// The root user, and the user with full access to all keys.
pub(crate) const ROOT: &str = "root";
pub(super) const APP: &str = "app";
/// The user whose permissions the administrator keeps changing.
pub(super) const GUEST: &str = "guest";
pub(super) const PASSWORD: &str = "secret";

/// Logs a user in. The caller has no token if auth is disabled or the login fails.
pub(crate) async fn log_in(server: &Server, user: &str) -> Caller {
    let request = AuthenticateRequest { name: user.to_owned(), password: PASSWORD.to_owned() };
    let answer = Box::pin(server.authenticate(&Caller::default(), request)).await;
    Caller { token: answer.ok().map(|answer| answer.token), ..Caller::default() }
}

/// Whether the error says that the user or role already exists.
pub(super) fn is_there_already(status: &Status) -> bool {
    let known = Known::from_text(&status.message);
    matches!(known, Some(Known::UserAlreadyExist | Known::RoleAlreadyExist))
}

/// Whether the error calls for a login or a new token.
pub(super) fn is_wanted(refusal: &str) -> bool {
    let known = known(refusal);
    let is_unknown =
        matches!(known, Some(Known::UserEmpty | Known::InvalidAuthToken | Known::AuthOldRevision));
    is_unknown || is_denial(refusal)
}

/// Whether the error is "permission denied".
pub(super) fn is_denial(refusal: &str) -> bool {
    known(refusal) == Some(Known::PermissionDenied)
}

/// Parses an error message. A watch's cancel reason wraps it in gRPC's status format.
fn known(refusal: &str) -> Option<Known> {
    let message = refusal.rsplit_once(" desc = ").map_or(refusal, |(_, message)| message);
    Known::from_text(message)
}
