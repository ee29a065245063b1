//! Routing, expiry, limits, members and statistics.

use e2e::gateway_client::{enable_auth, wait_for_metric};
use e2e::{Member, require_oxetcd, runtime, server_under_test};
use harness::Port;
use serde_json::{Value, json};

use super::client::{Client, Pair, start};

#[test]
fn routes_and_errors_match_go_byte_for_byte() {
    let script = r#"
        PUT /v2/keys/a/b value=%3C%26%0A%C3%A4
        PUT /v2/keys/a%2Fb?value=query&prevExist=true value=body
        POST /v2/keys/a?noValueOnSuccess=true value=1
        PUT /v2/keys/permanent ttl=9999999999
        PUT /v2/keys/json {"value":"ignored"}
        GET /v2/keys/?recursive=true&sorted=true
        DELETE /v2/keys/a/b?prevValue=x&prevIndex=99
        PUT /v2/keys/a value=%4
        PUT /v2/keys/a?ttl=%2B1
        PUT /v2/keys/a?wait=true
        GET /v2/keys/a/b?wait=true&quorum=true
        GET /v2/keys/a/b?wait=true&waitIndex=1
        GET /v2/keys//a?x=1&y
        GET /v2/keys/%2e%2e/0/members
        PUT /v2/keys/a/../c%20d/ value=1
        PATCH /v2/keys/a
        OPTIONS /v2/keys/a
        GET /v2/keysa
        GET /v2/
        GET /v2/stats
        GET /v2/stats/self/
        POST /v2/stats/store
        POST /v2/machines
        HEAD /v2/members
        GET /v2/members/1
        DELETE /v2/members
        DELETE /v2/members/xyz
        DELETE /v2/members/0abc
        PUT /v2/members/abc {"peerURLs":["http://127.0.0.1:1"]}
        POST /v2/members peerURLs=x
        POST /v2/members {}
        POST /v2/members {"peerURLs":["ftp://127.0.0.1:1"]}
        POST /v2/members {"peerURLs":["http://127.0.0.1"]}
    "#;
    runtime().block_on(Pair::start().assert_same(script));
}

/// The field names of a JSON value, with the types of its leaves.
fn shape(value: &Value) -> Value {
    match value {
        Value::Object(fields) => fields.iter().map(|(name, value)| (name, shape(value))).collect(),
        Value::Array(items) => items.iter().map(shape).collect(),
        Value::String(_) => json!(""),
        Value::Number(_) => json!(0),
        other => other.clone(),
    }
}

