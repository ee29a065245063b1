//! Fetches a member's `/metrics`. This needs an HTTP/1 connection of its own: on a port without
//! TLS, Go etcd serves only gRPC over HTTP/2.

use std::time::Duration;

use bytes::Bytes;
use dial::http1::{Connection, RequestBody};
use futures_util::FutureExt;
use http::{Request, StatusCode, header};

use crate::route::Route;
use crate::secure::Tls;
use crate::target::Target;

/// The largest response that is read. A member's metrics take about 200 KiB.
const BODY_BYTES_MAX: usize = 32 << 20;

pub(crate) type FetchError = dial::http1::Error;

/// The metrics of the member at `endpoint` as Prometheus text, fetched over TLS if `tls` is given.
/// The caller must set a timeout. Cancel safe.
///
/// # Errors
/// If the endpoint is invalid or unreachable, or the status is not 200.
pub async fn fetch_metrics(endpoint: &str, tls: Option<&Tls>) -> Result<Bytes, FetchError> {
    fetch_path(endpoint, "/metrics", tls).await
}

/// As [`fetch_metrics`], for any path. This is internal to `etcdctl doctor`. Cancel safe.
#[doc(hidden)]
pub async fn fetch_path(
    endpoint: &str,
    path: &str,
    tls: Option<&Tls>,
) -> Result<Bytes, FetchError> {
    let target = Target::parse(endpoint)?;
    let attempt = |route| fetch(route, path, tls).boxed();
    let fetched = Route::try_each(target, tls.is_some(), Duration::MAX, attempt).await;
    fetched.map_err(|failures| match failures.proxied {
        Some(proxied) => format!("{}; through HTTPS_PROXY: {proxied}", failures.direct).into(),
        None => failures.direct,
    })
}

async fn fetch(route: Route, path: &str, tls: Option<&Tls>) -> Result<Bytes, FetchError> {
    let mut socket = route.open(Duration::MAX).await?;
    let target = route.target;
    if let Some(tls) = tls {
        let secured = tls.connector(tls::Protocol::Http1).connect(target.host(), socket).await?;
        socket = Box::new(secured);
    }

    let mut connection = Connection::new(socket).await?;
    let response = connection.send(get(&target, path)?).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("status {}", response.status()).into());
    }
    dial::http1::read_body(response.into_body(), BODY_BYTES_MAX).await
}

pub(crate) fn get(target: &Target, path: &str) -> http::Result<Request<RequestBody>> {
    Request::get(path)
        .header(header::HOST, target.authority())
        .body(dial::http1::full_body(Bytes::new()))
}
