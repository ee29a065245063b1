//! A sole member's second voter, without which the cluster then has no quorum.

use e2e::clusters::started;
use e2e::operator::Shell;
use e2e::server_under_test;
use harness::{Cluster, poll};

/// One running member, and one that is neither added nor started. `$PEER` is its peer URL.
fn sole_member() -> (Cluster, Shell) {
    let mut cluster = started(vec![server_under_test()], &[]);
    cluster.add(server_under_test()).unwrap();
    let endpoint = cluster.member(0).endpoint();
    let peer_url = cluster.member(1).peer_url();
    let setup = format!("export ETCDCTL_ENDPOINTS={endpoint} PEER={peer_url}");
    (cluster, Shell { setup, ..Shell::default() })
}

#[test]
fn dead_learner_is_promoted_only_after_its_return() {
    let (mut cluster, shell) = sole_member();
    // With a longer log, the learner stays within 90% of it even if it misses an entry.
    shell.ok("for n in {1..20}; do etcdctl put k v; done");
    assert_eq!(shell.run("etcdctl member add m2 --learner --peer-urls=$PEER").err(), "");
    cluster.member(1).start().unwrap();
    cluster.member(1).kill().unwrap();
    let leader = cluster.member(0).address.client;
    poll::until("the leader has lost the learner", || {
        let page = harness::http_get_at(leader, "/metrics").unwrap().body;
        page.lines().any(|it| it.starts_with("etcd_network_active_peers") && it.ends_with(" 0"))
    });

    let refused = shell.run("etcdctl member promote m2");
    assert!(refused.err().contains("in sync with leader"), "{}{}", refused.out(), refused.err());
    shell.ok("etcdctl put k v");

    cluster.member(1).start().unwrap();
    shell.ok("etcdctl member promote m2");
}

#[test]
fn adding_it_warns_on_standard_error() {
    let (_cluster, shell) = sole_member();
    let added = shell.run("etcdctl member add m2 --peer-urls=$PEER -w json");
    assert_eq!(added.code, 0);
    serde_json::from_str::<serde_json::Value>(&added.out()).unwrap();
    assert!(added.err().contains("writes stop") && added.err().contains("--learner"));
}
