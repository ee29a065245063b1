//! Forwards a request to the first endpoint that responds, and a write to the first that it reaches.

use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::header::{ALLOW, CONTENT_TYPE, EXPECT, HOST};
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body::Body;
use http_body_util::{BodyExt, Either, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use serde_json::json;
use service::Retry;
use telemetry::Registry;

use crate::proxy::Dialer;
use crate::proxy::director::{Director, Endpoint};
use crate::proxy::metrics::Metrics;

/// The largest request body, in bytes. A body is buffered so that it can be sent to the next
/// endpoint. Members accept v2 forms of up to 10 MiB.
const BODY_BYTES_MAX: usize = 32 << 20;

/// The path at which the proxy lists its available endpoints.
const CONFIG_PATH: &str = "/v2/config/local/proxy";

const FORWARDED_FOR: &str = "x-forwarded-for";
/// Marks the response of a member that has not executed the request.
const OUT_OF_SERVICE: &str = "x-etcd-out-of-service";
/// Makes a member that is out of service send that response. Otherwise it resets the connection,
/// which leaves the outcome of a write unknown.
const ACCEPT_REFUSAL: &str = "x-etcd-accept-refusal";
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// The headers that concern one connection, and are not forwarded in either direction.
const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "te",
    "trailers",
    "transfer-encoding",
    "upgrade",
];

macro_rules! gateway_paths {
    ($($service:literal { $(
        $method:ident($grpc_name:literal, $kind:tt, $rule:tt, $retry:tt, [$($path:literal),*])
        $(=> $name:ident($request:ty) -> $reply:ty, $handler:path, $proxy:ident)?;
    )* })*) => {
        /// The paths of the JSON gateway, where reads use `POST` too.
        const GATEWAY_PATHS: &[(&str, Retry)] = &[$($($(($path, Retry::$retry),)*)*)*];
    };
}

service::with_rpc_table!(gateway_paths);

/// The proxy's own response, or a member's, which is streamed.
pub type ResponseBody = Either<Full<Bytes>, Incoming>;

type BoxError = Box<dyn Error + Send + Sync>;

/// The reverse proxy. It has no endpoints until a [`Refresher`](crate::proxy::Refresher) finds them.
pub struct Proxy {
    pub(super) director: Arc<Director>,
    metrics: Metrics,
}

impl Proxy {
    /// `dialer` dials the members' client URLs. An endpoint that fails is skipped for
    /// `failure_wait`.
    #[must_use]
    pub fn new(dialer: Dialer, failure_wait: Duration, registry: &Registry) -> Self {
        let director = Arc::new(Director::new(dialer, failure_wait));
        Self { director, metrics: Metrics::new(registry) }
    }

    /// Handles a request from `client`, which is `None` on a unix socket. Dropping the future or
    /// the response's body cancels the request at the member.
    pub async fn call(
        &self,
        mut head: Parts,
        body: impl Body<Data = Bytes, Error: Into<BoxError>>,
        client: Option<IpAddr>,
    ) -> Response<ResponseBody> {
        if head.uri.path() == CONFIG_PATH {
            return self.list_endpoints(&head.method);
        }

        self.metrics.incoming.with(&[head.method.as_str()]).inc();
        let body = match Limited::new(body, BODY_BYTES_MAX).collect().await {
            Ok(body) => body.to_bytes(),
            Err(error) if error.is::<LengthLimitError>() => {
                let message = format!("request body exceeds {BODY_BYTES_MAX} bytes");
                return failure(StatusCode::PAYLOAD_TOO_LARGE, &message);
            }
            Err(error) => {
                let message = format!("failed to read request body: {error}");
                return failure(StatusCode::INTERNAL_SERVER_ERROR, &message);
            }
        };

        rewrite_headers(&mut head, client);
        self.forward(&head, &body).await
    }

