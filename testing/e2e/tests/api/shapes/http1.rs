//! The JSON gateway, the v2 API and the plain endpoints.

use e2e::gateway_client::base64;
use e2e::shapes::http1::{Request, shape};
use harness::GoRelease;
use serde_json::json;

use super::{Proxy, Shapes, compare, member_with_keys};

const RANGE: &str = "POST /v3/kv/range HTTP/1.1";
const WATCH: &str = "POST /v3/watch HTTP/1.1";
const KEEP_ALIVE: &str = "POST /v3/lease/keepalive HTTP/1.1";
/// Go's default, which adds the CORS headers to every response.
const GO_CORS: &str = "--cors=*";
const FORM: &[&str] = &["Content-Type: application/x-www-form-urlencoded"];
const WEBSOCKET: &[&str] = &[
    "Connection: Upgrade",
    "Upgrade: websocket",
    "Sec-WebSocket-Version: 13",
    "Sec-WebSocket-Key: b3hldGNkIHNoYXBlIGtleQ==",
];

fn request(line: &'static str, body: &str) -> Request {
    Request { line, headers: &[], body: body.to_owned(), lines: None }
}

fn record(endpoint: &str, cases: &[(&str, Request)]) -> Shapes {
    cases.iter().map(|(name, request)| ((*name).to_owned(), shape(endpoint, request))).collect()
}

fn unary_calls() -> Vec<(&'static str, Request)> {
    let get = |line, key| request(line, &json!({ "key": base64(key) }).to_string());
    let with = |headers, line| Request { headers, ..get(line, "small") };
    let old = "POST /v3/kv/range HTTP/1.0";
    let list = json!({ "key": base64("1"), "range_end": base64("2") }).to_string();
    vec![
        ("small range", get(RANGE, "small")),
        ("range of 100 kB", get(RANGE, "100k")),
        ("range of 1 MB", get(RANGE, "1m")),
        ("list of 1 MB", request(RANGE, &list)),
        ("HTTP/1.0", get(old, "small")),
        ("HTTP/1.0 with keep-alive", with(&["Connection: keep-alive"], old)),
        ("last request of a connection", with(&["Connection: close"], RANGE)),
        ("request that expects 100", with(&["Expect: 100-continue"], RANGE)),
        ("request that accepts trailers", with(&["TE: trailers"], RANGE)),
        ("error", get(RANGE, "")),
        ("malformed request", request(RANGE, "x")),
        ("wrong method", request("GET /v3/kv/range HTTP/1.1", "")),
        ("unknown path", request("POST /v3/nothing HTTP/1.1", "")),
        ("preflight", request("OPTIONS /v3/kv/range HTTP/1.1", "")),
    ]
}

