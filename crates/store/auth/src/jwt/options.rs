//! The options that follow `jwt` in `--auth-token`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crate::SpecError;
use crate::jwt::Method;

/// The lifetime of a token without the `ttl` option. `--auth-token-ttl` does not apply, as in Go.
const TTL_DEFAULT: Duration = Duration::from_secs(300);

/// The parsed options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// `sign-method`, which is required.
    pub method: Method,
    /// `pub-key`: a public key or a certificate. On its own, the member only verifies tokens.
    pub public_key_file: Option<PathBuf>,
    /// `priv-key`: a private key, or the secret of an HMAC method.
    pub private_key_file: Option<PathBuf>,
    /// `trusted-keys`: the public keys whose tokens are accepted. With it, the files are reloaded.
    pub trusted_keys_file: Option<PathBuf>,
    /// `ttl`: the lifetime of the tokens that this member issues.
    pub ttl: Duration,
}

impl Options {
    /// An empty value counts as absent and an unknown name is only logged, as in Go.
    pub(crate) fn parse(mut options: BTreeMap<&str, &str>) -> Result<Self, SpecError> {
        let mut take = |name| options.remove(name).filter(|value| !value.is_empty());

        let method = take("sign-method").unwrap_or_default();
        let method = Method::named(method).ok_or_else(|| SpecError::Method(method.to_owned()))?;
        let ttl = match take("ttl") {
            Some(text) => parse_ttl(text).ok_or_else(|| SpecError::Ttl(text.to_owned()))?,
            None => TTL_DEFAULT,
        };
        let public_key_file = take("pub-key").map(PathBuf::from);
        let private_key_file = take("priv-key").map(PathBuf::from);
        let trusted_keys_file = take("trusted-keys").map(PathBuf::from);

        // `take` has removed the known options.
        if !options.is_empty() {
            tracing::warn!(keys = ?options.keys(), "unknown JWT options");
        }
        Ok(Self { method, public_key_file, private_key_file, trusted_keys_file, ttl })
    }
}

/// Parses a Go duration such as `1h30m`. A negative one becomes zero: either way, tokens have
/// expired when they are issued.
fn parse_ttl(text: &str) -> Option<Duration> {
    go_format::parse_duration(text).ok().map(go_format::GoDuration::or_zero)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ttl_has_go_duration_syntax() {
        let valid = [("0", 0), ("5s", 5000), ("+1h30m", 5_400_000), (".5s", 500), ("2.m", 120_000)];
        for (text, millis) in valid {
            assert_eq!(parse_ttl(text), Some(Duration::from_millis(millis)), "{text}");
        }
        assert_eq!(parse_ttl("-5s"), Some(Duration::ZERO));
        for text in ["", "5", "-", "s", ".s", "1d", "1 s", "1s2", "1.2.3s", "1e3s", "3000000h"] {
            assert_eq!(parse_ttl(text), None, "{text}");
        }
    }
}
