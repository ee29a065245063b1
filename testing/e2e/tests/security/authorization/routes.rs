//! Every HTTP route outside the gateway, on every listener, with every identity.

use std::collections::BTreeSet;

use super::fixture::{Fixture, Listener, Tokens};
use super::http1::{self, Until};
use super::identity::{IDENTITIES, Identity, Rule};

/// Which callers a route serves.
#[derive(Clone, Copy, Debug)]
enum Access {
    /// Credentials are ignored: every caller that the listener accepts gets this status.
    Anyone(u16),
    /// Only other members, whatever the credentials. The fixture has none.
    Members,
    /// Root, by token only. The member to promote does not exist, so root gets 404.
    RootToken,
}

/// The route as the product lists it, a request for it, the listeners that serve it, and the rule.
type Row = (&'static str, &'static str, &'static [Listener], Access);

const CLIENT: &[Listener] = &[Listener::Client];
const MONITORING: &[Listener] = &[Listener::Client, Listener::Metrics];
const PEER: &[Listener] = &[Listener::Peer];

const ROUTES: &[Row] = &[
    ("/version", "GET /version", &[Listener::Client, Listener::Peer], Access::Anyone(200)),
    ("/debug/vars", "GET /debug/vars", CLIENT, Access::Anyone(200)),
    ("/metrics", "GET /metrics", MONITORING, Access::Anyone(200)),
    ("/health", "GET /health", MONITORING, Access::Anyone(200)),
    ("/livez", "GET /livez", MONITORING, Access::Anyone(200)),
    ("/livez/", "GET /livez/serializable_read", MONITORING, Access::Anyone(200)),
    ("/readyz", "GET /readyz", MONITORING, Access::Anyone(200)),
    ("/readyz/", "GET /readyz/linearizable_read", MONITORING, Access::Anyone(200)),
    // Go etcd's peer routes, which only peer TLS protects. A 4xx here is about the request's
    // missing body or headers.
    ("/members", "GET /members", PEER, Access::Anyone(200)),
    ("/members/hashkv", "GET /members/hashkv", PEER, Access::Anyone(400)),
    ("/downgrade/enabled", "GET /downgrade/enabled", PEER, Access::Anyone(200)),
    ("/leases", "POST /leases", PEER, Access::Anyone(404)),
    ("/leases/internal", "POST /leases/internal", PEER, Access::Anyone(400)),
    ("/raft", "GET /raft", PEER, Access::Anyone(405)),
    ("/raft/snapshot", "GET /raft/snapshot", PEER, Access::Anyone(405)),
    ("/raft/probing", "GET /raft/probing", PEER, Access::Anyone(200)),
    ("/raft/stream/", "POST /raft/stream/message/1", PEER, Access::Anyone(405)),
    ("/members/promote/", "POST /members/promote/1", PEER, Access::RootToken),
    ("/members/status", "POST /members/status", PEER, Access::Anyone(200)),
    ("/members/history", "POST /members/history", PEER, Access::Anyone(200)),
    // The fixture has no join record.
    ("/members/join", "GET /members/join", PEER, Access::Anyone(404)),
    // The repair routes, which oxetcd adds.
    ("/members/copies", "POST /members/copies", PEER, Access::Members),
    ("/members/copies/", "GET /members/copies/1/0", PEER, Access::Members),
    ("/members/entries/", "GET /members/entries/2", PEER, Access::Members),
    ("/members/deadlines", "POST /members/deadlines", PEER, Access::Members),
    ("/members/digest", "POST /members/digest", PEER, Access::Members),
];

#[test]
fn every_route_has_a_row() {
    let rows = |listener| -> BTreeSet<&str> {
        ROUTES.iter().filter(|row| row.2.contains(&listener)).map(|row| row.0).collect()
    };
    assert_eq!(rows(Listener::Client), httpd::ROUTES.iter().copied().collect());
    let peer_routes = peer_api::RULES.iter().map(|rule| &rule.path).chain(peer::ROUTES);
    assert_eq!(rows(Listener::Peer), peer_routes.copied().collect());
}

fn expected_status((_, _, listeners, access): &Row, listener: Listener, identity: Identity) -> u16 {
    match access {
        _ if !listeners.contains(&listener) => 404,
        Access::Anyone(status) => *status,
        Access::Members => 403,
        Access::RootToken => {
            identity.without_certificate().refusal(Rule::Root).map_or(404, |_| 500)
        }
    }
}

#[tokio::test]
async fn listeners_follow_the_table() {
    let mut fixture = Fixture::start(Tokens::Jwt).await;
    let (before, cluster_id) = (fixture.database_hash().await, fixture.cluster_id().await);
    let (mut bodies, mut mismatches, mut cells) = (String::new(), Vec::new(), 0);
    // Only the client listener has the gateway, and no listener has a profiler.
    let absent: [Row; 2] = [
        ("", "GET /debug/pprof/heap", &[], Access::Anyone(404)),
        ("", "POST /v3/kv/range", &[], Access::Anyone(404)),
    ];
    for identity in IDENTITIES {
        let token = fixture.token(identity.token).await;
        for listener in [Listener::Client, Listener::Metrics, Listener::Peer] {
            let absent = if listener == Listener::Client { &absent[..1] } else { &absent };
            for row in ROUTES.iter().chain(absent) {
                let (method, path) = row.1.split_once(' ').unwrap();
                let mut request = http::Request::builder().method(method).uri(path);
                request = request.header("x-etcd-cluster-id", format!("{cluster_id:x}"));
                if let Some(token) = &token {
                    request = request.header("authorization", token);
                }
                let address = fixture.address(listener, identity);
                let (status, body) = http1::send(address, request, "", Until::End).await;
                let expected = expected_status(row, listener, identity);
                if status != expected {
                    let cell = format!("{} {listener:?} {identity:?}", row.1);
                    mismatches
                        .push(format!("{cell}: expected {expected}, got {status} {body:.80}"));
                }
                bodies += &body;
                cells += 1;
            }
        }
    }
    println!("{cells} requests checked");
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    assert_eq!(fixture.database_hash().await, before);
    for data in ["app/key", "stored-value", "alice"] {
        assert!(!bodies.contains(data), "a route returned {data}");
    }
    fixture.assert_no_secret_leaked(&bodies);
}
