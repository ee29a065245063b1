//! Streams over HTTP: full duplex, errors in mid-stream, cancellation, and the gRPC metrics.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use harness::poll::{self, DEADLINE};
use harness::{Cluster, ClusterOptions, Network};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use e2e::gateway_client::{Exchange, base64, call, post, put, start, wait_for_metric};
use e2e::runtime;

const WATCHERS: &str = "etcd_debugging_mvcc_watcher_total ";

pub fn create_watch(key: &str) -> String {
    json!({ "create_request": { "key": base64(key) } }).to_string()
}

#[test]
fn a_watch_is_full_duplex_over_http1() {
    let member = start("gateway-duplex", &[]);
    let mut watch = Exchange::duplex(&member, "/v3/watch");
    let request = create_watch("a");
    let (first_half, second_half) = request.split_at(9);
    watch.write_chunk(first_half);
    watch.write_chunk(second_half);
    assert_eq!(watch.head().header("content-type"), Some("application/json"));
    assert_eq!(watch.json()["result"]["created"], true);
    put(&member, "a", "1");
    assert_eq!(watch.json()["result"]["events"][0]["kv"]["value"], base64("1"));

    watch.write_chunk(&create_watch("b"));
    assert_eq!(watch.json()["result"]["watch_id"], "1");
    watch.write_chunk(r#"{"cancel_request":{}}"#);
    assert_eq!(watch.json()["result"]["canceled"], true);

    // The remaining watch outlives the request body.
    watch.write_chunk("");
    call(&member, "/v3/kv/put", &json!({ "key": base64("b") }));
    assert_eq!(watch.json()["result"]["events"][0]["kv"]["key"], base64("b"));
    drop(watch);
    wait_for_metric(&member, WATCHERS, 0.0);
}

#[test]
fn keep_alive_is_full_duplex_over_http2() {
    let member = start("gateway-http2", &[]);
    call(&member, "/v3/lease/grant", &json!({ "ID": 7, "TTL": 600 }));
    let exchange = async {
        let socket = tokio::net::TcpStream::connect(member.endpoint()).await.unwrap();
        let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
        tokio::spawn(connection);
        let url = format!("http://{}/v3/lease/keepalive", member.endpoint());
        let request = http::Request::post(url).body(()).unwrap();
        let (response, mut requests) = client.send_request(request, false).unwrap();
        requests.send_data(Bytes::from_static(br#"{"ID":7}"#), false).unwrap();
        let mut body = response.await.unwrap().into_body();
        for is_last in [false, true] {
            let line: Value = serde_json::from_slice(&body.data().await.unwrap().unwrap()).unwrap();
            assert_eq!(line["result"]["TTL"], "600");
            let next: &[u8] = if is_last { b"" } else { br#"{"ID":"7"}"# };
            requests.send_data(Bytes::from_static(next), is_last).unwrap();
        }
        while let Some(rest) = body.data().await {
            assert!(rest.unwrap().is_empty());
        }
    };
    runtime().block_on(async { tokio::time::timeout(DEADLINE, exchange).await.unwrap() });
}

#[test]
fn many_keep_alives_in_one_body_get_responses_in_order() {
    let member = start("gateway-keep-alives", &[]);
    let body: String = (1..=500).map(|id| format!("{{\"ID\":{id}}}")).collect();
    let mut stream = Exchange::send(&member, "POST /v3/lease/keepalive", &[], body.as_bytes());
    assert_eq!(stream.head().status, 200);
    for id in 1..=500 {
        assert_eq!(stream.json()["result"]["ID"], id.to_string());
    }
    assert_eq!(stream.line(), None);
}

#[test]
fn errors_have_the_fields_of_both_gateway_versions() {
    let member = start("gateway-errors", &[]);
    let message = "etcdserver: key is not provided";
    let expected = json!({ "code": 3, "error": message, "message": message });
    assert_eq!(post(&member, "/v3/kv/put", &[], "{}"), (400, expected));

    let mut watch = Exchange::duplex(&member, "/v3/watch");
    watch.write_chunk(&create_watch("a"));
    assert_eq!(watch.head().status, 200);
    assert_eq!(watch.json()["result"]["created"], true);
    watch.write_chunk("x");
    let expected = json!({
        "code": 3,
        "grpc_code": 3,
        "http_code": 400,
        "http_status": "Bad Request",
        "message": "invalid character 'x' looking for beginning of value",
    });
    assert_eq!(watch.json(), json!({ "error": expected }));
    assert_eq!(watch.line(), None);
}

#[test]
fn a_snapshot_ends_with_its_checksum() {
    let member = start("gateway-snapshot", &[]);
    put(&member, "a", &"x".repeat(200_000));
    let mut stream = Exchange::send(&member, "POST /v3/maintenance/snapshot", &[], b"");
    assert_eq!(stream.head().status, 200);
    let mut file = Vec::new();
    while let Some(line) = stream.line() {
        let line: Value = serde_json::from_str(&line).unwrap();
        file.extend(STANDARD.decode(line["result"]["blob"].as_str().unwrap()).unwrap());
    }
    let (database, checksum) = file.split_at(file.len() - 32);
    assert!(database.len() > 200_000);
    assert_eq!(Sha256::digest(database)[..], *checksum);
}

#[test]
fn grpc_timeout_ends_a_stream() {
    let member = start("gateway-timeout", &[]);
    let (status, response) = post(&member, "/v3/watch", &["Grpc-Timeout: 50m"], "");
    assert_eq!((status, &response["error"]["code"]), (504, &json!(4)));
}

#[test]
fn a_client_that_disconnects_gives_up_its_place_in_a_lock() {
    let member = start("gateway-lock", &[]);
    let lock = |id: u32| {
        call(&member, "/v3/lease/grant", &json!({ "ID": id, "TTL": 600 }));
        let request = json!({ "name": base64("lock"), "lease": id }).to_string();
        Exchange::send(&member, "POST /v3/lock/lock", &[], request.as_bytes())
    };
    let range = json!({ "key": base64("lock/"), "range_end": base64("lock0") });
    let count = || call(&member, "/v3/kv/range", &range)["count"].clone();
    assert_eq!(lock(1).head().status, 200);
    let waiter = lock(2);
    poll::until("the second client waits", || count() == "2");
    drop(waiter);
    poll::until("the second client's key is deleted", || count() == "1");
}

#[test]
fn calls_are_counted_in_the_grpc_metrics() {
    let member = start("gateway-metrics", &[]);
    put(&member, "a", "1");
    assert_eq!(post(&member, "/v3/kv/put", &[], "{}").0, 400);
    assert_eq!(post(&member, "/v3/watch", &[], &create_watch("a")).0, 200);
    for (name, labels, count) in [
        ("started", r#"grpc_method="Put""#, 2.0),
        ("handled", r#"grpc_code="OK",grpc_method="Put""#, 1.0),
        ("handled", r#"grpc_code="InvalidArgument",grpc_method="Put""#, 1.0),
        ("handled", r#"grpc_code="Canceled",grpc_method="Watch",grpc_service="etcd"#, 1.0),
        ("msg_received", r#"grpc_method="Watch",grpc_service="etcd"#, 1.0),
        ("msg_sent", r#"grpc_method="Watch",grpc_service="etcd"#, 1.0),
    ] {
        wait_for_metric(&member, &format!("grpc_server_{name}_total{{{labels}"), count);
    }
}

#[test]
fn streams_that_require_a_leader_are_cut_off_and_refused_without_one() {
    const REQUIRE_LEADER: [&str; 1] = ["Grpc-Metadata-Hasleader: true"];
    let program = harness::oxetcd().unwrap().join("etcd");
    let arguments = ["--heartbeat-interval=50", "--election-timeout=500"].map(str::to_owned).into();
    let options =
        ClusterOptions { programs: vec![program; 2], arguments, network: Network::Loopback };
    let mut cluster = Cluster::started(&options).unwrap();
    let endpoint = cluster.members()[0].endpoint();
    let request = create_watch("a");
    // With these timeouts, a busy machine causes elections.
    let mut watch = poll::until("a watch is created", || {
        let mut watch =
            Exchange::send(&endpoint, "POST /v3/watch", &REQUIRE_LEADER, request.as_bytes());
        (watch.head().status == 200 && watch.json()["result"]["created"] == true).then_some(watch)
    });
    cluster.member(1).kill().unwrap();
    assert_eq!(watch.json()["error"]["message"], "etcdserver: no leader");
    wait_for_metric(&endpoint, "etcd_server_has_leader ", 0.0);
    for path in ["/v3/watch", "/v3/lease/keepalive", "/v3/election/observe"] {
        let (status, response) = post(&endpoint, path, &REQUIRE_LEADER, "{}");
        assert_eq!((status, &response["error"]["grpc_code"]), (503, &json!(14)), "{path}");
    }
}
