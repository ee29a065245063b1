//! The metrics that etcd's standard alerts use, with clients that leave or are slow.

use std::io::Write;
use std::time::Duration;

use e2e::bad_input::raw;
use e2e::clusters::started;
use e2e::gateway_client::{self, Exchange};
use h2::client::ResponseFuture;
use harness::{Cluster, poll};
use prost::Message;
use proto::etcdserverpb::{PutRequest, RangeRequest};

use super::oxetcd;

const PENDING: &str = "etcd_server_proposals_pending";
const FAILED: &str = "etcd_server_proposals_failed_total";

/// The sum of the series that contain all words of `selector`.
fn metric(endpoint: &str, selector: &str) -> f64 {
    let page = harness::http_get_at(endpoint.parse().unwrap(), "/metrics").unwrap().body;
    let series = page.lines().filter(|line| !line.starts_with('#'));
    let selected = series.filter(|line| selector.split(' ').all(|word| line.contains(word)));
    selected.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}

#[track_caller]
fn wait_for(endpoint: &str, selector: &str, expected: f64) {
    poll::until(&format!("{selector} is {expected}"), || {
        let found = metric(endpoint, selector);
        (found == expected).then_some(()).ok_or(found)
    });
}

/// The survivor of two members, and its endpoint.
fn without_quorum() -> (Cluster, String) {
    let mut cluster = started(vec![oxetcd(); 2], &["--enable-v2"]);
    let endpoint = cluster.endpoints().remove(0);
    wait_for(&endpoint, "etcd_cluster_version", 1.0);
    wait_for(&endpoint, PENDING, 0.0);
    cluster.member(1).kill().unwrap();
    (cluster, endpoint)
}

/// Starts a call of the KV service. Dropping the result cancels it.
async fn call(endpoint: &str, method: &str, timeout: &str, message: Vec<u8>) -> ResponseFuture {
    let request = http::Request::post(format!("http://{endpoint}/etcdserverpb.KV/{method}"))
        .header("content-type", "application/grpc")
        .header("grpc-timeout", timeout);
    let mut client = raw::open(endpoint).await.unwrap();
    let (response, mut body) = client.send_request(request.body(()).unwrap(), false).unwrap();
    body.send_data(raw::frame(0, &message), true).unwrap();
    response
}

fn put() -> Vec<u8> {
    PutRequest { key: "k".into(), ..Default::default() }.encode_to_vec()
}

