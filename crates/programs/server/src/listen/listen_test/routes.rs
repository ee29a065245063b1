//! Every listener against every kind of route, over both versions of HTTP.

use service::Method;
use tls::Protocol::{self, Http1, Http2};

use super::http_client::{Client, Request};
use super::site::{ALLOWED_ORIGIN, CLIENT, Listener, Security, Site, listeners};
use crate::listen::router::{Call, Traffic};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Grpc,
    Json,
    WebSocket,
    V2,
    Console,
    Profiles,
    Variables,
    Version,
    /// `/metrics` and `/health`.
    Monitoring,
    /// `/livez` and `/readyz`.
    Probes,
    ProxyMonitoring,
    ProxyEndpoints,
    Peer,
}

/// A new handler of the router does not compile until it has a kind.
const _: fn(&Call) -> Kind = |call| match call {
    Call::Gateway { .. } => Kind::Json,
    Call::V2 { .. } => Kind::V2,
    Call::Console { .. } => Kind::Console,
    Call::Endpoint => Kind::Monitoring,
};

/// The table. A listener must refuse every other kind.
fn served_by(listener: Listener) -> Vec<Kind> {
    use Kind::*;

    let http = &[Json, V2, Console, Profiles, Variables, Version, Monitoring, Probes][..];
    match listener {
        CLIENT | Listener::TcpProxy => [http, &[WebSocket, Grpc]].concat(),
        Listener::Member(Traffic::Grpc) => vec![Grpc],
        Listener::Member(Traffic::Http) => [http, &[WebSocket]].concat(),
        Listener::Member(Traffic::Metrics) => vec![Monitoring, Probes],
        Listener::Minimal => vec![Grpc, Variables, Version, Monitoring, Probes],
        Listener::Peer => vec![Peer, Version],
        Listener::V2Proxy | Listener::ReadOnlyV2Proxy => [http, &[ProxyEndpoints]].concat(),
        Listener::GrpcProxy => vec![Grpc, Profiles, Monitoring, ProxyMonitoring],
        Listener::GrpcProxyMetrics => vec![Monitoring, ProxyMonitoring],
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Served,
    Refused(u16),
    Closed,
}

struct Route {
    kind: Kind,
    request: Request,
}

impl Route {
    fn expected(&self, listener: Listener, protocol: Protocol) -> Outcome {
        // A browser can send gRPC's content type over HTTP/1.
        let fits_protocol = self.kind != Kind::Grpc || protocol == Http2;
        match listener {
            Listener::Peer if protocol == Http2 => Outcome::Closed,
            Listener::ReadOnlyV2Proxy if self.request.method != "GET" => Outcome::Refused(501),
            _ if fits_protocol && served_by(listener).contains(&self.kind) => Outcome::Served,
            Listener::Member(Traffic::Grpc) => Outcome::Refused(415),
            // The member gets a `GET` without the upgrade.
            Listener::V2Proxy | Listener::ReadOnlyV2Proxy if self.kind == Kind::WebSocket => {
                Outcome::Refused(501)
            }
            _ => Outcome::Refused(404),
        }
    }

    async fn outcome(&self, client: &mut Client) -> Outcome {
        let Ok(response) = client.send(&self.request).await else { return Outcome::Closed };
        match response.status {
            ..300 => Outcome::Served,
            // The route has found fault with its arguments or its caller.
            400 | 403 | 405 if self.kind == Kind::Peer => Outcome::Served,
            // A health check has timed out, as it may on a busy machine.
            503 if matches!(self.kind, Kind::Monitoring | Kind::Probes | Kind::ProxyMonitoring) => {
                Outcome::Served
            }
            status => Outcome::Refused(status),
        }
    }
}

/// A request of each kind, and of each form that the routers distinguish.
fn samples(protocol: Protocol) -> Vec<Route> {
    let mut rows = vec![
        (Kind::Grpc, Request::grpc(Method::Range.path())),
        (Kind::Json, Request::new("POST", "/v3/kv/range", r#"{"key":"a2V5"}"#)),
        (Kind::Json, Request::new("POST", "/v3beta/kv/range", r#"{"key":"a2V5"}"#)),
        (Kind::V2, Request::get("/v2/keys/")),
        (Kind::V2, Request::new("PUT", "/v2/keys/key?value=v", "")),
        (Kind::V2, Request::new("DELETE", "/v2/keys/key", "")),
        (Kind::Console, Request::get("/ui/keys")),
        (Kind::Profiles, Request::get("/debug/pprof/cmdline")),
        (Kind::Variables, Request::get("/debug/vars")),
        (Kind::Version, Request::get("/version")),
        (Kind::Monitoring, Request::get("/health")),
        (Kind::Probes, Request::get("/livez")),
        (Kind::ProxyMonitoring, Request::get("/proxy/health")),
        (Kind::ProxyMonitoring, Request::get("/proxy/metrics")),
        (Kind::ProxyEndpoints, Request::get("/v2/config/local/proxy")),
        (Kind::Peer, Request::get("/members")),
        (Kind::Peer, Request::get("/raft/probing")),
    ];
    if protocol == Http1 {
        let upgrade = Request::get("/v3/watch")
            .with("connection", "upgrade")
            .with("upgrade", "websocket")
            .with("sec-websocket-version", "13")
            .with("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA==");
        rows.push((Kind::WebSocket, upgrade));
    }
    rows.into_iter().map(|(kind, request)| Route { kind, request }).collect()
}

/// The endpoints and the peer routes in the product's own lists.
fn listed_routes() -> Vec<Route> {
    let mut routes = Vec::new();
    for &path in httpd::ROUTES.iter().chain(grpc_proxy::ROUTES) {
        let kind = match path.trim_end_matches('/') {
            "/version" => Kind::Version,
            "/debug/vars" => Kind::Variables,
            "/metrics" | "/health" => Kind::Monitoring,
            "/livez" | "/readyz" => Kind::Probes,
            "/proxy/health" | "/proxy/metrics" => Kind::ProxyMonitoring,
            _ => panic!("{path} has no kind"),
        };
        let check = if path.ends_with('/') { "serializable_read" } else { "" };
        routes.push(Route { kind, request: Request::get(&format!("{path}{check}")) });
    }

    let peer_paths = peer_api::RULES.iter().map(|rule| &rule.path).chain(peer::ROUTES);
    for path in peer_paths.filter(|path| **path != "/version") {
        // No peer route takes this method, so the request has no effect.
        routes.push(Route { kind: Kind::Peer, request: Request::new("PUT", path, "") });
    }
    routes
}

/// Every RPC: as gRPC for HTTP/2, and as JSON for HTTP/1.
fn listed_rpcs(protocol: Protocol) -> Vec<Route> {
    let grpc = |path| Route { kind: Kind::Grpc, request: Request::grpc(path) };
    let json = |path| Route { kind: Kind::Json, request: Request::new("POST", path, "") };
    match protocol {
        Http1 => json_gateway::ROUTES.iter().map(|route| json(route.path)).collect(),
        Http2 => Method::ALL.iter().map(|method| grpc(method.path())).collect(),
    }
}

async fn assert_table(security: Security, routes: fn(Listener, Protocol) -> Vec<Route>) {
    let site = Site::start(security).await;
    for listener in listeners() {
        for protocol in [Http1, Http2] {
            let mut client = site.client(listener, protocol);
            for route in routes(listener, protocol) {
                assert_eq!(
                    route.outcome(&mut client).await,
                    route.expected(listener, protocol),
                    "{security:?} {listener:?} {protocol:?} {:?}",
                    route.request
                );
            }
        }
    }
}

#[tokio::test]
async fn each_listener_serves_only_its_routes() {
    let routes = |listener, protocol| {
        let mut routes = samples(protocol);
        if protocol == Http1 {
            routes.extend(listed_routes());
        }
        // To be served, an RPC would need its own arguments.
        let is_refused = |route: &Route| route.expected(listener, protocol) != Outcome::Served;
        if matches!(listener, Listener::Member(_) | Listener::GrpcProxyMetrics) {
            routes.extend(listed_rpcs(protocol).into_iter().filter(is_refused));
        }
        routes
    };
    assert_table(Security::Plain, routes).await;
}

#[tokio::test]
async fn tls_and_client_certificates_open_no_further_route() {
    // To save handshakes, each listener gets only the protocol that it prefers.
    let routes = |listener, protocol| {
        let preferred = if listener == Listener::Peer { Http1 } else { Http2 };
        if protocol == preferred { samples(protocol) } else { Vec::new() }
    };
    for security in [Security::Tls, Security::ClientCertAuth] {
        assert_table(security, routes).await;
    }
}

#[tokio::test]
async fn unlisted_host_is_refused_on_every_http_route_without_tls() {
    let site = Site::start(Security::Plain).await;
    for listener in [CLIENT, Listener::Member(Traffic::Http)] {
        for protocol in [Http1, Http2] {
            let mut client = site.client(listener, protocol);
            for mut route in samples(protocol) {
                route.request.host = "unlisted.test";
                let is_grpc = route.kind == Kind::Grpc && protocol == Http2 && listener == CLIENT;
                let expected = if is_grpc { Outcome::Served } else { Outcome::Refused(421) };
                let outcome = route.outcome(&mut client).await;
                assert_eq!(outcome, expected, "{listener:?} {protocol:?} {:?}", route.request);
            }
        }
    }
}

#[tokio::test]
async fn only_a_listed_origin_may_use_keys_or_read_responses_and_none_may_read_the_console() {
    let site = Site::with_one_member(Security::Plain).await;
    let mut client = site.client(CLIENT, Http1);
    for origin in [ALLOWED_ORIGIN, "http://unlisted.test:1"] {
        for Route { kind, request } in samples(Http1) {
            let response = client.send(&request.with("origin", origin)).await.unwrap();
            let may_read = response.headers.contains_key("access-control-allow-origin");
            let expected = origin == ALLOWED_ORIGIN && kind != Kind::Console;
            assert_eq!(may_read, expected, "{origin} {kind:?}");

            let has_keys =
                matches!(kind, Kind::Json | Kind::WebSocket | Kind::V2 | Kind::ProxyEndpoints);
            let is_refused = origin != ALLOWED_ORIGIN && has_keys;
            assert_eq!(response.status == 403, is_refused, "{origin} {kind:?}");
        }
    }
}
