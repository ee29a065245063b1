//! Single requests to the other endpoints of a peer: `/members`, `/version`, `/leases` and the like
//! (spec/peer.md 5.7).
//!
//! Each request has a deadline and a limit for its response. Connections are reused. Redirects are
//! not followed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::{BodyExt, Limited};

use crate::address::PeerUrl;
pub use crate::connect::Error;
use crate::connect::{Connection, Connector, Plain, RequestBody};
use crate::exchange::whole;
use crate::pool::Pool;

/// A request to a peer.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    /// `GET` or `POST`.
    pub method: Method,
    /// The peer.
    pub url: &'a PeerUrl,
    /// Begins with `/`; may have a query.
    pub path: &'a str,
    /// `X-Etcd-Cluster-ID`, `Content-Type`, `Authorization` and the like.
    pub headers: HeaderMap,
    /// Sent also with a `GET`, as `/members/hashkv` wants it; left out when empty.
    pub body: Bytes,
    /// How long all of it may take.
    pub timeout: Duration,
    /// How large the answer's body may be.
    pub answer_bytes_max: usize,
}

/// What a peer answered.
#[derive(Clone, Debug)]
pub struct Answer {
    /// Also other ones than 200.
    pub status: StatusCode,
    /// All of them.
    pub headers: HeaderMap,
    /// The whole body.
    pub body: Bytes,
}

/// Sends requests.
#[derive(Clone)]
pub struct Client {
    connector: Arc<dyn Connector>,
    pool: Arc<Pool>,
}

impl Client {
    /// A client over connections of a kind.
    #[must_use]
    pub fn new(connector: Arc<dyn Connector>) -> Self {
        Self { connector, pool: Arc::default() }
    }

    /// Sends a request and waits for the whole answer.
    ///
    /// # Errors
    /// If there is no answer in time, or it is larger than it may be.
    pub async fn send(&self, request: Request<'_>) -> Result<Answer, Error> {
        let response = tokio::time::timeout(request.timeout, self.exchange(&request)).await;
        let response = response.unwrap_or(Err(Error::Timeout { action: "ask a peer" }));
        if response.is_err() {
            // The other idle connections to this peer are probably dead too.
            self.pool.clear(request.url);
        }
        response
    }

    async fn exchange(&self, request: &Request<'_>) -> Result<Answer, Error> {
        // The peer may have closed an idle connection. All of these endpoints are safe to retry.
        if let Some(mut connection) = self.pool.take(request.url)
            && let Ok(response) = connection.send(build(request)?).await
        {
            return self.finish(request, connection, response).await;
        }
        let mut connection =
            Connection::open(&*self.connector, request.url, request.timeout).await?;
        let response = connection.send(build(request)?).await?;
        self.finish(request, connection, response).await
    }

    /// Reads the response's body and returns the connection to the pool.
    async fn finish(
        &self,
        request: &Request<'_>,
        connection: Connection,
        response: http::Response<hyper::body::Incoming>,
    ) -> Result<Answer, Error> {
        let (parts, body) = response.into_parts();
        let body = Limited::new(body, request.answer_bytes_max).collect().await;
        let body = body.map_err(Error::Body)?.to_bytes();
        self.pool.put(request.url, connection);
        Ok(Answer { status: parts.status, headers: parts.headers, body })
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
    head.body(whole(request.body.clone()))
}
