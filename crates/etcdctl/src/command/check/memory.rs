//! Reads a member's resident memory from its `/metrics`. This needs a connection of its own: on a
//! port without TLS, Go etcd serves only gRPC over HTTP/2.

use bytes::Bytes;
use client::Security;
use env::{RealClock, RealDisk};
use http::{Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::rt::TokioIo;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::global::Globals;

/// The name of the gauge.
pub const METRIC: &str = "process_resident_memory_bytes";

/// The largest response that is read. A member's metrics take about 200 KiB.
const BODY_BYTES_MAX: usize = 32 << 20;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The resident memory of the first endpoint, in bytes.
///
/// # Errors
/// A line that describes the failure.
pub async fn resident_bytes(globals: &Globals) -> Result<f64, String> {
    let endpoint = &globals.endpoints[0];
    let fetched = tokio::time::timeout(globals.command_timeout, fetch(endpoint, globals)).await;
    let fetched = fetched.unwrap_or_else(|_| Err(client::Error::Deadline.into()));
    let body = fetched.map_err(|error| format!("fetch error: {endpoint}/metrics: {error}"))?;
    let text = String::from_utf8_lossy(&body);
    let value = text.lines().find_map(|line| line.strip_prefix(METRIC)?.strip_prefix(' '));
    let value = value.ok_or_else(|| format!("could not find: {METRIC}"))?;
    value.trim().parse().map_err(|error| format!("parse error: {value:?}: {error}"))
}

async fn fetch(endpoint: &str, globals: &Globals) -> Result<Bytes, Error> {
    if endpoint.starts_with("unix:") || endpoint.starts_with("unixs:") {
        return Err("the check needs a TCP endpoint".into());
    }
    let options = match Security::of(endpoint) {
        Security::Required => Some(globals.tls.clone().unwrap_or_default()),
        Security::Optional => globals.tls.clone(),
        Security::Off => None,
    };
    let address = endpoint.split_once("://").map_or(endpoint, |(_, address)| address);
    let localhost = if address.starts_with(':') { "localhost" } else { "" };
    let uri: Uri = format!("http://{localhost}{address}").parse()?;
    let authority = uri.authority().ok_or("the endpoint has no host")?;
    let host = authority.host().trim_matches(['[', ']']);
    let port = authority.port_u16().unwrap_or(if options.is_some() { 443 } else { 80 });
    let stream = TcpStream::connect((host, port)).await?;
    let Some(options) = options else { return get(stream, authority.as_str()).await };
    let context = tls::Context::load(options, Arc::new(RealDisk), Arc::new(RealClock::new()))?;
    let stream = tls::Connector::new(&context, tls::Protocol::Http1).connect(host, stream).await?;
    get(stream, authority.as_str()).await
}

async fn get<S>(stream: S, authority: &str) -> Result<Bytes, Error>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The task finishes when `sender` is dropped, and its errors reach the response.
    tokio::spawn(connection);
    let request = Request::get("/metrics").header(header::HOST, authority);
    let request = request.body(Empty::<Bytes>::new())?;
    let response = sender.send_request(request).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("status {}", response.status()).into());
    }
    Ok(Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await?.to_bytes())
}
