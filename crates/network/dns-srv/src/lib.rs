//! Finds a cluster's members and client endpoints in DNS SRV records (Go etcd's `srv` package).
//!
//! A domain publishes `_etcd-server._tcp` records for peer URLs and `_etcd-client._tcp` records for
//! client URLs. The suffix `-ssl` marks https, and a further suffix tells apart the clusters of one
//! domain. The functions take a [`Dns`]; programs pass [`SystemDns`]. [`reverse_names`] uses the
//! same resolver.
//!
//! Invariant: each record set is in the order of RFC 2782: by priority, then random by weight.

mod client;
mod cluster;
mod dns;
#[cfg(test)]
mod lookup_test;
mod resolver;
mod sockets;

pub use client::{Endpoint, discover_endpoints, get_client};
pub use cluster::{Peer, get_cluster};
pub use dns::{Dns, Record, SystemDns, reverse_names};

/// A failed lookup, in Go etcd's words.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// One of the member's own peer URLs does not resolve.
    #[error("{0}")]
    OwnUrl(String),
    /// A set of member records is missing, or none of its records is usable.
    #[error("error querying DNS SRV records for _{service} {cause}")]
    Cluster {
        /// The service, such as `etcd-server-ssl`.
        service: String,
        /// The error of the lookup, or of the last record.
        cause: String,
    },
    /// Both sets of client records are missing.
    #[error("dns lookup errors: {https} and {http}")]
    Client {
        /// The error for the `-ssl` records.
        https: String,
        /// The error for the plain records.
        http: String,
    },
}

/// The service label for a scheme: `base`, then `-ssl` for https, then `-service_name` if given.
#[must_use]
pub fn service(base: &str, scheme: &str, service_name: &str) -> String {
    let ssl = if scheme == "https" { "-ssl" } else { "" };
    let dash = if service_name.is_empty() { "" } else { "-" };
    format!("{base}{ssl}{dash}{service_name}")
}
