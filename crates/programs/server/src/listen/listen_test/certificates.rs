//! Every listener with TLS against every kind of caller.

use harness::pki::{Profile, Usage};
use harness::poll::until_async;
use tls::Protocol::{Http1, Http2};

use super::http_client::{Client, Request};
use super::site::{ALLOWED_HOST, CLIENT, Listener, Security, Site, accepted_profile, listeners};
use crate::listen::router::Traffic;

#[derive(Clone, Copy, Debug)]
enum Caller {
    Accepted,
    WithoutTls,
    WithoutCertificate,
    /// A peer on a listener for clients, or a client on the peer listener.
    OtherCa,
    Expired,
    ForServersOnly,
    UnlistedName,
    OtherAddress,
}

impl Caller {
    const ALL: [Self; 8] = [
        Self::Accepted,
        Self::WithoutTls,
        Self::WithoutCertificate,
        Self::OtherCa,
        Self::Expired,
        Self::ForServersOnly,
        Self::UnlistedName,
        Self::OtherAddress,
    ];

    /// The table.
    fn is_accepted_by(self, listener: Listener) -> bool {
        use Listener::{GrpcProxy, GrpcProxyMetrics, Member, Minimal, Peer};

        match self {
            Self::Accepted => true,
            Self::WithoutTls => listener == Minimal,
            Self::WithoutCertificate | Self::OtherCa | Self::Expired | Self::ForServersOnly => {
                false
            }
            // The gRPC proxy has no flag for allowed names.
            Self::UnlistedName => matches!(listener, GrpcProxy | GrpcProxyMetrics),
            Self::OtherAddress => {
                !matches!(listener, Peer | Member(Traffic::Metrics) | GrpcProxyMetrics)
            }
        }
    }

    fn client(self, site: &Site, listener: Listener) -> Client {
        let profile = match self {
            Self::WithoutTls => return Client::new(site.port(listener), Http1, None),
            Self::WithoutCertificate => return site.tls_client(listener, Http1, None),
            Self::Accepted | Self::OtherCa => accepted_profile(),
            Self::Expired => accepted_profile().valid_days(-2, -1),
            Self::ForServersOnly => accepted_profile().usage(Usage::Server),
            Self::UnlistedName => Profile::client("unlisted"),
            Self::OtherAddress => accepted_profile().hosts(&[ALLOWED_HOST]),
        };
        let ca = match (self, listener) {
            (Self::OtherCa, Listener::Peer) => site.ca(CLIENT),
            (Self::OtherCa, _) => site.ca(Listener::Peer),
            _ => site.ca(listener),
        };
        site.tls_client(listener, Http1, Some(&ca.issue("caller", &profile).unwrap()))
    }
}

async fn gets_response(client: &mut Client) -> bool {
    client.send(&Request::get("/")).await.is_ok()
}

#[tokio::test]
async fn each_listener_accepts_only_its_certificates() {
    let site = Site::start(Security::ClientCertAuth).await;
    for listener in listeners() {
        for caller in Caller::ALL {
            let is_accepted = gets_response(&mut caller.client(&site, listener)).await;
            let expected = caller.is_accepted_by(listener);
            assert_eq!(is_accepted, expected, "{listener:?} {caller:?}");
        }
    }
}

/// Also shows that a trusted CA alone makes a listener verify certificates.
#[tokio::test]
async fn every_listener_refuses_a_revoked_certificate() {
    let site = Site::start(Security::TrustedCa).await;
    let of_client = site.client_ca.issue("lost", &accepted_profile()).unwrap();
    let of_peer = site.peer_ca.issue("lost", &accepted_profile()).unwrap();
    let connect = |listener| match listener {
        Listener::Peer => site.tls_client(listener, Http1, Some(&of_peer)),
        _ => site.tls_client(listener, Http2, Some(&of_client)),
    };
    let mut connected: Vec<Client> = listeners().map(connect).collect();
    for client in &mut connected {
        assert!(gets_response(client).await);
    }

    site.client_ca.revoke("revoked", &[&of_client]).unwrap();
    site.peer_ca.revoke("revoked", &[&of_peer]).unwrap();

    for listener in listeners() {
        assert!(!gets_response(&mut connect(listener)).await, "{listener:?}");
        assert!(gets_response(&mut site.client(listener, Http1)).await, "{listener:?}");
    }
    for (listener, client) in listeners().zip(&mut connected) {
        let what = format!("{listener:?} closes the open connection");
        until_async(&what, async || !gets_response(client).await).await;
    }
}
