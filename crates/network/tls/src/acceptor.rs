//! The server side of a handshake, and the checks that follow it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::LazyConfigAcceptor;

use crate::error::describe_io;
use crate::pending::Pending;
use crate::verifier::Verifier;
use crate::{Certificate, Context, Error, HANDSHAKE_TIMEOUT, Revocable, ServerStream, address};

/// How long a refused connection is drained. Closing a socket with unread data resets the
/// connection, and the client would report the reset instead of the alert.
const LINGER_TIMEOUT: Duration = Duration::from_millis(500);
/// The most bytes drained from a refused connection.
const LINGER_BYTES_MAX: u64 = 256 << 10;

/// Decides the ALPN protocols, the address check and the wording of logs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListenerKind {
    /// HTTP/2 and HTTP/1.1; a client may connect from any address.
    Client,
    /// HTTP/1.1; a client's address must match its certificate.
    Peer,
    /// HTTP/2 and HTTP/1.1; a client's address must match its certificate.
    Metrics,
}

/// Records the clients whose certificates a listener refuses.
pub trait Denials: std::fmt::Debug + Send + Sync {
    /// `leaf` is not verified. `remote` is `None` on unix sockets.
    fn record(&self, remote: Option<SocketAddr>, leaf: &Certificate, error: &str);
}

/// Starts TLS on incoming connections. Clones share one cap on unfinished handshakes.
#[derive(Clone, Debug)]
pub struct Acceptor {
    context: Arc<Context>,
    kind: ListenerKind,
    pending: Arc<Pending>,
    denials: Option<Arc<dyn Denials>>,
}

/// What a handshake has revealed so far, for the log line of a refusal.
struct Attempt<S> {
    remote: Option<SocketAddr>,
    server_name: String,
    verifier: Option<Arc<Verifier>>,
    /// The connection of a refused client, to be drained.
    refused: Option<Revocable<S>>,
}

enum Failure {
    /// The client went away, as TCP health probes do.
    Disconnected(String),
    Refused(String),
}

impl Acceptor {
    /// An acceptor that requires client certificates if the context has a CA file or
    /// `client_cert_auth`.
    ///
    /// # Errors
    /// If the context has no certificate.
    pub fn new(context: &Arc<Context>, kind: ListenerKind) -> Result<Self, Error> {
        if context.identity.is_none() {
            return Err(Error::Options(
                "cannot listen on TLS: KeyFile and CertFile are not presented".into(),
            ));
        }

        if context.options.client_cert_auth && context.roots.is_none() {
            tracing::warn!(
                listener = format!("{kind:?}").to_lowercase(),
                "no trusted CA file is set; any client certificate issued by a system root is accepted"
            );
        }

        Ok(Self { context: context.clone(), kind, pending: Arc::default(), denials: None })
    }

    /// Also reports each refused certificate to `denials`.
    #[must_use]
    pub fn with_denials(self, denials: Option<Arc<dyn Denials>>) -> Self {
        Self { denials, ..self }
    }

    /// Whether a handshake needs a trusted client certificate.
    #[must_use]
    pub fn requires_certificate(&self) -> bool {
        self.context.requires_certificate()
    }

