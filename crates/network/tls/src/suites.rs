//! Protocol versions, cipher suites and key exchanges, from Go's names to rustls's provider.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{default_provider, kx_group};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use crate::{Error, Options, Version};

/// Always enabled with TLS 1.3; naming them has no effect, as in Go.
const TLS13_SUITES: [&str; 3] =
    ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];

/// The suites that Go knows and rustls lacks: RSA key exchange, CBC, 3DES and RC4.
const UNSUPPORTED_SUITES: [&str; 16] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

/// Whether Go etcd accepts `name` in `--cipher-suites`.
#[must_use]
pub fn is_cipher_suite(name: &str) -> bool {
    TLS13_SUITES.contains(&name)
        || UNSUPPORTED_SUITES.contains(&name)
        || default_provider().cipher_suites.iter().any(|suite| is_named(suite, name))
}

/// What handshakes may negotiate.
pub struct Protocols {
    pub provider: Arc<CryptoProvider>,
    /// Not empty; each version has a suite in `provider`.
    pub versions: Vec<&'static SupportedProtocolVersion>,
}

impl Protocols {
    pub fn new(options: &Options) -> Result<Self, Error> {
        let names = &options.cipher_suites;
        if let Some(name) = names.iter().find(|name| !is_cipher_suite(name)) {
            return Err(Error::Options(format!("unexpected TLS cipher suite {name:?}")));
        }
        let allowed = options.min_version.unwrap_or(Version::Tls12)
            ..=options.max_version.unwrap_or(Version::Tls13);
        if allowed.is_empty() {
            return Err(Error::Options(
                "min version (TLS1.3) is greater than max version (TLS1.2)".into(),
            ));
        }

        let mut provider = default_provider();
        provider.kx_groups = vec![
            kx_group::X25519MLKEM768,
            kx_group::X25519,
            kx_group::SECP256R1,
            kx_group::SECP384R1,
        ];
        provider.cipher_suites.retain(|suite| match suite.tls13() {
            Some(_) => allowed.contains(&Version::Tls13),
            None => {
                allowed.contains(&Version::Tls12)
                    && (names.is_empty() || names.iter().any(|name| is_named(suite, name)))
            }
        });

        let mut versions = vec![&TLS13, &TLS12];
        versions.retain(|&version| provider.cipher_suites.iter().any(|it| it.version() == version));
        if versions.is_empty() {
            return Err(Error::Options(format!(
                "none of the cipher suites {names:?} is supported for TLS1.2, and TLS1.3 is disabled"
            )));
        }

        let mut dropped = names.clone();
        dropped.retain(|name| UNSUPPORTED_SUITES.contains(&name.as_str()));
        if !dropped.is_empty() {
            let quoted: Vec<_> = dropped.iter().map(|name| go_format::json::string(name)).collect();
            let dropped = format!("[{}]", quoted.join(","));
            tracing::warn!("cipher-suites[]" = dropped, "ignored unsupported cipher suites");
        }
        Ok(Self { provider: Arc::new(provider), versions })
    }
}

/// Whether `suite` is the TLS 1.2 suite `name`. The ChaCha20 suites also have a short name.
fn is_named(suite: &SupportedCipherSuite, name: &str) -> bool {
    let Some(full) = suite.suite().as_str().filter(|_| suite.tls13().is_none()) else {
        return false;
    };
    full == name || (name.ends_with("POLY1305") && full.strip_suffix("_SHA256") == Some(name))
}
