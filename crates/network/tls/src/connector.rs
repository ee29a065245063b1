//! The client side of a handshake.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::error::{HandshakeError, describe_io};
use crate::verifier::Verifier;
use crate::{ClientStream, Context, Expiry, HANDSHAKE_TIMEOUT, Revocable};

/// What the caller speaks on the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protocol {
    /// No ALPN is offered: a Go peer would select `h2` and then speak HTTP/1.1.
    Http1,
    /// ALPN `h2`.
    Http2,
}

/// Starts TLS on outgoing connections.
#[derive(Clone, Debug)]
pub struct Connector {
    context: Arc<Context>,
    protocol: Protocol,
}

impl Connector {
    /// A connector that presents the context's client certificate, if there is one.
    #[must_use]
    pub fn new(context: &Arc<Context>, protocol: Protocol) -> Self {
        Self { context: context.clone(), protocol }
    }

    /// Runs the handshake with `host`, a DNS name or an IP address without a port.
    ///
    /// # Errors
    /// In Go's words, if the handshake fails or exceeds [`HANDSHAKE_TIMEOUT`]. In TLS 1.3 the
    /// server's refusal of a client certificate comes from the first read; see [`crate::describe`].
    pub async fn connect<S>(&self, host: &str, stream: S) -> io::Result<ClientStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        Ok(self.handshake(host, stream).await?.0)
    }

    /// As [`connect`](Self::connect), but the stream fails once the server is revoked.
    ///
    /// # Errors
    /// As [`connect`](Self::connect).
    pub async fn connect_until_revoked<S>(
        &self,
        host: &str,
        stream: S,
    ) -> io::Result<ClientStream<Revocable<S>>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (mut stream, verifier) = self.handshake(host, Revocable::new(stream)).await?;
        let socket = stream.get_mut().0;
        self.context.close_on_revocation(socket, host, verifier.presented(), verifier.roots());
        Ok(stream)
    }

    async fn handshake<S>(
        &self,
        host: &str,
        stream: S,
    ) -> io::Result<(ClientStream<S>, Arc<Verifier>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let handshake = Box::pin(async {
            let (verifier, connector, server_name) = self.prepare(host).await;
            (connector.connect(server_name, stream).await, verifier)
        });
        let (kind, reason) = match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok((Ok(stream), verifier)) => return Ok((stream, verifier)),
            Ok((Err(error), verifier)) => {
                let reason = verifier.refusal().unwrap_or_else(|| describe_io(&error));
                (error.kind(), reason)
            }
            Err(_) => (io::ErrorKind::TimedOut, "TLS handshake timeout".to_owned()),
        };
        Err(io::Error::new(kind, HandshakeError { reason }))
    }

    /// Runs a handshake only to see the server's certificates. Returns their expiries, and whether
    /// a dial refuses them. The caller must set a timeout.
    pub async fn presented<S>(&self, host: &str, stream: S) -> (Vec<Expiry>, bool)
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (verifier, connector, server_name) = self.prepare(host).await;
        // The verifier records the certificates whether or not the handshake succeeds.
        let _ = Box::pin(connector.connect(server_name, stream)).await;
        let expiries = verifier.presented().iter().map(Expiry::of).collect();
        let is_refused = verifier.refusal().is_some();
        (expiries, is_refused)
    }

    /// Whether a peer listener's address check can fail for a dial from `source`. It still passes if
    /// one of the certificate's DNS names leads to that address.
    #[must_use]
    pub fn may_fail_address_check(&self, source: IpAddr) -> bool {
        let Some(identity) = self.context.dial_identity() else { return false };
        let identity = identity.cached();
        identity.certificates.first().is_some_and(|leaf| {
            let has_names = !leaf.dns_names().is_empty() || !leaf.ip_addresses().is_empty();
            has_names && leaf.check_host(&source.to_canonical().to_string()).is_err()
        })
    }

    async fn prepare(&self, host: &str) -> (Arc<Verifier>, TlsConnector, ServerName<'static>) {
        self.context.reload_for_dial().await;

        let host = self.context.options.server_name.as_deref().unwrap_or(host);
        let verifier = Verifier::for_dial(&self.context, host);
        // The verifier matches `host` itself. For an address, rustls sends no server name.
        let server_name = ServerName::try_from(host.to_owned())
            .unwrap_or_else(|_| IpAddr::from(Ipv4Addr::UNSPECIFIED).into());
        let connector = TlsConnector::from(Arc::new(self.config(verifier.clone())));
        (verifier, connector, server_name)
    }

    fn config(&self, verifier: Arc<Verifier>) -> ClientConfig {
        let protocols = &self.context.protocols;
        let builder = ClientConfig::builder_with_provider(protocols.provider.clone())
            .with_protocol_versions(&protocols.versions)
            .expect("every version has a cipher suite")
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match self.context.client_key() {
            Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
            None => builder.with_no_client_auth(),
        };

        // A resumed session would skip the verifier.
        config.resumption = Resumption::disabled();
        if self.protocol == Protocol::Http2 {
            config.alpn_protocols = vec![b"h2".to_vec()];
        }
        config
    }
}
