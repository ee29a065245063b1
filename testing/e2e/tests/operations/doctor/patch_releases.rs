//! A transaction that Go members apply differently: only a majority takes a member out of service.

use std::path::PathBuf;

use e2e::clusters::started;
use e2e::gateway_client::{base64, call, enable_auth, metric, post, put, root_token};
use harness::{Cluster, GoRelease, poll};
use serde_json::json;

use super::agreement::ROOT;
use super::{etcdctl, go, oxetcd, page_with, succeed};

const HASHES: &str = "etcd_mvcc_hash_rev_duration_seconds_count";
const DIVERGED: &str = "diverged\"} 1";

/// Returns the HTTP status.
fn nested_put(endpoint: &String, headers: &[&str]) -> u16 {
    let inner = json!({ "success": [{ "request_put": { "key": base64("nested") } }] });
    let outer = json!({ "success": [{ "request_txn": inner }] });
    post(endpoint, "/v3/kv/txn", headers, &outer.to_string()).0
}

/// Has the last member, which runs Go 3.5.16, apply a put that oxetcd denies.
fn after_unauthorized_put(programs: Vec<PathBuf>) -> Cluster {
    let cluster = started(programs, &["--bcrypt-cost=4"]);
    let endpoint = &cluster.endpoints()[2];
    call(endpoint, "/v3/auth/user/add", &json!({ "name": "guest", "password": "x" }));
    enable_auth(endpoint, "secret");

    let login = call(endpoint, "/v3/auth/authenticate", &json!({"name": "guest", "password": "x"}));
    let header = format!("Authorization: {}", login["token"].as_str().unwrap());
    assert_eq!(nested_put(endpoint, &[&header]), 200);
    cluster
}

#[test]
fn member_that_a_go_majority_outvotes_stays_out_of_service() {
    let mut cluster = after_unauthorized_put(vec![oxetcd(), go(), go()]);
    let endpoint = &cluster.endpoints()[0];
    page_with(endpoint, "/metrics", &[DIVERGED, "oxetcd_data_mismatch_peers 2"]);

    let marker = cluster.member(0).options.data_dir.join("member/diverged");
    poll::until("the divergence is recorded", || marker.exists());
    cluster.member(0).terminate().unwrap();
    cluster.member(0).spawn().unwrap();
    page_with(endpoint, "/metrics", &[DIVERGED]);
    assert_ne!(etcdctl(endpoint, &format!("get nested {ROOT}")).code, 0);
}

#[test]
fn vote_that_a_restart_interrupts_is_repeated() {
    let mut cluster = after_unauthorized_put(vec![oxetcd(), go(), go()]);
    let endpoints = cluster.endpoints();
    page_with(&endpoints[0], "/metrics", &[DIVERGED]);
    // The state of a member that stopped before its vote was decided.
    let marker = cluster.member(0).options.data_dir.join("member/diverged");
    poll::until("the divergence is recorded", || marker.exists());
    cluster.member(0).terminate().unwrap();
    std::fs::remove_file(marker).unwrap();

    // Only oxetcd executes this put. The revisions are then equal, and only the hashes differ.
    let is_absent = json!({ "key": base64("nested"), "target": "VERSION", "version": 0 });
    let put = json!({ "request_put": { "key": base64("other") } });
    let txn = json!({ "compare": [is_absent], "success": [put] }).to_string();
    poll::until("the transaction is committed", || {
        let credentials = json!({ "name": "root", "password": "secret" }).to_string();
        let (_, login) = post(&endpoints[1], "/v3/auth/authenticate", &[], &credentials);
        let header = format!("Authorization: {}", login["token"].as_str().unwrap_or_default());
        post(&endpoints[1], "/v3/kv/txn", &[&header], &txn).0 == 200
    });

    cluster.member(0).spawn().unwrap();
    page_with(&endpoints[0], "/metrics", &[DIVERGED]);
}

#[test]
fn go_minority_is_only_reported() {
    let mut cluster = after_unauthorized_put(vec![oxetcd(), oxetcd(), go()]);
    let endpoint = &cluster.endpoints()[0];
    page_with(endpoint, "/metrics", &["oxetcd_data_mismatch_peers 1"]);

    let marker = cluster.member(0).options.data_dir.join("member/uncompared");
    poll::until("the vote is decided", || !marker.exists());
    root_token(endpoint, "secret");
}

/// Sends a nested put to the last member under NOSPACE. Returns its status too.
fn after_put_without_space(go: PathBuf) -> (Cluster, u16) {
    let mut cluster = e2e::clusters::stopped(vec![oxetcd(), go.clone(), go], &[]);
    cluster.member(0).options.arguments.push("--max-cluster-version=3.5".to_owned());
    cluster.start().unwrap();

    let endpoint = &cluster.endpoints()[2];
    put(endpoint, "k", "v");
    let alarm = json!({ "action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE" });
    call(endpoint, "/v3/maintenance/alarm", &alarm);
    let status = nested_put(endpoint, &[]);
    (cluster, status)
}

#[test]
fn go_majority_with_the_same_result_changes_nothing() {
    let (mut cluster, status) = after_put_without_space(go());
    assert_eq!(status, 200);

    let endpoints = cluster.endpoints();
    poll::until("m1 has requested both hashes", || {
        metric(&endpoints[1], HASHES) > 0.0 && metric(&endpoints[2], HASHES) > 0.0
    });
    let marker = cluster.member(0).options.data_dir.join("member/uncompared");
    poll::until("the vote is decided", || !marker.exists());
    assert_eq!(metric(&endpoints[0], "oxetcd_data_mismatch_peers"), 0.0);
    assert_eq!(succeed(&endpoints[0], "get nested"), "nested\n\n");
}

/// Go 3.6 counts nested puts at cluster version 3.5, as 3.5.33 does.
#[test]
#[ignore = "third-party programs"]
fn put_that_a_go_majority_refuses_for_space_is_not_served() {
    let (cluster, status) = after_put_without_space(GoRelease::V3_6.etcd().unwrap());
    assert_eq!(status, 429);
    page_with(&cluster.endpoints()[0], "/metrics", &[DIVERGED]);
}
