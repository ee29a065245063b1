//! `etcdctl` commands that take a member's name in place of its ID.

use e2e::clusters::started;
use harness::{oxetcd, poll};

#[test]
fn members_are_promoted_made_leader_and_removed_by_name() {
    let programs = oxetcd().unwrap();
    let mut cluster = started(vec![programs.join("etcd")], &["--strict-reconfig-check=false"]);
    let added = cluster.add(programs.join("etcd")).unwrap();
    let endpoints = cluster.endpoints().join(",");
    let etcdctl = |line: &str| {
        harness::finish(harness::etcdctl_at(&endpoints).args(line.split(' '))).into_result()
    };
    // This name is a hexadecimal number too.
    let member = cluster.member(added);
    member.options.name = "b".to_owned();
    member.address.initial_cluster = member.address.initial_cluster.replace("m2=", "b=");
    etcdctl(&format!("member add b --learner --peer-urls={}", member.peer_url())).unwrap();
    member.spawn().unwrap();

    poll::until("b is promoted", || etcdctl("member promote b"));
    poll::until("b is the leader", || etcdctl("move-leader b"));
    assert!(etcdctl("member remove m3").unwrap_err().contains("bad member ID"));
    // m1 can exit before it has responded.
    poll::until("m1 is removed", || {
        let _ = etcdctl("member remove m1");
        etcdctl("member list").is_ok_and(|list| list.contains(", b, ") && !list.contains("m1"))
    });
}
