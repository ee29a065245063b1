//! A plain rustls client that presents any chain with any key and trusts every server.

use std::io;
use std::sync::Arc;

use harness::pki::Issued;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{default_provider, sign::any_supported_type};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tls::{Acceptor, ClientStream, Version};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::TcpStream;

use super::{Outcome, pipe, read_pem, serve};

#[derive(Clone)]
pub struct RawClient {
    /// Empty for no client certificate.
    pub chain: Vec<Vec<u8>>,
    pub key: Vec<u8>,
    pub version: Version,
    pub alpn: Vec<&'static str>,
    pub provider: CryptoProvider,
}

impl RawClient {
    pub fn new(chain: Vec<Vec<u8>>, key: Vec<u8>) -> Self {
        Self { chain, key, version: Version::Tls13, alpn: Vec::new(), provider: default_provider() }
    }

    pub fn anonymous() -> Self {
        Self::new(Vec::new(), Vec::new())
    }

    pub fn of(issued: &Issued) -> Self {
        Self::new(read_pem(&issued.cert_file), read_pem(&issued.key_file).remove(0))
    }

    /// The chain with the key, whether or not they match.
    pub fn certified_key(&self) -> CertifiedKey {
        let key = PrivateKeyDer::try_from(self.key.as_slice()).unwrap();
        let chain = self.chain.iter().cloned().map(CertificateDer::from).collect();
        CertifiedKey::new(chain, any_supported_type(&key).unwrap())
    }

    pub fn config(&self) -> Arc<ClientConfig> {
        let version = match self.version {
            Version::Tls12 => &rustls::version::TLS12,
            Version::Tls13 => &rustls::version::TLS13,
        };
        let builder = ClientConfig::builder_with_provider(self.provider.clone().into())
            .with_protocol_versions(&[version])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(TrustAll));
        let mut config = if self.chain.is_empty() {
            builder.with_no_client_auth()
        } else {
            builder
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(self.certified_key())))
        };
        config.alpn_protocols = self.alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
        Arc::new(config)
    }

    /// Connects to an acceptor in this process.
    pub async fn present(&self, acceptor: &Acceptor) -> Outcome {
        present(self.config(), acceptor).await.0
    }

    /// Connects to a server on loopback.
    pub async fn dial(&self, port: u16) -> io::Result<ClientStream<TcpStream>> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        start(self.config(), stream).await
    }

    /// Sends one request on a new connection.
    pub async fn request(&self, port: u16, path: &str, body: &str) -> io::Result<Response> {
        request(&mut self.dial(port).await?, path, body).await
    }

    /// Whether the server serves this client at all.
    pub async fn is_served(&self, port: u16) -> bool {
        self.request(port, "/version", "").await.is_ok()
    }
}

pub async fn start<S: AsyncRead + AsyncWrite + Unpin>(
    config: Arc<ClientConfig>,
    stream: S,
) -> io::Result<ClientStream<S>> {
    let name = ServerName::try_from("localhost").unwrap();
    Box::pin(tokio_rustls::TlsConnector::from(config).connect(name, stream)).await
}

/// Also returns the stream of an accepted client, to show what was negotiated.
pub async fn present(
    config: Arc<ClientConfig>,
    acceptor: &Acceptor,
) -> (Outcome, Option<ClientStream<DuplexStream>>) {
    let (near, far) = pipe();
    let client = async {
        let mut stream = start(config, near).await?;
        stream.read_u8().await.map(|_| stream)
    };
    let (server, client) = tokio::join!(Box::pin(serve(acceptor, far, None)), Box::pin(client));
    let describe = |error: &io::Error| tls::describe(error).unwrap_or_else(|| error.to_string());
    (Outcome { server, client: client.as_ref().map(drop).map_err(describe) }, client.ok())
}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub body: String,
}

/// An HTTP/1.1 GET, or a POST if there is a body. The connection stays usable.
pub async fn request<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    path: &str,
    body: &str,
) -> io::Result<Response> {
    let (method, len) = (if body.is_empty() { "GET" } else { "POST" }, body.len());
    let text = format!(
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len}\r\n\r\n{body}"
    );
    stream.write_all(text.as_bytes()).await?;
    stream.flush().await?;
    let mut received = Vec::new();
    loop {
        if stream.read_buf(&mut received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let text = String::from_utf8_lossy(&received);
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let head = head.to_lowercase();
        let len = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        if len.map_or(body.ends_with("0\r\n\r\n"), |len| body.len() >= len.parse().unwrap()) {
            return Ok(Response { status: head[9..12].parse().unwrap(), body: body.to_owned() });
        }
    }
}

#[derive(Debug)]
struct TrustAll;

impl ServerCertVerifier for TrustAll {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}
