//! The token provider: one interface for all types of token.
//!
//! The caller extracts the token from the request. Lookups never block: they return the index to
//! wait for.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use env::{Disk, Monotonic};
use types::Index;

use crate::jwt::{self, Jwt, KeyError, Method};
use crate::{Effect, Error, Identity, Login, Simple};

/// This member's token type and token state.
pub enum TokenProvider {
    /// Simple tokens: random letters and an index, stored by every member.
    Simple(Simple),
    /// Signed tokens. They have no state here: use [`TokenProvider::jwt`], without a lock.
    Jwt(Arc<Jwt>),
    /// No tokens, so logins are impossible (`--auth-token=`).
    Nothing,
}

/// Why the value of `--auth-token` cannot be used. The texts start with Go etcd's where it has one.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum SpecError {
    #[error("auth: invalid auth options")]
    Invalid,
    #[error(
        "auth: invalid auth options: sign-method {0:?} is not one of {names}",
        names = Method::ALL.map(Method::name).join(", ")
    )]
    Method(String),
    #[error("auth: invalid auth options: ttl {0:?} is not a duration such as 5m")]
    Ttl(String),
    #[error(
        "auth: invalid auth options: trusted-keys {} must hold the public key of priv-key, and at most {max} keys",
        path.display()
    )]
    TrustedKeys { path: PathBuf, max: usize },
    #[error("auth: invalid auth options: read JWT key {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("auth: invalid JWT key {}: {source}", path.display())]
    Key { path: PathBuf, source: KeyError },
    #[error(
        "auth: missing key data: sign-method {0:?} needs priv-key{or_public}",
        or_public = if .0.is_hmac() { "" } else { " or pub-key" }
    )]
    MissingKey(Method),
    #[error(
        "auth: public and private keys don't match: {} and {}",
        public.display(), private.display()
    )]
    KeyMismatch { private: PathBuf, public: PathBuf },
}

/// The result of looking up a token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Lookup {
    /// The token is valid and belongs to this identity.
    Known(Identity),
    /// The login may not be applied yet. Retry once this index is applied.
    WaitFor(Index),
    /// The token is unknown, expired or malformed.
    Unknown,
}

impl Lookup {
    /// The identity of a valid token. A lookup that would still have to wait counts as invalid.
    ///
    /// # Errors
    /// [`Error::InvalidAuthToken`].
    pub fn identity(self) -> Result<Identity, Error> {
        match self {
            Self::Known(identity) => Ok(identity),
            Self::WaitFor(_) | Self::Unknown => Err(Error::InvalidAuthToken),
        }
    }
}

impl TokenProvider {
    /// Parses `--auth-token`: `simple`, `jwt` or nothing, followed by distinct `,name=value`
    /// options. `ttl` is for simple tokens; JWT keys are read from `disk`.
    ///
    /// # Errors
    /// [`SpecError`].
    pub fn new(spec: &str, ttl: Duration, disk: &dyn Disk) -> Result<Self, SpecError> {
        let mut parts = spec.split(',');
        let kind = parts.next().unwrap_or_default();
        let mut options = BTreeMap::new();
        for option in parts {
            let (name, value) = option.split_once('=').ok_or(SpecError::Invalid)?;
            if value.contains('=') {
                return Err(SpecError::Invalid);
            }
            let repeated = options.insert(name.trim(), value.trim());
            if repeated.is_some() {
                return Err(SpecError::Invalid);
            }
        }

        match kind {
            "simple" => Ok(Self::Simple(Simple::new(ttl))),
            "jwt" => Ok(Self::Jwt(Arc::new(Jwt::load(&jwt::Options::parse(options)?, disk)?))),
            "" => Ok(Self::Nothing),
            _ => Err(SpecError::Invalid),
        }
    }

    /// A text without secrets that is equal on members that issue and accept the same tokens.
    #[must_use]
    pub fn describe(&self) -> String {
        match self {
            Self::Simple(simple) => simple.describe(),
            Self::Jwt(jwt) => jwt.describe(),
            Self::Nothing => String::new(),
        }
    }

    /// The signer and verifier, if tokens are JWTs.
    #[must_use]
    pub fn jwt(&self) -> Option<Arc<Jwt>> {
        match self {
            Self::Jwt(jwt) => Some(Arc::clone(jwt)),
            Self::Simple(_) | Self::Nothing => None,
        }
    }

    /// Resets the provider after the auth state was loaded. Drops all tokens, because entries
    /// skipped on the way to that state may have invalidated them.
    pub fn reset(&mut self, enabled: bool) {
        let Self::Simple(simple) = self else { return };
        simple.disable();
        if enabled {
            simple.enable();
        }
    }

    /// Updates the tokens for an applied change.
    pub fn apply_effect(&mut self, effect: &Effect) {
        match (self, effect) {
            (Self::Simple(simple), Effect::Enabled) => simple.enable(),
            (Self::Simple(simple), Effect::Disabled) => simple.disable(),
            (Self::Simple(simple), Effect::Invalidated { user }) => simple.invalidate(user),
            (Self::Simple(_), Effect::None) | (Self::Jwt(_) | Self::Nothing, _) => {}
        }
    }

    /// Records the simple token of an applied login.
    pub fn assign(&mut self, now: Monotonic, login: &Login) {
        // A Go member that uses JWTs proposes no random part, which leaves a guessable token.
        if let Self::Simple(simple) = self
            && !login.simple_token.starts_with('.')
        {
            simple.assign(now, &login.user, &login.simple_token);
        }
    }

