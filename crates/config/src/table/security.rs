//! Flags for transport security and authentication.

use super::{Flag, Kind, Status, flag};

/// Sorted by name.
#[rustfmt::skip]
pub const FLAGS: &[Flag] = &[
    flag("auth-token-ttl", Kind::Uint, "300", Status::Supported, "Seconds a simple token stays valid"),
    flag("auto-tls", Kind::Bool, "false", Status::Supported, "Serve clients with self-signed certificates"),
    flag("bcrypt-cost", Kind::Uint, "10", Status::Supported, "Password hashing cost, 4 to 31"),
    flag("cert-file", Kind::Text, "", Status::Supported, "Client listener certificate"),
    flag("cipher-suites", Kind::List, "", Status::Supported, "Allowed TLS cipher names, Go naming"),
    flag("client-cert-allowed-hostname", Kind::List, "", Status::Supported, "Accepted SAN hosts in client certificates"),
    flag("client-cert-auth", Kind::Bool, "false", Status::Supported, "Require verified client certificates"),
    flag("client-cert-file", Kind::Text, "", Status::Supported, "Certificate that the console presents to other members, instead of --cert-file"),
    flag("client-crl-file", Kind::Text, "", Status::Supported, "Revocation list for client certificates"),
    flag("client-key-file", Kind::Text, "", Status::Supported, "Key of --client-cert-file"),
    flag("cors", Kind::Origins, "*", Status::Supported, "Origins allowed for cross-site HTTP"),
    flag("host-whitelist", Kind::Set, "*", Status::Supported, "Host header values allowed on plain HTTP"),
    flag("key-file", Kind::Text, "", Status::Supported, "Client listener key"),
    flag("peer-auto-tls", Kind::Bool, "false", Status::Supported, "Peer TLS with self-signed certificates"),
    flag("peer-cert-allowed-cn", Kind::List, "", Status::Supported, "Accepted peer certificate common names"),
    flag("peer-cert-allowed-hostname", Kind::List, "", Status::Supported, "Accepted peer certificate SAN hosts"),
    flag("peer-cert-file", Kind::Text, "", Status::Supported, "Peer listener certificate"),
    flag("peer-client-cert-auth", Kind::Bool, "false", Status::Supported, "Require verified peer certificates"),
    flag("peer-client-cert-file", Kind::Text, "", Status::Supported, "Certificate used when dialing peers"),
    flag("peer-client-key-file", Kind::Text, "", Status::Supported, "Key used when dialing peers"),
    flag("peer-crl-file", Kind::Text, "", Status::Supported, "Revocation list for peer certificates"),
    flag("peer-key-file", Kind::Text, "", Status::Supported, "Peer listener key"),
    flag("peer-skip-client-san-verification", Kind::Bool, "false", Status::Supported, "Skip SAN check of connecting peers"),
    flag("peer-trusted-ca-file", Kind::Text, "", Status::Supported, "CA for peer certificates"),
    flag("tls-max-version", Kind::Text, "", Status::Supported, "Highest TLS version: TLS1.2 or TLS1.3"),
    flag("tls-min-version", Kind::Text, "TLS1.2", Status::Supported, "Lowest TLS version: TLS1.2 or TLS1.3"),
    flag("trusted-ca-file", Kind::Text, "", Status::Supported, "CA for client certificates"),
];
