//! The TLS settings of one side of a member (clients or peers), or of a client.

use std::path::PathBuf;

/// The counterpart of Go etcd's `transport.TLSInfo`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// The certificate chain that listeners present, and dials unless `client_cert_file` is set.
    pub cert_file: Option<PathBuf>,
    /// The private key of `cert_file`.
    pub key_file: Option<PathBuf>,
    /// The certificate chain that dials present.
    pub client_cert_file: Option<PathBuf>,
    /// The private key of `client_cert_file`.
    pub client_key_file: Option<PathBuf>,
    /// The trusted roots; without it, the system's. With it, listeners require client certificates.
    pub trusted_ca_file: Option<PathBuf>,
    /// The certificate revocation list that listeners enforce.
    pub crl_file: Option<PathBuf>,
    /// Listeners require a verified client certificate.
    pub client_cert_auth: bool,
    /// Peer and metrics listeners do not compare a client's address with its certificate.
    pub skip_client_san_verification: bool,
    /// Dials verify neither the server's chain nor its name.
    pub insecure_skip_verify: bool,
    /// If set, dials expect this name in the server's certificate instead of the dialed host.
    pub server_name: Option<String>,
    /// If not empty, the remote certificate must have one of these common names.
    pub allowed_common_names: Vec<String>,
    /// If not empty, the remote certificate must be valid for one of these hosts.
    pub allowed_hostnames: Vec<String>,
    /// The TLS 1.2 cipher suites, by Go's names; empty for the default.
    pub cipher_suites: Vec<String>,
    /// The lowest protocol version; TLS 1.2 by default.
    pub min_version: Option<Version>,
    /// The highest protocol version; TLS 1.3 by default.
    pub max_version: Option<Version>,
}

/// A TLS protocol version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Version {
    /// TLS 1.2.
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// A client's certificates in memory, in PEM format.
#[derive(Clone, Default)]
#[must_use]
pub struct Pem {
    pub(crate) roots: Option<Vec<u8>>,
    /// The certificate chain and its private key.
    pub(crate) identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl Pem {
    /// Trusts only these CA certificates.
    pub fn trusted_ca(mut self, certificates: impl Into<Vec<u8>>) -> Self {
        self.roots = Some(certificates.into());
        self
    }

    /// Presents this certificate chain, whose private key is `key`.
    pub fn identity(mut self, chain: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Self {
        self.identity = Some((chain.into(), key.into()));
        self
    }
}

/// Omits the private key.
impl std::fmt::Debug for Pem {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Pem").finish_non_exhaustive()
    }
}