    /// Looks up the user of a token. `applied` is this member's applied index and `revision` the
    /// auth revision at that index. The login is the entry after the token's index.
    #[must_use]
    pub fn lookup(&self, now: Monotonic, token: &str, applied: Index, revision: u64) -> Lookup {
        let Self::Simple(simple) = self else { return Lookup::Unknown };
        let Some(before_login) = Simple::index(token) else { return Lookup::Unknown };
        if before_login >= applied {
            return Lookup::WaitFor(Index(before_login.0.saturating_add(1)));
        }

        match simple.user(now, token) {
            Some(user) => Lookup::Known(Identity { user: user.to_owned(), revision }),
            None => Lookup::Unknown,
        }
    }

    /// Drops expired tokens. Calling it once a second is enough.
    pub fn sweep(&mut self, now: Monotonic) {
        if let Self::Simple(simple) = self {
            simple.sweep(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use env::RealDisk;

    fn login(token: &str) -> Login {
        Login { user: "alice".to_owned(), revision: 4, simple_token: token.to_owned() }
    }

    #[test]
    fn auth_token_flag_is_parsed() {
        let kind = |spec| match TokenProvider::new(spec, Duration::ZERO, &RealDisk) {
            Ok(TokenProvider::Simple(_)) => "simple".to_owned(),
            Ok(TokenProvider::Jwt(_)) => "jwt".to_owned(),
            Ok(TokenProvider::Nothing) => "nothing".to_owned(),
            Err(error) => error.to_string(),
        };
        assert_eq!(kind("simple"), "simple");
        assert_eq!(kind("simple,a=b"), "simple");
        assert_eq!(kind(""), "nothing");
        assert!(kind("jwt,pub-key=x").contains(r#"sign-method "" is not one of HS256, "#));
        assert!(kind("jwt,sign-method=none").contains(r#"sign-method "none" is not one of"#));
        assert!(kind("jwt,sign-method=RS256,ttl=5").contains(r#"ttl "5" is not a duration"#));
        assert!(kind("jwt,sign-method=RS256,pub-key=").ends_with("needs priv-key or pub-key"));
        assert!(kind("jwt,sign-method=HS256,pub-key=x").ends_with("HS256 needs priv-key"));
        for spec in ["other", "simple,a", "simple,a=b=c", "simple,a=b,a=c"] {
            assert_eq!(kind(spec), "auth: invalid auth options", "{spec}");
        }
    }

    #[test]
    fn simple_token_is_valid_from_login_until_invalidated() {
        let mut provider = TokenProvider::new("simple", Duration::ZERO, &RealDisk).unwrap();
        provider.reset(true);
        let now = Monotonic(0);
        let lookup =
            |provider: &TokenProvider, applied| provider.lookup(now, "abc.7", Index(applied), 5);
        assert_eq!(lookup(&provider, 6), Lookup::WaitFor(Index(8)));
        assert_eq!(lookup(&provider, 7), Lookup::WaitFor(Index(8)));
        assert_eq!(lookup(&provider, 8), Lookup::Unknown);
        provider.assign(now, &login("abc.7"));
        let alice = Identity { user: "alice".to_owned(), revision: 5 };
        assert_eq!(lookup(&provider, 8).identity(), Ok(alice.clone()));
        provider.apply_effect(&Effect::Invalidated { user: "bob".to_owned() });
        assert_eq!(lookup(&provider, 8), Lookup::Known(alice));
        provider.apply_effect(&Effect::Invalidated { user: "alice".to_owned() });
        assert_eq!(lookup(&provider, 8).identity(), Err(Error::InvalidAuthToken));
        provider.assign(now, &login("abc.7"));
        provider.apply_effect(&Effect::Disabled);
        assert_eq!(lookup(&provider, 8), Lookup::Unknown);
        assert_eq!(provider.lookup(now, "nonsense", Index(8), 5), Lookup::Unknown);
    }

    #[test]
    fn reset_drops_all_tokens() {
        let mut provider = TokenProvider::new("simple", Duration::ZERO, &RealDisk).unwrap();
        provider.reset(true);
        provider.assign(Monotonic(0), &login("abc.7"));
        provider.reset(true);
        assert_eq!(provider.lookup(Monotonic(0), "abc.7", Index(9), 5), Lookup::Unknown);
        provider.assign(Monotonic(0), &login("abd.9"));
        let known = provider.lookup(Monotonic(0), "abd.9", Index(10), 5);
        assert!(matches!(known, Lookup::Known(_)));
    }

    #[test]
    fn login_without_a_random_part_creates_no_simple_token() {
        let mut provider = TokenProvider::new("simple", Duration::ZERO, &RealDisk).unwrap();
        provider.reset(true);
        provider.assign(Monotonic(0), &login(".7"));
        assert_eq!(provider.lookup(Monotonic(0), ".7", Index(9), 5), Lookup::Unknown);
    }

    #[test]
    fn empty_provider_accepts_no_token() {
        let mut provider = TokenProvider::new("", Duration::ZERO, &RealDisk).unwrap();
        provider.reset(true);
        provider.assign(Monotonic(0), &login("a.1"));
        assert_eq!(provider.lookup(Monotonic(0), "a.1", Index(9), 1), Lookup::Unknown);
    }
}
