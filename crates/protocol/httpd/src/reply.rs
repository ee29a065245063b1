//! Responses with the headers and texts of Go's `net/http`.

use bytes::Bytes;
use http::header::{ALLOW, CONTENT_ENCODING, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::Full;

use crate::gzip;

/// A response with a complete body.
pub type Reply = Response<Full<Bytes>>;

const PLAIN: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
const JSON: HeaderValue = HeaderValue::from_static("application/json");
const NOSNIFF: HeaderValue = HeaderValue::from_static("nosniff");

fn reply(status: StatusCode, content_type: HeaderValue, body: String) -> Reply {
    let mut reply = Response::new(Full::new(Bytes::from(body)));
    *reply.status_mut() = status;
    reply.headers_mut().insert(CONTENT_TYPE, content_type);
    reply
}

/// 200 with text.
pub(crate) fn text(body: String) -> Reply {
    let mut reply = reply(StatusCode::OK, PLAIN, body);
    reply.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, NOSNIFF);
    reply
}

/// 200 with metrics in the Prometheus text format, compressed if the request accepts gzip.
pub async fn metrics(request: &Parts, body: Bytes) -> Reply {
    let kind = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";
    let mut reply = Response::new(Full::new(body.clone()));
    if gzip::is_accepted(&request.headers)
        && let Some(compressed) = gzip::compress(body).await
    {
        *reply.body_mut() = Full::from(compressed);
        reply.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    reply
}

/// 200 with the content type `application/json`.
pub(crate) fn json(body: String) -> Reply {
    reply(StatusCode::OK, JSON, body)
}

/// 200 with the content type `application/json` and a charset.
pub(crate) fn json_utf8(body: String) -> Reply {
    reply(StatusCode::OK, HeaderValue::from_static("application/json; charset=utf-8"), body)
}

/// 200 with a body whose content type Go sniffs, which yields plain text.
pub(crate) fn sniffed(body: String) -> Reply {
    reply(StatusCode::OK, PLAIN, body)
}

/// A plain-text response without a trailing newline.
pub(crate) fn bare(status: StatusCode, text: &str) -> Reply {
    reply(status, PLAIN, text.to_owned())
}

/// An error response: the text with a trailing newline.
pub fn error(status: StatusCode, text: &str) -> Reply {
    let mut reply = reply(status, PLAIN, format!("{text}\n"));
    reply.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, NOSNIFF);
    reply
}

/// 503 for a request that was not executed. Its header makes the v2 proxy try another member.
pub fn out_of_service(error: &service::Error) -> Reply {
    let code = error.code.number();
    let message = go_format::json::string(&error.message);
    let body = format!(r#"{{"code":{code},"message":{message}}}"#);
    let mut reply = reply(StatusCode::SERVICE_UNAVAILABLE, JSON, body);
    reply.headers_mut().insert("x-etcd-out-of-service", HeaderValue::from_static("true"));
    reply
}

/// 404.
pub fn not_found() -> Reply {
    error(StatusCode::NOT_FOUND, "404 page not found")
}

/// 405 for a path that accepts only GET.
pub fn only_get() -> Reply {
    let mut reply = error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    reply.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
    reply
}