    /// Runs the handshake and returns the stream with the client's verified certificate, if one
    /// is required. Logs a failure and returns `None`. `remote` is `None` on unix sockets.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin + Send>(
        &self,
        stream: S,
        remote: Option<SocketAddr>,
    ) -> Option<(ServerStream<S>, Option<Certificate>)> {
        let mut slot = self.pending.enter();
        let mut attempt =
            Attempt { remote, server_name: String::new(), verifier: None, refused: None };
        let failure = tokio::select! {
            biased;
            result = Box::pin(self.handshake(stream, &mut attempt)) => match result {
                Ok(accepted) => return Some(accepted),
                Err(failure) => failure,
            },
            () = slot.evicted() => Failure::Refused("tls: too many unfinished handshakes".into()),
            () = tokio::time::sleep(HANDSHAKE_TIMEOUT) => {
                Failure::Refused("tls: handshake did not finish: i/o timeout".into())
            }
        };

        attempt.log(self.kind, &failure);
        if let (Some(denials), Failure::Refused(error), [leaf, ..]) =
            (&self.denials, &failure, attempt.presented())
        {
            denials.record(remote, leaf, error);
        }

        // Drain the connection, so that the client reads the alert and not a reset.
        if let Some(stream) = attempt.refused {
            tokio::select! {
                _ = tokio::time::timeout(LINGER_TIMEOUT, drain(stream)) => {}
                () = slot.evicted() => {}
            }
        }
        None
    }

    async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        attempt: &mut Attempt<S>,
    ) -> Result<(ServerStream<S>, Option<Certificate>), Failure> {
        let stream = Revocable::new(stream);
        let hello = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await?;
        attempt.server_name = hello.client_hello().server_name().unwrap_or_default().to_owned();

        // Files are read only once a ClientHello has arrived.
        self.context.reload_for_listener().await;
        if self.requires_certificate() {
            attempt.verifier = Some(Verifier::for_listener(&self.context));
        }
        let config = Arc::new(self.config(attempt.verifier.clone()));
        let mut stream =
            hello.into_stream(config).into_fallible().await.map_err(|(error, stream)| {
                attempt.refused = Some(stream);
                match attempt.verifier.as_ref().and_then(|verifier| verifier.refusal()) {
                    Some(refusal) => Failure::Refused(refusal),
                    None => error.into(),
                }
            })?;

        if let Err(reason) = self.check_client(attempt.presented(), attempt.remote).await {
            // Without close_notify the client would report a truncated stream.
            let _ = stream.shutdown().await;
            attempt.refused = Some(stream.into_inner().0);
            return Err(Failure::Refused(reason));
        }

        if let Some(verifier) = &attempt.verifier {
            let presented = verifier.presented();
            let roots = verifier.roots();
            let remote = attempt.remote.map_or("@".to_owned(), |remote| remote.to_string());
            self.context.close_on_revocation(stream.get_mut().0, &remote, presented, roots);
        }
        let leaf = attempt.presented().first();
        if self.kind != ListenerKind::Peer
            && let Some(leaf) = leaf
        {
            self.context.clients.add(leaf, attempt.remote.map(|remote| remote.ip()));
        }
        Ok((stream, leaf.cloned()))
    }

    /// The checks after the handshake: revocation, and the client's address.
    async fn check_client(
        &self,
        presented: &[Certificate],
        remote: Option<SocketAddr>,
    ) -> Result<(), String> {
        let Some(leaf) = presented.first() else { return Ok(()) };
        self.context.check_revocation(presented)?;
        let checks_address =
            self.kind != ListenerKind::Client && !self.context.options.skip_client_san_verification;
        match remote {
            Some(remote) if checks_address => address::check(leaf, remote.ip()).await,
            _ => Ok(()),
        }
    }

    fn config(&self, verifier: Option<Arc<Verifier>>) -> ServerConfig {
        let protocols = &self.context.protocols;
        let builder = ServerConfig::builder_with_provider(protocols.provider.clone())
            .with_protocol_versions(&protocols.versions)
            .expect("every version has a cipher suite");
        let builder = match verifier {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            None => builder.with_no_client_auth(),
        };

        let key = self.context.server_key().expect("`new` checked that there is a certificate");
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        // A resumed session would skip the verifier, and with it expiry and a change of CA.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.alpn_protocols = match self.kind {
            ListenerKind::Peer => vec![b"http/1.1".to_vec()],
            ListenerKind::Client | ListenerKind::Metrics => {
                vec![b"h2".to_vec(), b"http/1.1".to_vec()]
            }
        };
        config
    }
}

impl<S> Attempt<S> {
    fn presented(&self) -> &[Certificate] {
        self.verifier.as_ref().map_or(&[], |verifier| verifier.presented())
    }

    fn log(&self, kind: ListenerKind, failure: &Failure) {
        let endpoint = if kind == ListenerKind::Peer { "peer" } else { "client" };
        let remote = self.remote.map_or("@".to_owned(), |remote| remote.to_string());
        let leaf = self.presented().first();
        let addresses = |leaf: &Certificate| {
            telemetry::json_strings(leaf.ip_addresses().iter().map(ToString::to_string))
        };

        match failure {
            Failure::Disconnected(error) => tracing::debug!(
                "remote-addr" = remote,
                "server-name" = self.server_name,
                error,
                "rejected connection on {endpoint} endpoint"
            ),
            Failure::Refused(error) => tracing::warn!(
                "remote-addr" = remote,
                "server-name" = self.server_name,
                "ip-addresses[]" = leaf.map(addresses),
                "dns-names[]" = leaf.map(|leaf| telemetry::json_strings(leaf.dns_names())),
                subject = leaf.map(Certificate::subject),
                issuer = leaf.map(Certificate::issuer),
                error,
                "rejected connection on {endpoint} endpoint"
            ),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        match error.kind() {
            UnexpectedEof | ConnectionReset | BrokenPipe => Self::Disconnected(describe_io(&error)),
            _ => Self::Refused(describe_io(&error)),
        }
    }
}

async fn drain<S: AsyncRead + AsyncWrite + Unpin>(mut stream: S) -> io::Result<u64> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(LINGER_BYTES_MAX), &mut tokio::io::sink()).await
}
