//! Fetches a member's `/metrics`. This needs an HTTP/1 connection of its own: on a port without
//! TLS, Go etcd serves only gRPC over HTTP/2.

use bytes::Bytes;
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::rt::TokioIo;

use crate::connect::{Socket, open};
use crate::secure::Tls;
use crate::target::Target;

/// The largest response that is read. A member's metrics take about 200 KiB.
const BODY_BYTES_MAX: usize = 32 << 20;

pub(crate) type FetchError = Box<dyn std::error::Error + Send + Sync>;

/// The metrics of the member at `endpoint` as Prometheus text, fetched over TLS if `tls` is given.
/// The caller must set a timeout.
///
/// # Errors
/// If the endpoint is invalid or unreachable, or the status is not 200.
pub async fn fetch_metrics(endpoint: &str, tls: Option<&Tls>) -> Result<Bytes, FetchError> {
    fetch_path(endpoint, "/metrics", tls).await
}

/// As [`fetch_metrics`], for any path. This is internal to `etcdctl doctor`.
#[doc(hidden)]
pub async fn fetch_path(
    endpoint: &str,
    path: &str,
    tls: Option<&Tls>,
) -> Result<Bytes, FetchError> {
    let target = Target::parse(endpoint)?;
    let mut socket = open(&target, if tls.is_some() { 443 } else { 80 }).await?;
    if let Some(tls) = tls {
        let secured = tls.connector(tls::Protocol::Http1).connect(target.host(), socket).await?;
        socket = Box::new(secured) as Box<dyn Socket>;
    }
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
    // The task finishes when `sender` is dropped, and its errors reach the response.
    tokio::spawn(connection);
    let request = Request::get(path).header(header::HOST, target.authority());
    let response = sender.send_request(request.body(Empty::<Bytes>::new())?).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("status {}", response.status()).into());
    }
    Ok(Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await?.to_bytes())
}
