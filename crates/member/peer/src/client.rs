//! An HTTP client for a peer's non-raft endpoints, such as `/members`, `/version` and `/leases`
//! (`docs/dev/formats/peer.md`).
//!
//! Each request has a deadline and a size limit for its response. Connections are reused. Redirects
//! are not followed.
//!
//! Invariant: a request that times out or is cancelled does not cost a working connection. Lease
//! renewals depend on the open connections while no new one can be dialed.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use dial::http1::{Connection, RequestBody, full_body};
use http::header::HOST;
use http::{HeaderMap, Method, StatusCode};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::address::PeerUrl;
use crate::client_pool::{Origin, Pool};
pub use crate::connect::Error;
use crate::connect::{Connector, Plain};
use crate::limits::DIAL_TIMEOUT;

/// How long a connection waits for the response to an abandoned request, unless a new connection
/// replaces it sooner.
const LATE_RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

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
        let has_timed_out = AtomicBool::new(false);
        let mut attempts = pin!(async {
            let (connection, origin) = self.pool.take(request.url, request.timeout).await?;
            let response = self.send_on(connection, &request, &has_timed_out).await;

            // The peer may have closed an idle connection. All of these endpoints are safe to
            // retry.
            if origin == Origin::Pooled && matches!(response, Err(Error::Http(_))) {
                let connection = self.pool.dial(request.url, request.timeout).await?;
                return self.send_on(connection, &request, &has_timed_out).await;
            }
            response
        });

        // `attempts` is only borrowed, so that it is dropped after the flag is set.
        let response = timeout(request.timeout, &mut attempts).await;
        has_timed_out.store(response.is_err(), Relaxed);
        response.unwrap_or(Err(Error::Timeout { action: "send a request to a peer" }))
    }

    async fn send_on(
        &self,
        connection: Connection,
        request: &Request<'_>,
        has_timed_out: &AtomicBool,
    ) -> Result<Response, Error> {
        let exchange = exchange(connection, build(request)?, request.response_bytes_max);
        let mut in_flight =
            InFlight { pool: &self.pool, url: request.url, has_timed_out, exchange: None };
        let result = in_flight.exchange.insert(Box::pin(exchange)).await;
        // The exchange has finished, so the guard has nothing to recover.
        in_flight.exchange = None;

        let (connection, response) = result?;
        if is_reusable(&response) {
            self.pool.put(request.url, connection);
        }
        Ok(response)
    }
}

/// A running [`exchange`].
type Exchange = Pin<Box<dyn Future<Output = Result<(Connection, Response), Error>> + Send>>;

/// Sends a request and reads the whole response, after which the connection is free.
async fn exchange(
    mut connection: Connection,
    request: http::Request<RequestBody>,
    response_bytes_max: usize,
) -> Result<(Connection, Response), Error> {
    let (head, body) = connection.send(request).await?.into_parts();
    let body = dial::http1::read_body(body, response_bytes_max).await.map_err(Error::Body)?;
    Ok((connection, Response { status: head.status, headers: head.headers, body }))
}

/// Status 412 comes from another cluster, so a retry must look up the name again.
fn is_reusable(response: &Response) -> bool {
    response.status != StatusCode::PRECONDITION_FAILED
}

/// Passes an exchange to [`recover`] if its request is dropped first.
struct InFlight<'a> {
    pool: &'a Arc<Pool>,
    url: &'a PeerUrl,
    /// False if the request was cancelled.
    has_timed_out: &'a AtomicBool,
    /// `None` once it has finished.
    exchange: Option<Exchange>,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        if let Some(exchange) = self.exchange.take()
            && let Ok(runtime) = Handle::try_current()
        {
            let has_timed_out = self.has_timed_out.load(Relaxed);
            runtime.spawn(recover(
                Arc::clone(self.pool),
                self.url.clone(),
                exchange,
                has_timed_out,
            ));
        }
    }
}

/// Gives the pool a connection for that of an abandoned request: the same one once its response has
/// arrived, or a new one if that is dialed first.
async fn recover(pool: Arc<Pool>, url: PeerUrl, exchange: Exchange, has_timed_out: bool) {
    tokio::select! {
        biased;
        late = timeout(LATE_RESPONSE_TIMEOUT, exchange) => {
            if let Ok(Ok((connection, response))) = late
                && is_reusable(&response)
            {
                pool.put(&url, connection);
            }
        }
        Ok(replacement) = pool.dial(&url, DIAL_TIMEOUT) => {
            if has_timed_out {
                // The idle connections to this peer are probably dead too.
                pool.close_idle(&url);
            }
            pool.put(&url, replacement);
        }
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
