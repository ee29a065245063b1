//! Builds responses. Every response of the console has the same security headers.

use bytes::Bytes;
use http::header::{self, HeaderName, HeaderValue};
use http::{Response, StatusCode};
use http_body_util::Full;
use maud::Markup;

/// A response with a complete body.
pub type Reply = Response<Full<Bytes>>;

/// No script, no inline style, no frame, and nothing from another origin.
const POLICY: &str = "default-src 'none'; style-src 'self'; img-src 'self'; form-action 'self'; \
                      base-uri 'none'; frame-ancestors 'none'";

const HEADERS: [(&str, &str); 7] = [
    ("content-security-policy", POLICY),
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    // With `no-referrer`, the console's own forms would be posted with the origin `null`.
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

pub(crate) fn with_type(content_type: &'static str, body: impl Into<Bytes>) -> Reply {
    let mut reply = Response::new(Full::new(body.into()));
    for (name, value) in HEADERS.into_iter().chain([("content-type", content_type)]) {
        reply.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    reply
}

pub(crate) fn page(status: StatusCode, page: Markup) -> Reply {
    let mut reply = with_type("text/html; charset=utf-8", page.into_string());
    *reply.status_mut() = status;
    reply
}

/// A value that the browser saves and never renders.
pub(crate) fn download(value: Bytes) -> Reply {
    let attachment = HeaderValue::from_static("attachment; filename=\"value.bin\"");
    let reply = with_type("application/octet-stream", value);
    with_header(reply, header::CONTENT_DISPOSITION, attachment)
}

/// Redirects to a URL that [`crate::link`] built.
pub(crate) fn redirect(url: &str) -> Reply {
    let mut reply = with_type("text/plain; charset=utf-8", "");
    *reply.status_mut() = StatusCode::SEE_OTHER;
    with_header(reply, header::LOCATION, HeaderValue::from_str(url).expect("links are ASCII"))
}

pub(crate) fn with_header(mut reply: Reply, name: HeaderName, value: HeaderValue) -> Reply {
    reply.headers_mut().insert(name, value);
    reply
}
