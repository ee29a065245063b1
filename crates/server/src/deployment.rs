//! The listeners and certificates, for the member's reports.

use std::collections::BTreeSet;
use std::sync::Arc;

use httpd::{Address, Security};
use proto::oxetcd::v1::listener::Kind;
use proto::oxetcd::v1::{Certificate, Listener};

use crate::listeners::{Bound, ClientListeners, Listeners};
use crate::transport_security::TransportSecurity;

/// The sockets as they were bound, and the TLS files as they are reloaded.
pub struct Deployment {
    listeners: Vec<Listener>,
    contexts: Arc<[Arc<tls::Context>]>,
}

impl Deployment {
    pub fn new(
        clients: &ClientListeners,
        peers: &Listeners,
        metrics: &Listeners,
        security: &TransportSecurity,
    ) -> Self {
        let clients = clients.sockets().flat_map(|bound| describe(Kind::Client, bound));
        let peers = peers.0.iter().flat_map(|bound| describe(Kind::Peer, bound));
        let metrics = metrics.0.iter().flat_map(|bound| describe(Kind::Metrics, bound));
        let listeners = clients.chain(peers).chain(metrics).collect();
        Self { listeners, contexts: security.contexts() }
    }
}

impl api::Deployment for Deployment {
    fn listeners(&self) -> Vec<Listener> {
        self.listeners.clone()
    }

    fn certificates(&self) -> Vec<Certificate> {
        // The client side and the peer side often share files.
        let expiries: BTreeSet<_> = self.contexts.iter().flat_map(|it| it.expiries()).collect();
        let certificates = expiries.into_iter().map(|expiry| Certificate {
            file: expiry.file,
            subject: expiry.subject,
            not_after_unix: expiry.not_after,
            trusted_ca: expiry.is_trusted_ca,
        });
        certificates.collect()
    }
}

/// One listener for each URL of a socket. A host name counts as the address that it resolved to.
fn describe(kind: Kind, bound: &Bound) -> impl Iterator<Item = Listener> {
    let loopback = bound.listener.local().is_ok_and(|address| match address {
        Address::Tcp(address) => address.ip().to_canonical().is_loopback(),
        Address::Unix(_) => true,
    });
    let requires_certificate = match &bound.security {
        Security::Plain => false,
        Security::Tls(acceptor) | Security::PlainOrTls(acceptor) => acceptor.requires_certificate(),
    };
    bound.urls.iter().map(move |url| Listener {
        kind: kind.into(),
        url: url.to_string(),
        tls: url.is_tls(),
        loopback,
        client_cert_auth: url.is_tls() && requires_certificate,
    })
}
