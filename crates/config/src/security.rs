//! The TLS flags of the client side and the peer side.

use tls::{Options, Version};

use crate::Error;
use crate::refusal::refuse;
use crate::settings::Settings;
use go_format::quote;

/// The TLS settings for clients or for peers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tls {
    /// Files and policy.
    pub options: Options,
    /// Generate a self-signed certificate unless `options` names one.
    pub auto: bool,
}

impl Tls {
    pub(crate) fn for_clients(settings: Settings<'_>) -> Self {
        let mut tls = Self::with_prefix(settings, "");
        tls.options.crl_file = settings.path("client-crl-file");
        tls.options.allowed_hostnames = list(settings, "client-cert-allowed-hostname");
        tls
    }

    pub(crate) fn for_peers(settings: Settings<'_>) -> Self {
        let mut tls = Self::with_prefix(settings, "peer-");
        tls.options.crl_file = settings.path("peer-crl-file");
        tls.options.allowed_hostnames = list(settings, "peer-cert-allowed-hostname");
        tls.options.allowed_common_names = list(settings, "peer-cert-allowed-cn");
        tls.options.skip_client_san_verification =
            settings.bool("peer-skip-client-san-verification");
        tls
    }

    /// Reads the flags that both sides have.
    fn with_prefix(settings: Settings<'_>, prefix: &str) -> Self {
        let file = |name| settings.path(&format!("{prefix}{name}"));
        let options = Options {
            cert_file: file("cert-file"),
            key_file: file("key-file"),
            client_cert_file: file("client-cert-file"),
            client_key_file: file("client-key-file"),
            trusted_ca_file: file("trusted-ca-file"),
            client_cert_auth: settings.bool(&format!("{prefix}client-cert-auth")),
            cipher_suites: list(settings, "cipher-suites"),
            min_version: version(&settings.text("tls-min-version")),
            max_version: version(&settings.text("tls-max-version")),
            ..Options::default()
        };
        Self { options, auto: settings.bool(&format!("{prefix}auto-tls")) }
    }
}

/// An empty flag, or an empty list in a configuration file, sets no restriction.
fn list(settings: Settings<'_>, name: &str) -> Vec<String> {
    Some(settings.texts(name)).filter(|items| items != &[""]).unwrap_or_default()
}

fn version(name: &str) -> Option<Version> {
    match name {
        "TLS1.2" => Some(Version::Tls12),
        "TLS1.3" => Some(Version::Tls13),
        _ => None,
    }
}

/// Checks versions and cipher suites. As in Go, this applies even if no listener uses TLS.
///
/// # Errors
/// The first rule that is broken.
pub fn check(settings: Settings<'_>) -> Result<(), Error> {
    let (min, max) = (settings.text("tls-min-version"), settings.text("tls-max-version"));
    for name in [&min, &max] {
        if !name.is_empty() && version(name).is_none() {
            let known = "must be one of: TLS1.2, TLS1.3";
            return refuse(
                format!("unexpected TLS version {} ({known})", quote(name)),
                name,
                "TLS1.2 or TLS1.3",
            );
        }
    }
    if !max.is_empty() && version(&min) > version(&max) {
        return refuse(
            format!("min version ({min}) is greater than max version ({max})"),
            &max,
            &format!("at least {min}"),
        );
    }
    if min == "TLS1.3" && !list(settings, "cipher-suites").is_empty() {
        return refuse(
            "cipher suites cannot be configured when only TLS1.3 is enabled",
            &list(settings, "cipher-suites").join(","),
            "no --cipher-suites",
        );
    }
    Ok(())
}
