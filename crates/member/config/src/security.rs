//! The TLS flags of the client side and the peer side, and whether a listener can obey them.

use tls::{Options, Version};

use crate::Error;
use crate::config::{FIELD_FLAGS, Flags};
use crate::flag::{Flag, Protected};
use crate::refusal::refuse;
use go_format::quote;

/// The TLS settings for clients or for peers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tls {
    /// Files and policy.
    pub options: Options,
    /// Generate a self-signed certificate unless `options` names one.
    pub auto: bool,
}

/// The flags of one side that decide which callers its listeners admit.
pub struct Side {
    auto_tls: Flag,
    cert_file: Flag,
    trusted_ca: Flag,
    cert_auth: Flag,
    protected: Protected,
}

pub const CLIENTS: Side = Side {
    auto_tls: Flag::auto_tls,
    cert_file: Flag::cert_file,
    trusted_ca: Flag::trusted_ca_file,
    cert_auth: Flag::client_cert_auth,
    protected: Protected::Clients,
};

pub const PEERS: Side = Side {
    auto_tls: Flag::peer_auto_tls,
    cert_file: Flag::peer_cert_file,
    trusted_ca: Flag::peer_trusted_ca_file,
    cert_auth: Flag::peer_client_cert_auth,
    protected: Protected::Peers,
};

impl Side {
    /// The two that require certificates come first. The others only narrow the accepted ones.
    fn restrictions(&self) -> impl Iterator<Item = &Flag> {
        let marked = FIELD_FLAGS.iter().filter(|flag| flag.protects == Some(self.protected));
        [&self.cert_auth, &self.trusted_ca].into_iter().chain(marked)
    }

    /// Whether `flags` put the restriction `flag` in force. A trusted CA requires certificates too.
    pub fn has(&self, flag: &Flag, flags: &Flags) -> bool {
        is_on(flag, flags) || (flag.name == self.cert_auth.name && is_on(&self.trusted_ca, flags))
    }

    /// Why a listener cannot obey a restriction among `flags`.
    pub fn unenforced(&self, flags: &Flags) -> Option<String> {
        let name = self.restrictions().find(|flag| is_on(flag, flags))?.name;

        if is_on(&self.auto_tls, flags) && !is_on(&self.cert_file, flags) {
            return Some(format!(
                "--{name} has no effect with --{}, which verifies no certificate; set --{} and its \
                 key, or remove --{name}",
                self.auto_tls.name, self.cert_file.name
            ));
        }
        if !is_on(&self.cert_auth, flags) && !is_on(&self.trusted_ca, flags) {
            return Some(format!(
                "--{name} has no effect unless callers must present a certificate; set --{}, or \
                 remove --{name}",
                self.trusted_ca.name
            ));
        }
        None
    }
}

/// Whether a flag whose default is empty has a value. An empty list has none.
pub fn is_on(flag: &Flag, flags: &Flags) -> bool {
    let mut empty = Flags::default();
    let is_default = (flag.is_equal)(flags, &empty);
    let is_empty = (flag.store)(&mut empty, "").is_ok() && (flag.is_equal)(flags, &empty);
    !is_default && !is_empty
}

impl Tls {
    pub(crate) fn for_clients(flags: &Flags) -> Self {
        let options = Options {
            cert_file: flags.cert_file.clone(),
            key_file: flags.key_file.clone(),
            client_cert_file: flags.client_cert_file.clone(),
            client_key_file: flags.client_key_file.clone(),
            trusted_ca_file: flags.trusted_ca_file.clone(),
            client_cert_auth: flags.client_cert_auth,
            crl_file: flags.client_crl_file.clone(),
            allowed_hostnames: list(&flags.client_cert_allowed_hostname),
            allowed_common_names: list(&flags.client_cert_allowed_cn),
            ..protocol(flags)
        };
        Self { options, auto: flags.auto_tls }
    }

    pub(crate) fn for_peers(flags: &Flags) -> Self {
        let options = Options {
            cert_file: flags.peer_cert_file.clone(),
            key_file: flags.peer_key_file.clone(),
            client_cert_file: flags.peer_client_cert_file.clone(),
            client_key_file: flags.peer_client_key_file.clone(),
            trusted_ca_file: flags.peer_trusted_ca_file.clone(),
            client_cert_auth: flags.peer_client_cert_auth,
            crl_file: flags.peer_crl_file.clone(),
            allowed_hostnames: list(&flags.peer_cert_allowed_hostname),
            allowed_common_names: list(&flags.peer_cert_allowed_cn),
            skip_client_san_verification: flags.peer_skip_client_san_verification,
            ..protocol(flags)
        };
        Self { options, auto: flags.peer_auto_tls }
    }
}

/// The options that both sides share.
fn protocol(flags: &Flags) -> Options {
    Options {
        cipher_suites: list(&flags.cipher_suites),
        min_version: version(&flags.tls_min_version),
        max_version: version(&flags.tls_max_version),
        ..Options::default()
    }
}

/// An empty flag, or an empty list in a configuration file, sets no restriction.
fn list(items: &[String]) -> Vec<String> {
    if items == [""] { Vec::new() } else { items.to_vec() }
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
pub fn check(flags: &Flags) -> Result<(), Error> {
    let min = &flags.tls_min_version;
    let max = &flags.tls_max_version;
    for name in [min, max] {
        if !name.is_empty() && version(name).is_none() {
            let known = "must be one of: TLS1.2, TLS1.3";
            return refuse(
                format!("unexpected TLS version {} ({known})", quote(name)),
                name,
                "TLS1.2 or TLS1.3",
            );
        }
    }

    if !max.is_empty() && version(min) > version(max) {
        return refuse(
            format!("min version ({min}) is greater than max version ({max})"),
            max,
            &format!("at least {min}"),
        );
    }

    if min == "TLS1.3" && !list(&flags.cipher_suites).is_empty() {
        return refuse(
            "cipher suites cannot be configured when only TLS1.3 is enabled",
            &flags.cipher_suites.join(","),
            "no --cipher-suites",
        );
    }
    Ok(())
}
