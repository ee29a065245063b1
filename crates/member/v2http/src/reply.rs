//! Responses and errors, with the statuses, headers and texts of Go etcd.

use std::convert::Infallible;
use std::fmt::Display;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use node::V2Error;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;

/// A response of the v2 API.
pub type Reply = Response<UnsyncBoxBody<Bytes, Infallible>>;

pub(crate) const JSON: &str = "application/json";
pub(crate) const PLAIN: &str = "text/plain; charset=utf-8";
pub(crate) const ETCD_INDEX: &str = "x-etcd-index";

/// The bytes that Go escapes in the path of a URL.
#[rustfmt::skip]
const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'$').remove(b'&').remove(b'+')
    .remove(b',').remove(b'/').remove(b':').remove(b';').remove(b'=').remove(b'@');

/// Why a request failed.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Failure {
    /// Sent as `{"message":...}`.
    Http(StatusCode, String),
    /// Sent with its error code and index.
    Store(v2store::Error),
}

impl Failure {
    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::Http(StatusCode::BAD_REQUEST, message.into())
    }

    /// An error that Go etcd logs and does not show to the client.
    pub(crate) fn internal(error: impl Display) -> Self {
        tracing::warn!("internal-server-error" = %error, "v2 response error");
        Self::Http(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error".to_owned())
    }

    /// The member has no room for the request.
    pub(crate) fn refused(status: proto::error::Status) -> Self {
        Self::Store(v2store::Error::new(v2store::Code::RaftInternal, status.message, 0))
    }

    pub(crate) fn into_reply(self) -> Reply {
        match self {
            Self::Http(status, message) => {
                let message = go_format::json::string(&message);
                with_type(status, JSON, format!("{{\"message\":{message}}}"))
            }
            Self::Store(error) => {
                let status = StatusCode::from_u16(error.code.http_status());
                let status = status.unwrap_or(StatusCode::BAD_REQUEST);
                let mut reply = with_type(status, JSON, error.to_json() + "\n");
                reply.headers_mut().insert(ETCD_INDEX, error.index.into());
                reply
            }
        }
    }
}

impl From<V2Error> for Failure {
    fn from(error: V2Error) -> Self {
        match error {
            V2Error::Store(error) => Self::Store(error),
            V2Error::Server(status) => Self::internal(status.message),
        }
    }
}

/// A response without a content type.
pub(crate) fn bare(status: StatusCode, body: String) -> Reply {
    let mut reply = Response::new(Full::new(Bytes::from(body)).boxed_unsync());
    *reply.status_mut() = status;
    reply
}

pub(crate) fn with_type(status: StatusCode, content_type: &'static str, body: String) -> Reply {
    let mut reply = bare(status, body);
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
}

/// A line of plain text.
pub(crate) fn text(status: StatusCode, line: &str) -> Reply {
    let mut reply = with_type(status, PLAIN, format!("{line}\n"));
    reply.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    reply
}

/// A line of JSON.
pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Reply {
    with_type(status, JSON, to_json(value) + "\n")
}

/// JSON with Go's escapes.
pub(crate) fn to_json(value: &impl Serialize) -> String {
    go_format::json::html_escape(&serde_json::to_string(value).expect("all keys are strings"))
}

/// Redirects to a decoded path.
pub(crate) fn moved(head: &Parts, path: &str) -> Reply {
    let mut target = utf8_percent_encode(path, ESCAPED_IN_PATH).to_string();
    if let Some(query) = head.uri.query().filter(|query| !query.is_empty()) {
        target = format!("{target}?{query}");
    }

    let mut reply = if matches!(head.method, Method::GET | Method::HEAD) {
        let escapes = [('&', "&amp;"), ('\'', "&#39;"), ('"', "&#34;"), ('<', "&lt;")];
        let link = escapes.iter().fold(target.clone(), |link, (from, to)| link.replace(*from, to));
        let body = format!("<a href=\"{link}\">Moved Permanently</a>.\n\n");
        with_type(StatusCode::MOVED_PERMANENTLY, "text/html; charset=utf-8", body)
    } else {
        bare(StatusCode::MOVED_PERMANENTLY, String::new())
    };

    if let Ok(location) = HeaderValue::from_str(&target) {
        reply.headers_mut().insert(LOCATION, location);
    }
    reply
}
