//! JSON Web Tokens (`--auth-token=jwt,...`), interchangeable with those of Go etcd.
//!
//! A token names a user, the auth revision at login and an expiry time. oxetcd adds a [`Stamp`],
//! which Go ignores. Members only remember which signatures are valid, and check the claims each
//! time. Threads share one [`Jwt`]. Time is an argument.
//!
//! Invariants: only the configured signing method is accepted; no JSON is parsed before the
//! signature is verified; no error contains a token or key material.

mod key;
mod key_file;
mod key_set;
mod options;
mod verified;

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use env::{Disk, WallTime};
use serde_json::{Map, Value, json};
use types::ClusterId;

pub use key::{Key, KeyError, Method};
pub use options::Options;

use self::key_set::KeySet;
use crate::{Identity, SpecError};

/// The size limit of a token, checked before anything is decoded.
pub const TOKEN_BYTES_MAX: usize = 8 << 10;

/// The claim with the [`Stamp`].
const STAMP_CLAIM: &str = "stamp";

/// Ties a token to the password of its login. The auth revision cannot, because a restore rewinds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stamp {
    /// The user's [`password_stamp`](crate::View::password_stamp) at the issuer.
    pub password: String,
    /// The issuer's cluster. A restored or wiped cluster can have its predecessor's ID.
    pub cluster: ClusterId,
    /// The time of the login, by the issuer's clock.
    pub issued: WallTime,
}

impl Stamp {
    /// The stamp of a [verified](Jwt::verify) token; `None` for a token of another issuer.
    #[must_use]
    pub fn of(token: &str) -> Option<Self> {
        let claims = object(token.split('.').nth(1)?).ok()?;
        let mut parts = claims.get(STAMP_CLAIM)?.as_str()?.split('.');
        let password = parts.next()?.to_owned();
        let cluster = ClusterId(parts.next()?.parse().ok()?);
        let issued = WallTime(parts.next()?.parse().ok()?);
        Some(Self { password, cluster, issued })
    }
}

/// Signs and verifies tokens.
pub struct Jwt {
    keys: KeySet,
    method: Method,
    ttl: Duration,
}

/// Why a token is rejected. For the log only: clients always get "invalid auth token".
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum VerifyError {
    /// Larger than [`TOKEN_BYTES_MAX`].
    #[error("the token is too large")]
    TooLarge,
    /// Not three base64url segments, of which the first two are JSON objects.
    #[error("the token is malformed")]
    Malformed,
    /// Signed with another key or method, or modified.
    #[error("the signature is invalid")]
    Signature,
    /// The `alg` header is not the configured method.
    #[error("the header names another signing method")]
    Method,
    /// A required claim is absent, or a claim has the wrong type.
    #[error("the claim {0:?} is missing or invalid")]
    Claim(&'static str),
    /// The time in `exp` has been reached.
    #[error("the token has expired")]
    Expired,
    /// `nbf` is in the future.
    #[error("the token is not valid yet")]
    NotValidYet,
}

/// Why no token is issued.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SignError {
    /// The member has only a public key. The text is Go etcd's.
    #[error("auth: token signing attempted with verify-only key")]
    VerifyOnly,
    /// The token would exceed [`TOKEN_BYTES_MAX`].
    #[error("auth: the user name is too long for a JWT")]
    TooLarge,
    /// The crypto library failed.
    #[error("auth: failed to sign a JWT")]
    Crypto,
}

impl Jwt {
    /// Reads the key files that `options` name.
    ///
    /// # Errors
    /// [`SpecError`], with the name of the file at fault.
    pub fn load(options: &Options, disk: &dyn Disk) -> Result<Self, SpecError> {
        Ok(Self { keys: KeySet::load(options, disk)?, method: options.method, ttl: options.ttl })
    }

    /// Uses `key` for tokens that expire `ttl` after they are signed.
    #[must_use]
    pub fn new(key: Key, ttl: Duration) -> Self {
        Self { method: key.method(), keys: KeySet::fixed(key), ttl }
    }

    /// Whether [`reload`](Self::reload) has any effect, which takes the option `trusted-keys`.
    #[must_use]
    pub const fn follows_files(&self) -> bool {
        self.keys.follows_files()
    }

    /// Reads the key files again. An unusable file is logged, and the last good keys stay in use.
    pub fn reload(&self, disk: &dyn Disk) {
        self.keys.reload(disk);
    }

