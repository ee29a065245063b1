//! Planned changes of the leader.

use e2e::clusters::{Membership, started, stopped, wait_for_leader};
use e2e::{gateway_client, require_oxetcd, runtime, server_under_test};
use harness::{Cluster, poll, reference};
use serde_json::json;

fn move_leader(cluster: &Cluster, to: usize) {
    runtime().block_on(poll::until_async("the transfer", async || {
        let (endpoints, from) = (cluster.endpoints(), wait_for_leader(cluster).await);
        let id = Membership::through(&endpoints[to]).id().await;
        Membership::through(&endpoints[from]).move_leader(id).await
    }));
}

#[test]
#[ignore = "long run"]
fn tie_breaker_serves_the_reads_of_a_go_member_and_hands_over_to_it() {
    require_oxetcd("Go etcd has no priorities");
    let go = reference().unwrap().program("etcd");
    let mut cluster = stopped(vec![server_under_test(), go], &[]);
    cluster.member(0).options.arguments.push("--leader-priority=0".to_owned());
    cluster.start().unwrap();
    move_leader(&cluster, 0);
    let endpoints = cluster.endpoints();
    for value in (0..20).map(|number| number.to_string()) {
        gateway_client::put(&endpoints[0], "k", &value);
        let read = gateway_client::call(&endpoints[1], "/v3/kv/range", &json!({"key": "aw=="}));
        assert_eq!(read["kvs"][0]["value"], gateway_client::base64(value));
    }
    gateway_client::wait_for_metric(&endpoints[1], "etcd_server_is_leader", 1.0);
    let server = cluster.members()[0].server().unwrap();
    poll::until("the reason is logged", || server.log().contains("a higher --leader-priority"));
}

#[test]
fn idle_lease_keeps_its_deadline_when_the_leader_stops() {
    require_oxetcd("Go etcd starts every lease afresh");
    let mut cluster = started(vec![server_under_test(); 3], &[]);
    let endpoint = cluster.endpoints().remove(0);
    gateway_client::call(&endpoint, "/v3/lease/grant", &json!({"ID": 7, "TTL": 600}));
    // On a busy machine, the stop may not wait long enough for the successor's request.
    poll::until("a successor keeps the deadline", || {
        let leader = runtime().block_on(wait_for_leader(&cluster));
        cluster.member(leader).terminate().unwrap();
        cluster.member(leader).start().unwrap();
        let mut log = cluster.members().iter().flat_map(|it| harness::read_log(&it.options.log));
        log.any(|line| line.message.starts_with("kept the deadlines") && line.fields["leases"] == 1)
    });
}
