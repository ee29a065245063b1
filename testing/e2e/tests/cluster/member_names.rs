//! `etcdctl` commands that take a member's name in place of its ID.

use std::process::Command;

use e2e::ETCDCTL_TIMEOUTS;
use e2e::clusters::started;
use harness::poll::{self, DEADLINE};
use harness::{Run, oxetcd};

#[test]
fn members_are_promoted_made_leader_and_removed_by_name() {
    let programs = oxetcd().unwrap();
    let mut cluster = started(vec![programs.join("etcd")], &["--strict-reconfig-check=false"]);
    let added = cluster.add(programs.join("etcd")).unwrap();
    let endpoints = format!("--endpoints={}", cluster.endpoints().join(","));
    let etcdctl = |line: &str| {
        let mut command = Command::new(programs.join("etcdctl"));
        command.arg(&endpoints).args(ETCDCTL_TIMEOUTS).args(line.split(' '));
        let finished = harness::run(Run { command, stdin: Vec::new(), deadline: DEADLINE });
        let finished = finished.unwrap();
        if finished.code == 0 { Ok(finished.out()) } else { Err(finished.err()) }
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
