//! Logging in, and classification of auth errors.

use api::Server;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::AuthenticateRequest;
use service::{Caller, Service as _};

/// The root user, and the user with full access to all keys.
pub(crate) const ROOT: &str = "root";
pub(super) const APP: &str = "app";
/// The user whose permissions the administrator keeps changing.
pub(super) const GUEST: &str = "guest";
/// The user that only watches, and keeps losing and regaining the role of [`APP`].
pub(super) const READER: &str = "reader";
pub(super) const PASSWORD: &str = "secret";

/// Logs a user in. The caller has no token if auth is disabled or the login fails.
pub(crate) async fn log_in(server: &Server, user: &str) -> Caller {
    let request = AuthenticateRequest { name: user.to_owned(), password: PASSWORD.to_owned() };
    let response = Box::pin(server.authenticate(&Caller::default(), request)).await;
    Caller { token: response.ok().map(|response| response.token), ..Caller::default() }
}

/// Whether the error says that the user or role already exists.
pub(super) fn is_already_exists(status: &Status) -> bool {
    let error = EtcdError::from_text(&status.message);
    matches!(error, Some(EtcdError::UserAlreadyExist | EtcdError::RoleAlreadyExist))
}

/// Whether the error calls for a login or a new token.
pub(crate) fn needs_login(refusal: &str) -> bool {
    let error = parse_error(refusal);
    let is_unauthenticated = matches!(
        error,
        Some(EtcdError::UserEmpty | EtcdError::InvalidAuthToken | EtcdError::AuthOldRevision)
    );
    is_unauthenticated || is_denial(refusal)
}

/// Whether the error is "permission denied".
pub(super) fn is_denial(refusal: &str) -> bool {
    parse_error(refusal) == Some(EtcdError::PermissionDenied)
}

/// Parses an error message. A watch's cancel reason wraps it in gRPC's status format.
fn parse_error(refusal: &str) -> Option<EtcdError> {
    let message = refusal.rsplit_once(" desc = ").map_or(refusal, |(_, message)| message);
    EtcdError::from_text(message)
}
