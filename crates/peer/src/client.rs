//! An HTTP client for a peer's non-raft endpoints, such as `/members`, `/version` and `/leases`
//! (`docs/formats/peer.md`).
//!
//! Each request has a deadline and a size limit for its response. Connections are reused. Redirects
//! are not followed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{HeaderMap, Method, StatusCode};
use http1::{Connection, RequestBody, full_body};

use crate::address::PeerUrl;
use crate::client_pool::{Origin, Pool};
pub use crate::connect::Error;
use crate::connect::{Connector, Plain};

/// A request to a peer.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    /// `GET` or `POST`.
    pub method: Method,
    /// The peer's URL.
    pub url: &'a PeerUrl,
    /// The path, which starts with `/` and may include a query.
    pub path: &'a str,
    /// Extra headers, such as `X-Etcd-Cluster-ID`, `Content-Type` and `Authorization`.
    pub headers: HeaderMap,
    /// The body, omitted if empty. It is also sent with a `GET`, as `/members/hashkv` requires.
    pub body: Bytes,
    /// The timeout of the whole request, from dialing to the end of the response.
    pub timeout: Duration,
    /// The maximum size of the response body, in bytes.
    pub response_bytes_max: usize,
}

/// A peer's response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The status, which need not be 200.
    pub status: StatusCode,
    /// All response headers.
    pub headers: HeaderMap,
    /// The whole body.
    pub body: Bytes,
}

/// An HTTP client with a connection pool. Clones share the pool.
#[derive(Clone)]
pub struct Client {
    pool: Arc<Pool>,
}

impl Client {
    /// A client that opens connections with `connector`.
    #[must_use]
    pub fn new(connector: Arc<dyn Connector>) -> Self {
        Self { pool: Pool::new(connector) }
    }

    /// Sends a request and waits for the whole response.
    ///
    /// # Errors
    /// If no response arrives in time, or its body exceeds the size limit.
    pub async fn send(&self, request: Request<'_>) -> Result<Response, Error> {
        let Request { url, timeout, .. } = request;
        let mut is_on_pooled = false;
        let exchange = async {
            let (mut connection, origin) = self.pool.take(url, timeout).await?;
            is_on_pooled = origin == Origin::Pooled;
            let mut response = connection.send(build(&request)?).await;
            // The peer may have closed an idle connection. All of these endpoints are safe to retry.
            if response.is_err() && std::mem::take(&mut is_on_pooled) {
                connection = self.pool.dial(url, timeout).await?;
                response = connection.send(build(&request)?).await;
            }
            self.finish(&request, connection, response?).await
        };
        let response = tokio::time::timeout(timeout, exchange).await;
        if response.is_err() && is_on_pooled {
            // The other idle connections to this peer are probably dead too.
            self.pool.close_idle(url);
        }
        response.unwrap_or(Err(Error::Timeout { action: "send a request to a peer" }))
    }

    /// Reads the response's body and returns the connection to the pool.
    async fn finish(
        &self,
        request: &Request<'_>,
        connection: Connection,
        response: http::Response<hyper::body::Incoming>,
    ) -> Result<Response, Error> {
        let (parts, body) = response.into_parts();
        let body = http1::read_body(body, request.response_bytes_max).await;
        let body = body.map_err(Error::Body)?;
        // This status comes from another cluster, so a retry must look up the name again.
        if parts.status != StatusCode::PRECONDITION_FAILED {
            self.pool.put(request.url, connection);
        }
        Ok(Response { status: parts.status, headers: parts.headers, body })
    }
}

impl Default for Client {
    /// A client without TLS.
    fn default() -> Self {
        Self::new(Arc::new(Plain))
    }
}

fn build(request: &Request<'_>) -> Result<http::Request<RequestBody>, http::Error> {
    let mut head = http::Request::builder()
        .method(&request.method)
        .uri(request.path)
        .header(HOST, request.url.host_header());
    if let Some(headers) = head.headers_mut() {
        headers.extend(request.headers.clone());
    }
    head.body(full_body(request.body.clone()))
}
