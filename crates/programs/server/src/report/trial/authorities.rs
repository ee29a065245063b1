//! The CAs and the revocation list of one side of a member, which `etcdctl doctor` compares.

use proto::oxetcd::v1::{Authorities, CertifiedClient, Revocations};

/// The most clients that are reported for one issuer.
const CLIENTS_MAX: usize = 100;

/// Blocks on the file system.
pub fn authorities(context: &tls::Context) -> Authorities {
    let tls::Authorities { trusted, issuers, clients } = context.authorities();
    let clients = Vec::from_iter(clients.into_iter().map(|(issuer, common_name, ip)| {
        let ip = ip.map(|ip| ip.to_canonical().to_string()).unwrap_or_default();
        CertifiedClient { common_name, ip, issuer }
    }));

    let by_issuer = clients.chunk_by(|one, other| one.issuer == other.issuer);
    let clients = by_issuer.flat_map(|group| group.iter().take(CLIENTS_MAX)).cloned().collect();
    Authorities { trusted, issuers, clients }
}

/// Blocks on the file system.
pub fn revocations(context: &tls::Context) -> Revocations {
    let list = context.revocations();
    Revocations { number: list.number, issued_unix: list.issued, digest: list.digest }
}
