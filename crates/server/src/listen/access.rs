//! The checks that precede every HTTP request on a client listener (Go's `accessController`): the
//! host whitelist and CORS.
//!
//! Does not see gRPC calls, and does not authorize users.

use config::Config;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST,
    ORIGIN,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};
use httpd::{Reply, reply};

/// `--cors` and `--host-whitelist`.
pub struct AccessControl {
    origins: AllowList,
    hosts: AllowList,
}

/// Exact strings. A list that is empty or contains `*` allows everything.
struct AllowList(Vec<String>);

impl AllowList {
    fn allows_all(&self) -> bool {
        self.0.is_empty() || self.contains(b"*")
    }

    fn contains(&self, value: &[u8]) -> bool {
        self.0.iter().any(|allowed| allowed.as_bytes() == value)
    }
}

/// `--cors` requires a port, but browsers leave out the scheme's default one.
fn as_browsers_send(origin: &str) -> &str {
    let default_port = if origin.starts_with("https://") { ":443" } else { ":80" };
    origin.strip_suffix(default_port).unwrap_or(origin)
}

impl AccessControl {
    pub fn new(config: &Config) -> Self {
        let origins = config.cors.iter().flat_map(|origin| [&**origin, as_browsers_send(origin)]);
        let origins = AllowList(origins.map(str::to_owned).collect());
        Self { origins, hosts: AllowList(config.host_whitelist.clone()) }
    }

    /// The response to a plain-text request for a host outside the whitelist, which may be a DNS
    /// rebinding attack. TLS needs no such check, because the browser verifies the host name.
    pub fn refuse_host(&self, request: &Parts) -> Option<Reply> {
        if self.hosts.allows_all() {
            return None;
        }

        let header = || request.headers.get(HOST)?.to_str().ok();
        let authority = request.uri.authority().map(http::uri::Authority::as_str);
        let host = without_port(authority.or_else(header).unwrap_or_default());
        if self.hosts.contains(host.as_bytes()) {
            return None;
        }

        tracing::warn!(host, "rejecting HTTP request to prevent DNS rebinding attacks");
        let text = format!(
            "etcd received your request, but the Host header was unrecognized.\n\
             Use TLS, or allow the host with --host-whitelist {host:?}.\n\
             This check prevents DNS rebinding attacks (CVE-2018-5702)."
        );
        Some(reply::error(StatusCode::MISDIRECTED_REQUEST, &text))
    }

    /// The `Access-Control-Allow-Origin` of the response, if the request's origin is allowed.
    pub fn allowed_origin(&self, request: &Parts) -> Option<HeaderValue> {
        if self.origins.allows_all() {
            return Some(HeaderValue::from_static("*"));
        }
        request
            .headers
            .get(ORIGIN)
            .filter(|origin| self.origins.contains(origin.as_bytes()))
            .cloned()
    }
}

pub fn add_cors_headers(headers: &mut HeaderMap, origin: HeaderValue) {
    let methods = HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE");
    let request_headers = HeaderValue::from_static("accept, content-type, authorization");
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, methods);
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, request_headers);
}

/// The response to a gateway client that would expect its certificate to identify it.
pub fn refuse_common_name() -> Reply {
    let text = "CommonName of client sending a request against gateway will be ignored and not \
                used as expected";
    reply::error(StatusCode::BAD_REQUEST, text)
}

/// The host of `host:port` or `[host]:port`. Like Go, returns anything else unchanged.
fn without_port(authority: &str) -> &str {
    let Some((host, _port)) = authority.rsplit_once(':') else { return authority };
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address,
        None if host.contains([':', '[', ']']) => authority,
        None => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_matches_without_its_default_port() {
        let config = config::from_flags(["--cors=https://a:443,http://b:80,http://c:443"]).unwrap();
        let access = AccessControl::new(&config);
        let is_allowed = |origin: &str| {
            let request = http::Request::builder().header(ORIGIN, origin).body(()).unwrap();
            access.allowed_origin(&request.into_parts().0).is_some()
        };
        assert!(
            ["https://a", "https://a:443", "http://b", "http://c:443"].map(is_allowed) == [true; 4]
        );
        assert!(["http://a", "https://b", "http://c"].map(is_allowed) == [false; 3]);
    }
}
