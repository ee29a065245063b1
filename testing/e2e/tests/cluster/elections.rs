//! Calls that require a leader do not notice the election after the leader's exit.

use std::fs::File;
use std::path::PathBuf;
use std::process::Child;

use e2e::clusters::{started, wait_for_leader};
use e2e::gateway_client::{self, Exchange};
use e2e::{runtime, server_under_test};
use harness::{Cluster, poll};
use serde_json::json;

const REQUIRE_LEADER: [&str; 1] = ["Grpc-Metadata-Hasleader: true"];

/// Go's `etcdctl watch` on all endpoints. Killed on drop.
struct GoWatch {
    process: Child,
    output: PathBuf,
}

impl GoWatch {
    fn start(cluster: &Cluster, number: usize) -> Self {
        let output = cluster.folder().join(format!("watch-{number}"));
        let file = File::create(&output).unwrap();
        let mut command = harness::go_etcdctl_at(&cluster.endpoints().join(","));
        command.args(["watch", "k", "--rev=1"]).stdout(file.try_clone().unwrap()).stderr(file);
        Self { process: command.spawn().unwrap(), output }
    }

    fn wait_for(&mut self, value: &str) {
        poll::until(value, || {
            let has_exited = self.process.try_wait().unwrap().is_some();
            let output = std::fs::read_to_string(&self.output).unwrap();
            assert!(!has_exited, "the watch has ended: {output}");
            output.contains(value)
        });
    }
}

impl Drop for GoWatch {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn go_watches_survive_leader_kills() {
    let mut cluster = started(vec![server_under_test(); 3], &[]);
    let mut watches: Vec<_> = (0..16).map(|number| GoWatch::start(&cluster, number)).collect();
    for round in 0..=e2e::count("OXETCD_LEADER_KILLS", 3) {
        let leader = runtime().block_on(wait_for_leader(&cluster));
        if round > 0 {
            cluster.member(leader).kill().unwrap();
            cluster.member(leader).start().unwrap();
        }
        let value = format!("round-{round}");
        gateway_client::put(&cluster.member(leader).endpoint(), "k", &value);
        watches.iter_mut().for_each(|watch| watch.wait_for(&value));
    }
}

/// The third member is paused, so the election lasts until the requests have arrived.
#[test]
fn requests_during_an_election_are_served() {
    e2e::require_oxetcd("Go's followers keep a dead leader for the election timeout");
    let mut cluster = started(vec![server_under_test(); 3], &[]);
    let leader = runtime().block_on(wait_for_leader(&cluster));
    let (follower, paused) = ((leader + 1) % 3, (leader + 2) % 3);
    // The longest timeout, so that a busy machine stays within it.
    cluster.member(follower).terminate().unwrap();
    cluster.member(follower).options.arguments.push("--election-timeout=50000".to_owned());
    cluster.member(follower).start().unwrap();
    let endpoint = cluster.member(follower).endpoint();
    gateway_client::call(&endpoint, "/v3/lease/grant", &json!({"ID": 7, "TTL": 600}));
    cluster.member(paused).pause().unwrap();
    cluster.member(leader).kill().unwrap();
    gateway_client::wait_for_metric(&endpoint, "etcd_server_has_leader", 0.0);

    let send = |request, body: &str| {
        (request, Exchange::send(&endpoint, request, &REQUIRE_LEADER, body.as_bytes()))
    };
    let waiting = [
        send("GET /health", ""),
        send("GET /readyz", ""),
        send("POST /v3/kv/put", r#"{"key":"aw=="}"#),
        send("POST /v3/kv/range", r#"{"key":"aw=="}"#),
        send("POST /v3/lock/lock", r#"{"name":"bA==","lease":7}"#),
    ];
    let (_, mut renewal) = send("POST /v3/lease/keepalive", r#"{"ID":7}"#);
    let (_, mut watch) = send("POST /v3/watch", r#"{"create_request":{"key":"aw=="}}"#);
    assert_eq!(watch.head().status, 200);
    assert_eq!(watch.json()["result"]["created"], true);

    cluster.member(paused).resume().unwrap();
    for (request, mut exchange) in waiting {
        assert_eq!(exchange.head().status, 200, "{request}");
    }
    assert_eq!(renewal.head().status, 200);
    assert_eq!(renewal.json()["result"]["TTL"], "600");
    assert_eq!(watch.json()["result"]["events"][0]["kv"]["key"], "aw==");
}
