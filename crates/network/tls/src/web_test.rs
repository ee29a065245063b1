//! Handshakes of an HTTPS client, in each protocol version.

use std::sync::Arc;

use rcgen::{CertificateParams, KeyPair};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ALL_VERSIONS, ServerConfig, SupportedProtocolVersion};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::WebTrust;

const HOST: &str = "store.test";

/// A server with a self-signed certificate.
struct Server {
    certificate: rcgen::Certificate,
    key: KeyPair,
}

impl Server {
    fn new(host: &str) -> Self {
        let key = KeyPair::generate().unwrap();
        let parameters = CertificateParams::new([host.to_owned()]).unwrap();
        Self { certificate: parameters.self_signed(&key).unwrap(), key }
    }

    /// Trusts only this server's certificate.
    fn trust(&self) -> WebTrust {
        let mut trust = WebTrust::new(Arc::new(env::RealClock::new()));
        trust.uses_system_roots = false;
        trust.add_roots(self.certificate.pem().as_bytes()).unwrap();
        trust
    }

    /// Returns the result of a client that expects [`HOST`].
    async fn handshake(
        &self,
        trust: WebTrust,
        version: &'static SupportedProtocolVersion,
    ) -> Result<(), String> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let key = PrivateKeyDer::Pkcs8(self.key.serialize_der().into());
        let key = provider.key_provider.load_private_key(key).unwrap();
        let identity = CertifiedKey::new(vec![self.certificate.der().clone()], key);
        let config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let connector = TlsConnector::from(Arc::new(trust.into_config()));

        let (client, server) = tokio::io::duplex(1 << 16);
        let connect = Box::pin(connector.connect(HOST.try_into().unwrap(), client));
        let (connected, _) = tokio::join!(connect, Box::pin(acceptor.accept(server)));
        connected.map(drop).map_err(|error| error.to_string())
    }
}

#[tokio::test]
async fn server_needs_the_private_key_of_its_certificate() {
    for version in ALL_VERSIONS {
        let mut server = Server::new(HOST);
        server.handshake(server.trust(), version).await.unwrap();

        server.key = KeyPair::generate().unwrap();
        let error = server.handshake(server.trust(), version).await.unwrap_err();
        assert!(error.contains("BadSignature"), "{version:?}: {error}");
    }
}

#[tokio::test]
async fn wrong_issuer_or_name_is_refused_unless_verification_is_off() {
    let trusted = Server::new("other.test");
    let untrusted = Server::new(HOST);
    for version in ALL_VERSIONS {
        for (server, cause) in [(&untrusted, "unknown authority"), (&trusted, "not store.test")] {
            let error = server.handshake(trusted.trust(), version).await.unwrap_err();
            assert!(error.contains(cause), "{version:?}: {error}");

            let mut trust = trusted.trust();
            trust.insecure_skip_verify = true;
            server.handshake(trust, version).await.unwrap();
        }
    }
}
