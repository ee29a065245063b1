//! The access controller of the client listeners, compared with Go etcd: `--cors`,
//! `--host-whitelist` and `--enable-grpc-gateway`.

use e2e::Member;
use e2e::gateway_client::{Exchange, base64, put, start};

const CORS_HEADERS: [&str; 3] =
    ["access-control-allow-origin", "access-control-allow-methods", "access-control-allow-headers"];
const REQUESTS: [&str; 8] = [
    "POST /v3/auth/status",
    "POST /v3beta/auth/status",
    "POST /v3/kv/put",
    "OPTIONS /v3/kv/put",
    "OPTIONS /none",
    "GET /health",
    "GET /version",
    "GET /none",
];

/// oxetcd and Go etcd with the same flags.
struct Pair([Member; 2]);

impl Pair {
    fn start(flags: &[&str]) -> Self {
        let go = harness::reference().unwrap().program("etcd");
        Self([start("gateway-access", flags), Member::started("gateway-access", go, flags)])
    }

    /// Asserts that both servers agree on every request's status and CORS headers. Returns the
    /// status and the allowed origin of the first request.
    fn compare(&self, headers: &[&str]) -> (u16, Option<String>) {
        let outcomes = REQUESTS.map(|request| {
            let [found, expected] = self.0.each_ref().map(|member| {
                let head = Exchange::send(member, request, headers, b"").head();
                (head.status, CORS_HEADERS.map(|name| head.header(name).map(str::to_owned)))
            });
            assert_eq!(found, expected, "{request} {headers:?}");
            found
        });
        let [(status, [origin, ..]), ..] = outcomes;
        (status, origin)
    }
}

#[test]
fn page_of_another_site_can_neither_read_nor_write_by_default() {
    const PAGE: &str = "Origin: https://site.example";
    let member = start("gateway-access", &["--enable-v2"]);
    e2e::clusters::wait_for_any_version(member.client_port());
    put(&member, "key", "value");
    let body = format!(r#"{{"key":"{}"}}"#, base64("key"));

    let upgrade = [PAGE, "Connection: Upgrade", "Upgrade: websocket"];
    let rebound = ["Origin: http://site.example:2379", "Host: site.example:2379"];
    for (request, headers) in [
        ("POST /v3/kv/range", &[PAGE][..]),
        ("POST /v3/kv/deleterange", &[PAGE]),
        ("POST /v3beta/kv/deleterange", &["Origin: null"]),
        ("POST /%763/kv/deleterange", &[PAGE]),
        ("POST /v3/kv/deleterange", &rebound),
        ("GET /v3/watch", &upgrade),
        ("POST /v2/keys/queue?value=v", &[PAGE]),
    ] {
        let mut refused = Exchange::send(&member, request, headers, b"");
        let head = refused.head();
        assert_eq!((head.status, head.header(CORS_HEADERS[0])), (403, None), "{request}");
        let text: String = std::iter::from_fn(|| refused.line()).collect();
        assert!(text.contains("--cors"), "{request}: {text}");
    }
    let head = Exchange::send(&member, "GET /metrics", &[PAGE], b"").head();
    assert_eq!((head.status, head.header(CORS_HEADERS[0])), (200, None));

    let peer = format!("127.0.0.1:{}", member.peer_port());
    assert_eq!(Exchange::send(&peer, "POST /leases", &[PAGE], b"").head().status, 403);

    // A WebSocket library names the member itself.
    let own = ["Origin: http://localhost:2379", "Host: localhost:2379"];
    for headers in [&[][..], &["Host: b.example"], &own] {
        let mut served = Exchange::send(&member, "POST /v3/kv/range", headers, body.as_bytes());
        assert_eq!(served.head().status, 200, "{headers:?}");
        assert!(served.line().unwrap().contains(&base64("value")), "{headers:?}");
    }
}

#[test]
fn an_asterisk_allows_every_origin() {
    let pair = Pair::start(&["--cors=*"]);
    for headers in [&[][..], &["Origin: http://a.example", "Host: b.example"]] {
        assert_eq!(pair.compare(headers), (200, Some("*".to_owned())));
    }
}

#[test]
fn only_listed_origins_are_served() {
    let pair = Pair::start(&["--cors=http://a.example:80,https://b.example:8443"]);
    for origin in ["http://a.example:80", "https://b.example:8443"] {
        assert_eq!(pair.compare(&[&format!("Origin: {origin}")]), (200, Some(origin.to_owned())));
    }
    for origin in ["https://b.example", "http://A.example:80", "http://c.example:80", "*", "null"] {
        // Go executes the request, and only hides the response from the page.
        let outcomes = pair.0.each_ref().map(|member| {
            let head =
                Exchange::send(member, REQUESTS[0], &[&format!("Origin: {origin}")], b"").head();
            (head.status, head.header(CORS_HEADERS[0]).is_some())
        });
        assert_eq!(outcomes, [(403, false), (200, false)], "{origin}");
    }
    assert_eq!(pair.compare(&[]), (200, None));
    // Browsers leave out a default port. Go then matches nothing.
    let allowed = pair.0.each_ref().map(|member| {
        let head = Exchange::send(member, REQUESTS[0], &["Origin: http://a.example"], b"").head();
        head.header(CORS_HEADERS[0]).map(str::to_owned)
    });
    assert_eq!(allowed, [Some("http://a.example".to_owned()), None]);
}

#[test]
fn hosts_outside_the_whitelist_get_421() {
    let pair = Pair::start(&["--host-whitelist=127.0.0.1,etcd.example,::1", "--cors=*"]);
    for host in ["127.0.0.1", "etcd.example", "etcd.example:2379", "etcd.example:", "[::1]:2379"] {
        assert_eq!(pair.compare(&[&format!("Host: {host}")]).0, 200, "{host}");
    }
    for host in
        ["localhost:2379", "ETCD.example", "etcd.example.evil", "[::1]", "etcd.example:1:2", ""]
    {
        assert_eq!(pair.compare(&[&format!("Host: {host}")]), (421, None), "{host}");
    }
    let upgrade = ["Host: evil.example", "Connection: Upgrade", "Upgrade: websocket"];
    let mut refused = Exchange::open(&pair.0[0], "GET /v3/watch", &upgrade);
    assert_eq!(refused.head().status, 421);
    let text: String = std::iter::from_fn(|| refused.line()).collect();
    assert!(text.contains("--host-whitelist \"evil.example\""), "{text}");
}

#[test]
fn the_gateway_can_be_disabled() {
    assert_eq!(Pair::start(&["--enable-grpc-gateway=false", "--cors=*"]).compare(&[]).0, 404);
}
