//! The checks that precede every HTTP request on a client listener (Go's `accessController`): the
//! host whitelist and CORS.
//!
//! A browser sends a `POST` and opens a WebSocket for any page, whatever the CORS headers say. So,
//! unlike Go, a route with data refuses the request itself.
//!
//! Does not see gRPC calls, and does not authorize users.

use std::net::IpAddr;

use config::Config;
use go_format::{Scheme, UrlParts, split_host_port};
use http::header::{
    ACCEPT_LANGUAGE, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, HOST, ORIGIN, USER_AGENT,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};
use httpd::{Reply, reply};

/// `--cors` and `--host-whitelist`.
pub struct AccessControl {
    origins: AllowList,
    hosts: AllowList,
    /// The host names that no other site can point at this server.
    own_names: Vec<String>,
}

/// Exact strings. A list that contains `*` allows everything.
struct AllowList(Vec<String>);

impl AllowList {
    fn allows_all(&self) -> bool {
        self.contains(b"*")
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

        let advertised = config.advertise_client_urls.iter().chain(&config.advertise_peer_urls);
        let mut own_names = vec!["localhost".to_owned()];
        own_names.extend(advertised.map(|url| url.hostname().to_owned()));
        own_names.extend(config.host_whitelist.iter().cloned());

        Self { origins, hosts: AllowList(config.host_whitelist.clone()), own_names }
    }

    /// The response to a plain-text request for a host outside the whitelist, which may be a DNS
    /// rebinding attack. TLS needs no such check, because the browser verifies the host name.
    pub fn refuse_host(&self, request: &Parts) -> Option<Reply> {
        if self.hosts.0.is_empty() || self.hosts.allows_all() {
            return None;
        }

        let host = without_port(authority(request));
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

    /// The response to a plain-text request for the console, or a browser's for the v2 API, under a
    /// name that another site may have pointed at this server. Such a page sends no `Origin` with
    /// a `GET`.
    pub fn refuse_foreign_host(&self, request: &Parts, is_console: bool) -> Option<Reply> {
        let host = without_port(authority(request));
        let is_checked =
            is_console || (is_from_browser(request) && self.allowed_origin(request).is_none());
        if !is_checked || host.is_empty() || self.is_own_host(host) {
            return None;
        }

        tracing::warn!(host, "rejecting HTTP request to prevent DNS rebinding attacks");
        // A list without the star would refuse the other clients that use a name.
        let mut hosts =
            if self.hosts.0.is_empty() { vec!["*".into()] } else { self.hosts.0.clone() };
        hosts.push(host.to_owned());
        let text = format!(
            "etcd received your request, but the Host header was unrecognized.\n\
             Use TLS or an IP address. If the name is yours, set --host-whitelist={}\n\
             This check keeps web pages of other sites from reading keys.",
            display::shell_word(hosts.join(","))
        );
        Some(reply::error(StatusCode::MISDIRECTED_REQUEST, &text))
    }

    /// The response to a request that a page of an unlisted origin has made.
    pub fn refuse_origin(&self, request: &Parts, is_tls: bool) -> Option<Reply> {
        let origin = String::from_utf8_lossy(request.headers.get(ORIGIN)?.as_bytes());
        if self.allowed_origin(request).is_some() || self.is_own(&origin, request, is_tls) {
            return None;
        }

        tracing::warn!(%origin, "rejecting HTTP request from an origin that is not in --cors");
        let text = format!(
            "etcd received your request, but its Origin header {origin:?} is not allowed.\n\
             Add the origin with its port to --cors, or send no Origin header.\n\
             This check keeps web pages of other sites from using etcd."
        );
        Some(reply::error(StatusCode::FORBIDDEN, &text))
    }

    /// Whether `origin` is this server itself, as WebSocket libraries send it.
    fn is_own(&self, origin: &str, request: &Parts, is_tls: bool) -> bool {
        let parts = UrlParts::of_url(origin);
        let of_origin = parts.address;
        if !parts.has_authority || !of_origin.eq_ignore_ascii_case(authority(request)) {
            return false;
        }

        let host = without_port(of_origin);
        if is_tls {
            // Without a port, an `http` origin is the server at port 80.
            return parts.known_scheme() != Some(Scheme::Http) || host != of_origin;
        }

        // After DNS rebinding, another site's page has an equal origin too, but under that site's
        // name.
        self.is_own_host(host)
    }

    /// Whether no other site can point `host` at this server.
    fn is_own_host(&self, host: &str) -> bool {
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || self.own_names.iter().any(|name| name.eq_ignore_ascii_case(host))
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

/// Whether a browser may have sent a plain-text request. A page can replace `User-Agent` in some
/// browsers, but cannot remove `Accept-Language`. Node's `fetch` sends that too, together with
/// `Sec-Fetch-Mode`, which browsers send only over TLS and to `localhost`.
fn is_from_browser(request: &Parts) -> bool {
    let headers = &request.headers;
    headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
        || (headers.contains_key(ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode"))
}

/// The `host:port` that the request is for; empty if it names none.
fn authority(request: &Parts) -> &str {
    let header = || request.headers.get(HOST)?.to_str().ok();
    request.uri.authority().map(http::uri::Authority::as_str).or_else(header).unwrap_or_default()
}

/// The host of `host:port` or `[host]:port`. Like Go, returns anything else unchanged.
fn without_port(authority: &str) -> &str {
    split_host_port(authority).map_or(authority, |(host, _)| host)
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

    #[test]
    fn origin_equal_to_the_host_passes_unless_dns_rebinding_could_cause_it() {
        let flags = ["--advertise-client-urls=http://etcd.test:1", "--host-whitelist=*,front.test"];
        let access = AccessControl::new(&config::from_flags(flags).unwrap());

        for (origin, host, passes_plain, passes_tls) in [
            ("http://localhost:1", "localhost:1", true, true),
            ("ws://127.0.0.1:1", "127.0.0.1:1", true, true),
            ("http://[::1]:1", "[::1]:1", true, true),
            ("https://[::1]", "[::1]", true, true),
            ("http://etcd.test:1", "ETCD.test:1", true, true),
            ("https://front.test", "front.test", true, true),
            ("http://front.test", "front.test", true, false),
            ("https://other.test:1", "other.test:1", false, true),
            ("http://localhost.other.test:1", "localhost.other.test:1", false, true),
            ("http://127.0.0.1.other.test:1", "127.0.0.1.other.test:1", false, true),
            ("http://localhost:2", "localhost:1", false, false),
            ("http://localhost", "localhost:1", false, false),
            ("https://other.test", "localhost:1", false, false),
            ("null", "localhost:1", false, false),
            ("", "", false, false),
        ] {
            let request = http::Request::builder().header(ORIGIN, origin).header(HOST, host);
            let (head, ()) = request.body(()).unwrap().into_parts();
            let passes = [false, true].map(|is_tls| access.refuse_origin(&head, is_tls).is_none());
            assert_eq!(passes, [passes_plain, passes_tls], "{origin} at {host}");
        }
    }
}
