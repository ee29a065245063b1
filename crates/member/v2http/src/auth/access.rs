//! Identifies the client of a request and checks its rights.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use proto::error::Status;
use service::Remote;
use v2store::{Code, Error};

use super::model::{GUEST, KeyUse, User};
use super::store::AuthStore;
use crate::reply::Failure;

const INSUFFICIENT: &str = "Insufficient credentials";

/// The credentials of one request.
pub(crate) struct Access<'a> {
    store: &'a AuthStore,
    authorization: Option<&'a HeaderValue>,
    pub(crate) remote: &'a Remote,
}

/// A client whose credentials have been checked.
pub(crate) struct Principal {
    store: AuthStore,
    /// `None` for a guest, and for any client that came while auth was disabled.
    user: Option<String>,
}

impl Principal {
    /// True if auth is disabled or one of the client's current roles permits the use.
    pub(crate) fn may(&self, key_use: KeyUse<'_>) -> bool {
        let permits = |name: &str| self.store.role(name).is_ok_and(|role| role.permits(key_use));
        match &self.user {
            _ if !self.store.is_enabled() => true,
            Some(name) => self
                .store
                .user(name)
                .is_ok_and(|user| user.roles().iter().any(|role| permits(role))),
            None => permits(GUEST),
        }
    }
}

enum Client {
    User(User),
    Guest,
    /// The request has credentials, and they are wrong.
    Refused,
}

impl<'a> Access<'a> {
    pub(crate) fn new(store: &'a AuthStore, head: &'a Parts, remote: &'a Remote) -> Self {
        let authorization = head.headers.get(AUTHORIZATION).filter(|value| !value.is_empty());
        Self { store, authorization, remote }
    }

    /// Passes if auth is disabled or the client has the root role.
    pub(crate) async fn check_root(&self) -> Result<(), Failure> {
        if !self.store.is_enabled() {
            return Ok(());
        }
        match self.client().await.map_err(Failure::internal)? {
            Client::User(user) if user.has_root_role() => Ok(()),
            _ => Err(Failure::Http(StatusCode::UNAUTHORIZED, INSUFFICIENT.to_owned())),
        }
    }

    /// Passes if auth is disabled or one of the client's roles permits the request.
    pub(crate) async fn check_key(&self, key_use: KeyUse<'_>) -> Result<Principal, Error> {
        let mut principal = Principal { store: self.store.clone(), user: None };
        if !self.store.is_enabled() {
            return Ok(principal);
        }

        let refusal = || Error::new(Code::Unauthorized, INSUFFICIENT, 0);
        principal.user = match self.client().await {
            Ok(Client::User(user)) => Some(user.user),
            Ok(Client::Guest) => None,
            Ok(Client::Refused) => return Err(refusal()),
            Err(status) => return Err(Error::new(Code::RaftInternal, status.message, 0)),
        };
        if principal.may(key_use) { Ok(principal) } else { Err(refusal()) }
    }

    /// The header takes precedence over the certificate.
    async fn client(&self) -> Result<Client, Status> {
        let Some(header) = self.authorization else {
            if let Some(name) = self.remote.common_name()
                && let Ok(user) = self.store.user(name)
            {
                return Ok(self.identified(name, user));
            }
            return Ok(Client::Guest);
        };

        let Some((name, password)) = basic_credentials(header) else {
            tracing::warn!("malformed basic auth encoding");
            return Ok(Client::Refused);
        };

        let Some(user) = self.store.login(self.remote, &name, password).await? else {
            tracing::warn!("user-name" = name, "incorrect password");
            if let Some(call) = self.remote.audit() {
                call.describe(|fields| _ = fields.text("name", &name));
            }
            return Ok(Client::Refused);
        };
        Ok(self.identified(&name, user))
    }

    fn identified(&self, name: &str, user: User) -> Client {
        if let Some(call) = self.remote.audit() {
            call.identify(name);
        }
        Client::User(user)
    }
}

/// The user name and password of `Basic BASE64`.
fn basic_credentials(header: &HeaderValue) -> Option<(String, String)> {
    let (scheme, encoded) = header.to_str().ok()?.split_once(' ')?;
    let decoded = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
    let (name, password) = decoded.split_once(':')?;
    scheme.eq_ignore_ascii_case("basic").then(|| (name.to_owned(), password.to_owned()))
}
