//! An HTTP/1.1 client that chooses its source address and its certificate.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use harness::pki::Issued;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::net::TcpSocket;

/// Opens a connection for each request.
#[derive(Clone)]
pub struct HttpClient {
    /// The address to connect to.
    pub server: SocketAddr,
    /// The address to connect from.
    pub source: Ipv4Addr,
    /// `None` for plain HTTP.
    pub tls: Option<tls::Connector>,
    /// Sent with every request.
    pub headers: Vec<(&'static str, String)>,
}

impl HttpClient {
    /// A client that connects from 127.0.0.1.
    pub const fn new(server: SocketAddr, tls: Option<tls::Connector>) -> Self {
        Self { server, source: Ipv4Addr::LOCALHOST, tls, headers: Vec::new() }
    }

    /// Returns when the head of the response has arrived.
    pub async fn open(&self, method: Method, path: &str, body: &str) -> Result<Response<Incoming>> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((self.source, 0).into())?;
        let stream = socket.connect(self.server).await?;
        stream.set_nodelay(true)?;
        let stream: Box<dyn peer::Io> = match &self.tls {
            Some(tls) => Box::new(tls.connect("127.0.0.1", stream).await?),
            None => Box::new(stream),
        };
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        let mut request = Request::builder().method(method).uri(path).header("host", "127.0.0.1");
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        Ok(sender.send_request(request.body(Full::new(Bytes::from(body.to_owned())))?).await?)
    }

    /// Returns when the whole response has arrived.
    pub async fn send(&self, method: Method, path: &str, body: &str) -> Result<Response<Bytes>> {
        let (head, body) = self.open(method, path, body).await?.into_parts();
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    }
}

/// A connector that trusts `ca_file` and presents `identity`.
pub fn connector(ca_file: &Path, identity: Option<&Issued>) -> tls::Connector {
    let options = tls::Options {
        trusted_ca_file: Some(ca_file.to_owned()),
        cert_file: identity.map(|identity| identity.cert_file.clone()),
        key_file: identity.map(|identity| identity.key_file.clone()),
        ..tls::Options::default()
    };
    let context =
        tls::Context::load(options, Arc::new(env::RealDisk), Arc::new(env::RealClock::new()));
    tls::Connector::new(&context.unwrap(), tls::Protocol::Http1)
}
