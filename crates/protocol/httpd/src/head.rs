//! The checks that Go's `net/http` applies before routing: it rejects malformed request heads and
//! redirects paths that are not clean.
//!
//! Does not know endpoints.

use http::header::{CONNECTION, CONTENT_TYPE, EXPECT, HOST, LOCATION, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, Version};
use percent_encoding::percent_decode_str;

use crate::reply::{self, Reply};

const CLOSE: HeaderValue = HeaderValue::from_static("close");
const HTML: HeaderValue = HeaderValue::from_static("text/html; charset=utf-8");

/// The percent-decoded path of a request.
///
/// # Errors
/// The response, if the request is malformed, is redirected or cannot match an endpoint.
pub fn path(request: &Parts) -> Result<String, Box<Reply>> {
    if let Some(reply) = refuse_malformed(request) {
        return Err(Box::new(reply));
    }

    let path = request.uri.path();
    if request.method != Method::CONNECT
        && let Some(clean) = go_format::path::redirect(path)
    {
        return Err(Box::new(moved(request, &clean)));
    }

    let segments: Vec<Vec<u8>> =
        path.split('/').map(|segment| percent_decode_str(segment).collect()).collect();
    // An encoded slash is not a separator, and no endpoint has a slash inside a segment.
    if segments.iter().any(|segment| segment.contains(&b'/')) {
        return Err(Box::new(reply::not_found()));
    }
    Ok(String::from_utf8_lossy(&segments.join(&b'/')).into_owned())
}

/// The response to a request with a malformed head.
#[must_use]
pub fn refuse_malformed(request: &Parts) -> Option<Reply> {
    let (status, text) = head_error(request)?;
    let mut reply = reply::bare(status, text);
    reply.headers_mut().insert(CONNECTION, CLOSE);
    if text.is_empty() {
        reply.headers_mut().remove(CONTENT_TYPE);
    }
    Some(reply)
}

/// The status and text for a malformed head; `None` if it is well formed.
fn head_error(request: &Parts) -> Option<(StatusCode, &'static str)> {
    let bad = |text| Some((StatusCode::BAD_REQUEST, text));
    let is_old = request.version < Version::HTTP_11;

    if request.version < Version::HTTP_2 {
        let mut hosts = request.headers.get_all(HOST).iter();
        match (hosts.next(), hosts.next()) {
            (None, _) if is_old || request.method == Method::CONNECT => {}
            (None, _) => return bad("400 Bad Request: missing required Host header"),
            (Some(_), Some(_)) => return bad("400 Bad Request: too many Host headers"),
            (Some(host), None) if host.as_bytes().iter().all(|byte| is_host_byte(*byte)) => {}
            (Some(_), None) => return bad("400 Bad Request: malformed Host header"),
        }

        let mut encodings = request.headers.get_all(TRANSFER_ENCODING).iter();
        let is_chunked = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"chunked");
        match (encodings.next(), encodings.next()) {
            (None, _) => {}
            (Some(only), None) if is_chunked(only) => {}
            _ => return Some((StatusCode::NOT_IMPLEMENTED, "Unsupported transfer encoding")),
        }

        let expected = request.headers.get(EXPECT).map(HeaderValue::as_bytes);
        if expected.is_some_and(|text| !text.eq_ignore_ascii_case(b"100-continue")) {
            return Some((StatusCode::EXPECTATION_FAILED, ""));
        }
    }

    let path = request.uri.path();
    let is_path = path.starts_with('/') || request.method == Method::CONNECT;
    if !is_path || !has_valid_escapes(path) {
        return bad("400 Bad Request");
    }
    None
}

/// Whether a byte is allowed in a `Host` header.
const fn is_host_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
        || matches!(byte, b'!' | b'$'..=b'.' | b':' | b';' | b'=')
        || matches!(byte, b'@' | b'[' | b']' | b'_' | b'~')
}

/// Whether two hexadecimal digits follow each percent sign.
fn has_valid_escapes(path: &str) -> bool {
    path.split('%').skip(1).all(|rest| {
        let digits = rest.as_bytes().get(..2);
        digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    })
}

/// Redirects the client to another path.
#[must_use]
pub fn moved(request: &Parts, path: &str) -> Reply {
    let target = match request.uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path.to_owned(),
    };
    let Ok(location) = HeaderValue::from_str(&target) else { return reply::not_found() };

    let has_body = [Method::GET, Method::HEAD].contains(&request.method);
    let escaped = target.replace('&', "&amp;").replace('\'', "&#39;");
    let link = format!("<a href=\"{escaped}\">Temporary Redirect</a>.\n\n");
    let body = if has_body { link.as_str() } else { "" };

    let mut reply = reply::bare(StatusCode::TEMPORARY_REDIRECT, body);
    reply.headers_mut().insert(LOCATION, location);
    if has_body {
        reply.headers_mut().insert(CONTENT_TYPE, HTML);
    } else {
        reply.headers_mut().remove(CONTENT_TYPE);
    }
    reply
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn parts(uri: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = Request::builder().uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).expect("a request").into_parts().0
    }

    fn status(uri: &str, headers: &[(&str, &str)]) -> u16 {
        path(&parts(uri, headers)).expect_err("a response").status().as_u16()
    }

    #[test]
    fn paths_are_decoded_and_unclean_ones_are_redirected() {
        let host = [("host", "a")];
        for (uri, expected) in [("/a", "/a"), ("/%68%20", "/h "), ("/a/", "/a/"), ("/", "/")] {
            assert_eq!(path(&parts(uri, &host)).expect("a path"), expected);
        }
        for (uri, target) in [
            ("//a", "/a"),
            ("/./a?b=1&c", "/a?b=1&c"),
            ("/x/../a/", "/a/"),
            ("/a/..", "/"),
            ("/..", "/"),
            ("//", "/"),
        ] {
            let reply = path(&parts(uri, &host)).expect_err("a response");
            assert_eq!(reply.status(), StatusCode::TEMPORARY_REDIRECT, "{uri}");
            assert_eq!(reply.headers()[LOCATION], target);
        }
        assert_eq!(status("/a%2Fb", &host), 404);
        assert_eq!(status("/%zz", &host), 400);
        assert_eq!(status("/%a", &host), 400);
        assert_eq!(status("*", &host), 400);
    }

    #[test]
    fn malformed_heads_are_rejected() {
        assert_eq!(status("/", &[]), 400);
        assert_eq!(status("/", &[("host", "a"), ("host", "a")]), 400);
        for host in ["a b", "a/b", "a\"", "a^b"] {
            assert_eq!(status("/", &[("host", host)]), 400, "{host}");
        }
        for host in ["", "a:1", "[::1]:2", "a'b"] {
            assert!(path(&parts("/", &[("host", host)])).is_ok(), "{host}");
        }
        let chunked = ("transfer-encoding", "chunked");
        assert_eq!(status("/", &[("host", "a"), chunked, chunked]), 501);
        assert_eq!(status("/", &[("host", "a"), ("transfer-encoding", "gzip, chunked")]), 501);
        assert!(path(&parts("/", &[("host", "a"), chunked])).is_ok());
        assert_eq!(status("/", &[("host", "a"), ("expect", "x")]), 417);
    }
}