#[test]
fn members_and_statistics_have_the_fields_of_go() {
    let pair = Pair::start();
    runtime().block_on(async {
        let [go, tested] = &pair.clients;
        for path in ["members", "members/leader", "stats/self", "stats/leader", "stats/store"] {
            let request = format!("GET /v2/{path}");
            let shapes = [go.expect(200, &request).await, tested.expect(200, &request).await];
            assert_eq!(shape(&shapes[0]), shape(&shapes[1]), "{path}");
        }
        let other = Port::take().unwrap();
        for (member, client) in pair.members.iter().zip(&pair.clients) {
            let url = format!("http://{}", member.endpoint());
            assert_eq!(client.send("GET /v2/machines").await.body, url);
            let id = client.expect(200, "GET /v2/stats/self").await["id"].take();
            let add = format!(r#"POST /v2/members {{"peerURLs":["{}"]}}"#, member.peer_url());
            assert_eq!(client.expect(409, &add).await["message"], "membership: peerURL exists");
            let urls = json!([other.url()]);
            let update =
                format!("PUT /v2/members/{} {}", id.as_str().unwrap(), json!({ "PeerUrls": urls }));
            client.expect(204, &update).await;
            let leader = json!({ "id": id, "name": "v2", "peerURLs": urls, "clientURLs": [url] });
            assert_eq!(client.expect(200, "GET /v2/members/leader").await, leader);
        }
    });
}

#[test]
fn a_wait_sees_an_expiry_but_not_a_refresh() {
    let (member, client) = start(server_under_test(), &[]);
    runtime().block_on(async {
        let first = client.send("PUT /v2/keys/d/k value=v&ttl=1000").await;
        let wait = client.open("GET /v2/keys/d?wait=true&recursive=true").await;
        let refresh = client.send("PUT /v2/keys/d/k ttl=1&refresh=true&prevExist=true").await;
        assert_eq!(refresh.json()["node"]["value"], "v");
        let indexes =
            [first, refresh].map(|reply| reply.headers["x-raft-index"].parse::<u64>().unwrap());
        assert!(indexes[0] < indexes[1], "{indexes:?}");
        let event = wait.read_through(None).await.json();
        assert_eq!([&event["action"], &event["prevNode"]["value"]], ["expire", "v"]);
        assert_eq!(client.expect(404, "GET /v2/keys/d/k").await["errorCode"], 100);
    });
    for series in
        [r#"received_total{method="PUT"}"#, r#"successful_duration_seconds_count{method="PUT"}"#]
    {
        wait_for_metric(&member, &format!("etcd_http_{series}"), 2.0);
    }
}

#[test]
fn waits_finish_when_the_client_leaves_or_the_server_stops() {
    require_oxetcd("Go etcd cuts the connections of waits when it stops");
    let (mut member, client) = start(server_under_test(), &[]);
    runtime().block_on(async {
        let left = client.open("GET /v2/keys/a?wait=true").await;
        let stream = client.open("GET /v2/keys/a?wait=true&stream=true").await;
        assert_eq!(client.expect(200, "GET /v2/stats/store").await["watchers"], 2);
        drop(left);
        client.poll("GET /v2/stats/store", |stats| stats["watchers"] == 1).await;
        assert_eq!(member.terminate(), 143);
        assert_eq!(stream.read_through(None).await.body, "");
    });
}

#[test]
fn oversized_and_reserved_requests_are_refused() {
    require_oxetcd("Go etcd bounds only forms, and crashes on the reserved key");
    let (_member, client) = start(server_under_test(), &[]);
    runtime().block_on(async {
        let large = format!("PUT /v2/keys/a value={}", "x".repeat(10 << 20));
        assert_eq!(client.expect(400, &large).await["cause"], "http: POST too large");
        let large = format!("PUT /v2/auth/roles/a {{{}}}", " ".repeat(1 << 20));
        assert_eq!(client.expect(400, &large).await["message"], "http: POST too large");
        for key in ["/a".repeat(1000), "/0/members/1/attributes".to_owned()] {
            assert_eq!(client.expect(400, &format!("PUT /v2/keys{key}")).await["errorCode"], 209);
        }
        client.expect(201, &format!("PUT /v2/keys{}", "/a".repeat(999))).await;
        assert_eq!(
            client.send("GET /v2/keys?recursive=true").await.body.matches("key").count(),
            999
        );
        client.expect(200, "DELETE /v2/keys/a?recursive=true").await;
    });
}

#[test]
fn v3_auth_forbids_membership_changes() {
    let (member, client) = start(server_under_test(), &["--strict-reconfig-check=false"]);
    enable_auth(&member, "password");
    let port = Port::take().unwrap();
    runtime().block_on(async {
        let before = client.expect(200, "GET /v2/members").await;
        let (id, body) =
            (before["members"][0]["id"].as_str().unwrap(), json!({ "peerURLs": [port.url()] }));
        for client in [client.clone(), client.login("root:password")] {
            client.expect(500, &format!("POST /v2/members {body}")).await;
            client.expect(500, &format!("PUT /v2/members/{id} {body}")).await;
            client.expect(500, &format!("DELETE /v2/members/{id}")).await;
        }
        assert_eq!(client.expect(200, "GET /v2/members").await, before);
    });
}

#[test]
fn nothing_is_served_without_the_flag() {
    let member = Member::started("v2", server_under_test(), &[]);
    for path in ["keys/a", "members", "stats/self", "auth/enable"] {
        runtime().block_on(Client::new(&member.endpoint()).expect(404, &format!("GET /v2/{path}")));
    }
}