fn streams() -> Vec<(&'static str, Request)> {
    let replay = |key| {
        let create = json!({ "create_request": { "key": base64(key), "start_revision": 1 } });
        Request { lines: Some(2), ..request(WATCH, &create.to_string()) }
    };
    let name = base64("elected");
    let campaign = json!({ "name": name, "lease": 7, "value": name }).to_string();
    let observe = json!({ "name": name }).to_string();
    let observe = request("POST /v3/election/observe HTTP/1.1", &observe);
    vec![
        ("watch of a past event", replay("small")),
        ("watch of 100 kB", replay("100k")),
        ("lease grant", request("POST /v3/lease/grant HTTP/1.1", r#"{"ID":7,"TTL":600}"#)),
        ("renewals", request(KEEP_ALIVE, &r#"{"ID":7}"#.repeat(20))),
        ("renewal over HTTP/1.0", request("POST /v3/lease/keepalive HTTP/1.0", r#"{"ID":7}"#)),
        ("keep-alive without a request", request(KEEP_ALIVE, "")),
        ("campaign", request("POST /v3/election/campaign HTTP/1.1", &campaign)),
        ("observer", Request { lines: Some(1), ..observe }),
        ("snapshot", request("POST /v3/maintenance/snapshot HTTP/1.1", "{}")),
        ("WebSocket", Request { headers: WEBSOCKET, ..request("GET /v3/watch HTTP/1.1", "") }),
    ]
}

/// The cases that need auth to be enabled.
fn refusals() -> Vec<(&'static str, Request)> {
    let expired = |line, body| Request { headers: &["Authorization: x.1"], ..request(line, body) };
    vec![
        ("refused call", expired(RANGE, r#"{"key":"aw=="}"#)),
        ("refused stream", expired("POST /v3/maintenance/snapshot HTTP/1.1", "{}")),
    ]
}

fn endpoints() -> Vec<(&'static str, Request)> {
    vec![
        ("health", request("GET /health HTTP/1.1", "")),
        ("health with a wrong method", request("POST /health HTTP/1.1", "")),
        ("unknown path", request("GET /nothing HTTP/1.1", "")),
    ]
}

fn v2_calls() -> Vec<(&'static str, Request)> {
    let put = |line, bytes| Request {
        headers: FORM,
        ..request(line, &format!("value={}", "v".repeat(bytes)))
    };
    let get = |line| request(line, "");
    let wait = |line, lines| Request { lines: Some(lines), ..get(line) };
    vec![
        ("put", put("PUT /v2/keys/a HTTP/1.1", 1)),
        ("put of 100 kB", put("PUT /v2/keys/b HTTP/1.1", 100_000)),
        ("get", get("GET /v2/keys/a HTTP/1.1")),
        ("get over HTTP/1.0", get("GET /v2/keys/a HTTP/1.0")),
        ("head", get("HEAD /v2/keys/a HTTP/1.1")),
        ("unescaped quotation mark", get("GET /v2/keys/a?prevValue=\"v\" HTTP/1.1")),
        ("missing key", get("GET /v2/keys/nothing HTTP/1.1")),
        ("wrong method", get("PATCH /v2/keys/a HTTP/1.1")),
        ("wait without an event", wait("GET /v2/keys/a?wait=true HTTP/1.1", 0)),
        ("wait for a past event", get("GET /v2/keys/a?wait=true&waitIndex=1 HTTP/1.1")),
        ("wait over HTTP/1.0", get("GET /v2/keys/a?wait=true&waitIndex=1 HTTP/1.0")),
        ("stream", wait("GET /v2/keys/a?wait=true&waitIndex=1&stream=true HTTP/1.1", 1)),
        ("delete", get("DELETE /v2/keys/a HTTP/1.1")),
        ("members", get("GET /v2/members HTTP/1.1")),
        ("unknown member", get("DELETE /v2/members/1 HTTP/1.1")),
        ("machines", get("GET /v2/machines HTTP/1.1")),
        ("statistics", get("GET /v2/stats/self HTTP/1.1")),
        ("auth status", get("GET /v2/auth/enable HTTP/1.1")),
    ]
}

#[test]
fn json_gateway_has_gos_shape() {
    compare("gateway", &GoRelease::V3_5.etcd().unwrap(), |program| {
        let member = member_with_keys(program, &[GO_CORS]);
        record(&member.endpoint(), &[unary_calls(), streams()].concat())
    });
}

/// Go 3.5 gives a refused snapshot another status.
#[test]
#[ignore = "third-party programs"]
fn refusals_of_the_json_gateway_have_gos_shape() {
    compare("gateway", &GoRelease::V3_7.etcd().unwrap(), |program| {
        let member =
            e2e::Member::started("shapes", program.to_owned(), &["--bcrypt-cost=4", GO_CORS]);
        e2e::gateway_client::enable_auth(&member, "password");
        record(&member.endpoint(), &refusals())
    });
}

#[test]
fn v2_api_has_gos_shape() {
    compare("v2", &GoRelease::V3_5.etcd().unwrap(), |program| {
        let member = e2e::Member::started("shapes", program.to_owned(), &["--enable-v2", GO_CORS]);
        e2e::clusters::wait_for_any_version(member.client_port());
        record(&member.endpoint(), &v2_calls())
    });
}

#[test]
fn endpoints_have_gos_shape() {
    compare("endpoint", &GoRelease::V3_5.etcd().unwrap(), |program| {
        let member = e2e::Member::started("shapes", program.to_owned(), &[GO_CORS]);
        let mut cases = endpoints();
        cases.push(("version", request("GET /version HTTP/1.1", "")));
        let mut shapes = record(&member.endpoint(), &cases);

        let proxy = Proxy::start(program, &member);
        for (name, shape) in record(&proxy.endpoint, &endpoints()) {
            shapes.push((format!("{name} at a proxy"), shape));
        }
        shapes
    });
}
