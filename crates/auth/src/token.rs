//! What a member makes of tokens, whichever kind they are.
//!
//! Does not know where in a request a token stands, and does not wait: it says what to wait for.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use env::{Disk, Monotonic};
use types::Index;

use crate::jwt::{self, Jwt, KeyError, Method};
use crate::{Effect, Error, Identity, Login, Simple};

/// The kind of tokens of this member, and what it knows of them.
pub enum TokenProvider {
    /// Letters and an index, kept by every member.
    Simple(Simple),
    /// Signed tokens. They have no state here: use [`TokenProvider::jwt`], without a lock.
    Jwt(Arc<Jwt>),
    /// None: nobody can log in (`--auth-token=`).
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

/// What a token says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Lookup {
    /// Who it belongs to.
    Known(Identity),
    /// Nothing before this index is applied: ask again then.
    WaitFor(Index),
    /// Nothing.
    Unknown,
}

impl Lookup {
    /// The identity, when there is nothing to wait for.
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
            if value.contains('=') || options.insert(name, value).is_some() {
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

    /// The signer and verifier, if tokens are JWTs.
    #[must_use]
    pub fn jwt(&self) -> Option<Arc<Jwt>> {
        match self {
            Self::Jwt(jwt) => Some(Arc::clone(jwt)),
            Self::Simple(_) | Self::Nothing => None,
        }
    }

    /// Begins as the state says after it was loaded, without any token: what was passed over to get
    /// there may have ended those that are known.
    pub fn begin(&mut self, enabled: bool) {
        let Self::Simple(simple) = self else { return };
        simple.disable();
        if enabled {
            simple.enable();
        }
    }

    /// Follows an applied change.
    pub fn follow(&mut self, effect: &Effect) {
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

    /// Who a token belongs to. `applied` is the last index applied here, `revision` the
    /// authentication state's there. The login's entry is the one behind the token's index.
    #[must_use]
    pub fn lookup(&self, now: Monotonic, token: &str, applied: Index, revision: u64) -> Lookup {
        let Self::Simple(simple) = self else { return Lookup::Unknown };
        match Simple::index(token) {
            None => Lookup::Unknown,
            Some(before) if before >= applied => Lookup::WaitFor(Index(before.0.saturating_add(1))),
            Some(_) => simple.user(now, token).map_or(Lookup::Unknown, |user| {
                Lookup::Known(Identity { user: user.to_owned(), revision })
            }),
        }
    }

    /// Forgets what is over. Once a second will do.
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
    fn the_flag() {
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
    fn a_simple_token_from_login_to_disable() {
        let mut provider = TokenProvider::new("simple", Duration::ZERO, &RealDisk).unwrap();
        provider.begin(true);
        let now = Monotonic(0);
        let lookup =
            |provider: &TokenProvider, applied| provider.lookup(now, "abc.7", Index(applied), 5);
        assert_eq!(lookup(&provider, 6), Lookup::WaitFor(Index(8)));
        assert_eq!(lookup(&provider, 7), Lookup::WaitFor(Index(8)));
        assert_eq!(lookup(&provider, 8), Lookup::Unknown);
        provider.assign(now, &login("abc.7"));
        let alice = Identity { user: "alice".to_owned(), revision: 5 };
        assert_eq!(lookup(&provider, 8).identity(), Ok(alice.clone()));
        provider.follow(&Effect::Invalidated { user: "bob".to_owned() });
        assert_eq!(lookup(&provider, 8), Lookup::Known(alice));
        provider.follow(&Effect::Invalidated { user: "alice".to_owned() });
        assert_eq!(lookup(&provider, 8).identity(), Err(Error::InvalidAuthToken));
        provider.assign(now, &login("abc.7"));
        provider.follow(&Effect::Disabled);
        assert_eq!(lookup(&provider, 8), Lookup::Unknown);
        assert_eq!(provider.lookup(now, "nonsense", Index(8), 5), Lookup::Unknown);
    }

    #[test]
    fn a_state_that_was_loaded_in_place_of_another_has_no_tokens() {
        let mut provider = TokenProvider::new("simple", Duration::ZERO, &RealDisk).unwrap();
        provider.begin(true);
        provider.assign(Monotonic(0), &login("abc.7"));
        provider.begin(true);
        assert_eq!(provider.lookup(Monotonic(0), "abc.7", Index(9), 5), Lookup::Unknown);
        provider.assign(Monotonic(0), &login("abd.9"));
        let known = provider.lookup(Monotonic(0), "abd.9", Index(10), 5);
        assert!(matches!(known, Lookup::Known(_)));
    }

    #[test]
    fn login_without_a_random_part_creates_no_simple_token() {
        let mut provider = TokenProvider::new("simple", Duration::ZERO, &RealDisk).unwrap();
        provider.begin(true);
        provider.assign(Monotonic(0), &login(".7"));
        assert_eq!(provider.lookup(Monotonic(0), ".7", Index(9), 5), Lookup::Unknown);
    }

    #[test]
    fn without_tokens_nobody_logs_in() {
        let mut provider = TokenProvider::new("", Duration::ZERO, &RealDisk).unwrap();
        provider.begin(true);
        provider.assign(Monotonic(0), &login("a.1"));
        assert_eq!(provider.lookup(Monotonic(0), "a.1", Index(9), 1), Lookup::Unknown);
    }
}