    /// The fingerprints of the keys in `trusted-keys`, with the signing key's first.
    #[must_use]
    pub fn trusted_keys(&self) -> Vec<String> {
        self.keys.current().trusted.iter().map(Key::fingerprint).collect()
    }

    pub(crate) fn describe(&self) -> String {
        self.keys.current().own.describe(&go_format::GoDuration::from(self.ttl).to_string())
    }

    /// Issues a token. With a large RSA key this takes milliseconds of CPU time.
    ///
    /// # Errors
    /// [`SignError`].
    pub fn sign(
        &self,
        now: WallTime,
        identity: &Identity,
        stamp: Option<&Stamp>,
    ) -> Result<String, SignError> {
        let expiry = Duration::from_nanos(now.0).saturating_add(self.ttl).as_secs();
        let header = json!({"alg": self.method.name(), "typ": "JWT"});
        let mut claims =
            json!({"exp": expiry, "revision": identity.revision, "username": identity.user});
        if let Some(Stamp { password, cluster, issued }) = stamp {
            claims[STAMP_CLAIM] = format!("{password}.{}.{}", cluster.0, issued.0).into();
        }

        let token = self.sign_raw(header.to_string().as_bytes(), claims.to_string().as_bytes())?;
        if token.len() > TOKEN_BYTES_MAX {
            return Err(SignError::TooLarge);
        }
        Ok(token)
    }

    /// False if the member only verifies tokens that are issued elsewhere.
    #[must_use]
    pub fn can_sign(&self) -> bool {
        self.keys.current().own.can_sign()
    }

    /// Signs any header and claims, as an external issuer could.
    ///
    /// # Errors
    /// [`SignError`].
    pub fn sign_raw(&self, header: &[u8], claims: &[u8]) -> Result<String, SignError> {
        let signed = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
        let signature = self.keys.current().own.sign(signed.as_bytes())?;
        Ok(format!("{signed}.{}", BASE64.encode(signature)))
    }

    /// Returns the user and the auth revision of a valid token.
    ///
    /// # Errors
    /// [`VerifyError`].
    pub fn verify(&self, now: WallTime, token: &str) -> Result<Identity, VerifyError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(VerifyError::TooLarge);
        }
        let (signed, signature) = token.rsplit_once('.').ok_or(VerifyError::Malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(VerifyError::Malformed)?;

        // The signature comes first, so that no JSON of an unknown sender is parsed.
        let keys = self.keys.current();
        keys.verified.check(token, || {
            let signature = BASE64.decode(signature).map_err(|_| VerifyError::Malformed)?;
            if !keys.verify(signed.as_bytes(), &signature) {
                return Err(VerifyError::Signature);
            }
            Ok(())
        })?;

        if object(header)?.get("alg").and_then(Value::as_str) != Some(self.method.name()) {
            return Err(VerifyError::Method);
        }
        let claims = object(claims)?;
        check_validity(&claims, now)?;

        let user = claims.get("username").and_then(Value::as_str);
        let user = user.ok_or(VerifyError::Claim("username"))?.to_owned();
        // Go reads every JSON number as a float and truncates it.
        let revision = number(&claims, "revision")?.filter(|revision| *revision >= 0.0);
        let revision = revision.ok_or(VerifyError::Claim("revision"))? as u64;
        Ok(Identity { user, revision })
    }
}

fn object(segment: &str) -> Result<Map<String, Value>, VerifyError> {
    let json = BASE64.decode(segment).map_err(|_| VerifyError::Malformed)?;
    serde_json::from_slice(&json).map_err(|_| VerifyError::Malformed)
}

fn number(claims: &Map<String, Value>, name: &'static str) -> Result<Option<f64>, VerifyError> {
    claims.get(name).map(|value| value.as_f64().ok_or(VerifyError::Claim(name))).transpose()
}

/// Unlike Go etcd, requires `exp`: a token without it would be an administrator's forever.
fn check_validity(claims: &Map<String, Value>, now: WallTime) -> Result<(), VerifyError> {
    let now = now.unix_seconds() as f64;
    let expiry = number(claims, "exp")?.ok_or(VerifyError::Claim("exp"))?;
    if now >= expiry.floor() {
        return Err(VerifyError::Expired);
    }
    if number(claims, "nbf")?.is_some_and(|start| start.floor() > now) {
        return Err(VerifyError::NotValidYet);
    }
    Ok(())
}

#[cfg(test)]
#[path = "jwt_test.rs"]
mod tests;