    /// Tries the available endpoints in turn, and returns the first response of a member in
    /// service.
    async fn forward(&self, head: &Parts, body: &Bytes) -> Response<ResponseBody> {
        let method = head.method.as_str();
        let started = Instant::now();
        let count_drop = |cause| self.metrics.dropped.with(&[method, cause]).inc();

        let endpoints = self.director.available();
        if endpoints.is_empty() {
            count_drop("zero_endpoints");
            return failure(StatusCode::SERVICE_UNAVAILABLE, "zero endpoints currently available");
        }

        for endpoint in endpoints.iter().filter(|endpoint| !endpoint.member.is_hung()) {
            let request = match request_for(endpoint, head, body) {
                Ok(request) => request,
                Err(error) => return failure(StatusCode::BAD_REQUEST, &error.to_string()),
            };

            match endpoint.client.request(request).await {
                Ok(response) if response.headers().contains_key(OUT_OF_SERVICE) => {
                    endpoint.mark_failed();
                }
                Ok(mut response) => {
                    self.metrics.handled.with(&[method, response.status().as_str()]).inc();
                    self.metrics
                        .handling_seconds
                        .with(&[method])
                        .observe_duration(started.elapsed());
                    remove_hop_by_hop(response.headers_mut());
                    return response.map(Either::Right);
                }
                Err(error) => {
                    count_drop("failed_sending_request");
                    // The member may have executed the request, or may do so later.
                    let may_have_arrived = !error.is_connect();
                    let error = root_cause(&error);
                    tracing::info!(url = %endpoint.url, error, "failed to direct request");
                    endpoint.mark_failed();
                    if may_have_arrived && !is_repeatable(head) {
                        return failure(StatusCode::BAD_GATEWAY, &error);
                    }
                }
            }
        }

        count_drop("failed_getting_response");
        let message = format!("unable to get response from {} endpoint(s)", endpoints.len());
        failure(StatusCode::BAD_GATEWAY, &message)
    }

    fn list_endpoints(&self, method: &Method) -> Response<ResponseBody> {
        if method != Method::GET {
            let text = "Method Not Allowed\n".to_owned();
            let mut response = respond(StatusCode::METHOD_NOT_ALLOWED, PLAIN_TEXT, text);
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
            return response;
        }
        let urls: Vec<_> = self.director.available().iter().map(|it| it.url.to_string()).collect();
        respond(StatusCode::OK, PLAIN_TEXT, format!("{}\n", json!({ "endpoints": urls })))
    }
}

/// Whether a request may reach a second member. v2's `PUT` and `DELETE` may not: each has an event,
/// and a repeated comparison fails against the first write.
fn is_repeatable(head: &Parts) -> bool {
    let path = head.uri.path().replacen("/v3beta/", "/v3/", 1);
    head.method.is_safe() || GATEWAY_PATHS.contains(&(path.as_str(), Retry::Repeatable))
}

/// Prepares the client's headers for a member. `Host` stays the client's, as in Go, so that the
/// member's host whitelist still applies.
fn rewrite_headers(head: &mut Parts, client: Option<IpAddr>) {
    if !is_repeatable(head) {
        head.headers.insert(ACCEPT_REFUSAL, HeaderValue::from_static("true"));
    }

    let headers = &mut head.headers;
    remove_hop_by_hop(headers);
    // The body has already been received.
    headers.remove(EXPECT);

    if let Some(host) = head.uri.authority().and_then(|host| host.as_str().parse().ok()) {
        headers.insert(HOST, host);
    }

    // Without this header, a member would take the proxy's certificate for the client's.
    let client = client.map_or_else(|| "unknown".to_owned(), |client| client.to_string());
    let earlier = headers.get_all(FORWARDED_FOR).iter().map(HeaderValue::as_bytes);
    let chain = earlier.chain([client.as_bytes()]).collect::<Vec<_>>().join(&b", "[..]);
    if let Ok(chain) = HeaderValue::from_bytes(&chain) {
        headers.insert(FORWARDED_FOR, chain);
    }
}

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    for name in HOP_BY_HOP {
        headers.remove(name);
    }
}

fn request_for(
    endpoint: &Endpoint,
    head: &Parts,
    body: &Bytes,
) -> Result<Request<Full<Bytes>>, http::Error> {
    let path = head.uri.path_and_query().map_or("/", PathAndQuery::as_str);
    // The authority only names the pool; it is neither dialed nor sent.
    let request = Request::builder().method(&head.method).uri(format!("http://member{path}"));
    let mut request = request.body(Full::new(body.clone()))?;
    request.headers_mut().clone_from(&head.headers);
    if !head.headers.contains_key(HOST) {
        request.headers_mut().insert(HOST, endpoint.url.host_header().parse()?);
    }
    Ok(request)
}

/// hyper's errors do not print their causes.
fn root_cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// Logs a failure, and returns it in the format of the v2 API's HTTP errors.
fn failure(status: StatusCode, message: &str) -> Response<ResponseBody> {
    tracing::info!("{message}");
    let body = json!({ "message": format!("httpproxy: {message}") });
    respond(status, "application/json", body.to_string())
}

fn respond(status: StatusCode, kind: &'static str, body: String) -> Response<ResponseBody> {
    let mut response = Response::new(Either::Left(Full::from(body)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

#[cfg(test)]
#[path = "reverse_test.rs"]
mod tests;