fn range() -> Vec<u8> {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }.encode_to_vec()
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_writes_are_failed_proposals() {
    let (_cluster, endpoint) = without_quorum();
    let before = metric(&endpoint, FAILED);
    let grpc = call(&endpoint, "Put", "1H", put()).await;
    let json = Exchange::send(&endpoint, "POST /v3/kv/put", &[], br#"{"key":"aw=="}"#);
    let v2 = Exchange::send(&endpoint, "PUT /v2/keys/k?value=v", &[], b"");
    wait_for(&endpoint, PENDING, 3.0);
    drop((grpc, json, v2));
    wait_for(&endpoint, PENDING, 0.0);
    wait_for(&endpoint, "grpc_server_handled_total Put Canceled", 2.0);
    wait_for(&endpoint, FAILED, before + 3.0);
    wait_for(&endpoint, "etcd_server_request_duration_seconds_count Put false", 2.0);
    wait_for(&endpoint, "etcd_http_failed_total PUT 500", 1.0);

    call(&endpoint, "Put", "1S", put()).await.await.unwrap();
    wait_for(&endpoint, FAILED, before + 4.0);
}

/// On a busy machine the server's own timer may fire first, which gives the same status. A unit test
/// of `grpc` has the cancellation alone.
#[tokio::test(flavor = "multi_thread")]
async fn call_that_is_canceled_at_its_deadline_has_timed_out() {
    const TIMED_OUT: &str = "grpc_server_handled_total Put DeadlineExceeded";
    let (_cluster, endpoint) = without_quorum();
    let response = call(&endpoint, "Put", "1S", put()).await;
    poll::until("the put waits or has expired", || {
        metric(&endpoint, PENDING) + metric(&endpoint, TIMED_OUT) > 0.0
    });
    // The last tenth of a timeout counts as its deadline.
    let _ = tokio::time::timeout(Duration::from_millis(920), response).await;
    wait_for(&endpoint, TIMED_OUT, 1.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_read_is_failed_and_slow() {
    let (_cluster, endpoint) = without_quorum();
    let selectors = [
        "etcd_server_read_indexes_failed_total",
        "etcd_server_slow_read_indexes_total",
        "etcd_server_request_duration_seconds_count Range false",
    ];
    let before = selectors.map(|selector| metric(&endpoint, selector));
    call(&endpoint, "Range", "1S", range()).await.await.unwrap();
    for (selector, before) in selectors.into_iter().zip(before) {
        poll::until(selector, || metric(&endpoint, selector) > before);
    }
}

#[test]
fn abandoned_probe_is_a_failed_check() {
    let (_cluster, endpoint) = without_quorum();
    let selector = "etcd_server_healthchecks_total readyz serializable_read";
    let errors = "etcd_server_healthchecks_total linearizable_read error";
    let (before, errors_before) = (metric(&endpoint, selector), metric(&endpoint, errors));
    let probe = Exchange::send(&endpoint, "GET /readyz", &[], b"");
    wait_for(&endpoint, selector, before + 1.0);
    drop(probe);
    wait_for(&endpoint, errors, errors_before + 1.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn handling_time_excludes_the_download() {
    let cluster = started(vec![oxetcd()], &["--metrics=extensive"]);
    let endpoint = &cluster.endpoints()[0];
    let client = e2e::connect(cluster.endpoints()).await;
    for number in 0..20 {
        client.put(format!("k{number}"), vec![b'v'; 100_000]).await.unwrap();
    }
    let unread = call(endpoint, "Range", "1H", range()).await.await.unwrap();
    assert_eq!(metric(endpoint, "grpc_server_handling_seconds_count Range"), 1.0);
    drop(unread);
    wait_for(endpoint, "grpc_server_handled_total Range OK", 1.0);
    assert_eq!(metric(endpoint, "grpc_server_handling_seconds_count Range"), 1.0);
}

#[test]
fn gateway_call_starts_after_the_upload() {
    let cluster = started(vec![oxetcd()], &["--metrics=extensive"]);
    let endpoint = &cluster.endpoints()[0];
    let mut socket = gateway_client::connect(endpoint);
    let headers = "Host: localhost\r\nContent-Length: 14\r\nExpect: 100-continue";
    write!(socket, "POST /v3/kv/put HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
    // The interim response shows that the gateway waits for the body.
    socket.peek(&mut [0]).unwrap();
    assert_eq!(metric(endpoint, "grpc_server_started_total Put"), 0.0);
    socket.write_all(br#"{"key":"aw=="}"#).unwrap();
    wait_for(endpoint, "grpc_server_handling_seconds_count Put", 1.0);
}

#[test]
fn follower_reports_a_leader_that_it_cannot_dial() {
    let closed = [(); 2].map(|()| harness::Port::take().unwrap());
    let cluster = started(vec![oxetcd(); 2], &[]);
    let endpoints = cluster.endpoints();
    let shell = e2e::operator::Shell::default();
    let register = |urls: [String; 2], expected: f64| {
        for (name, url) in ["m1", "m2"].into_iter().zip(urls) {
            let update = format!("etcdctl --endpoints={} member update {name}", endpoints[0]);
            shell.wait_for(&format!("{update} --peer-urls={url}"), |it| it.contains("updated"));
        }
        poll::until(&format!("{expected} members report it"), || {
            let gauges = endpoints.iter().map(|it| metric(it, "oxetcd_leader_unreachable"));
            gauges.sum::<f64>() == expected
        });
    };

    // Raft's streams stay open.
    register(closed.each_ref().map(harness::Port::url), 1.0);
    register([0, 1].map(|it| cluster.members()[it].peer_url()), 0.0);
}
