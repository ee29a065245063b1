//! `--join` with `--initial-cluster`: one command line for a member's whole life.

use super::{has_wal, initial_members, spawn, voters, wait_for_log};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

#[test]
fn members_bootstrap_together_and_never_a_second_time() {
    let mut cluster = initial_members();
    let runtime = e2e::runtime();

    // A majority is not enough.
    (0..2).for_each(|position| spawn(cluster.member(position)));
    for member in &cluster.members()[..2] {
        wait_for_log(member, "not all initial members confirm that the cluster is new");
        assert!(!has_wal(member));
    }
    cluster.start().unwrap();
    let client = runtime.block_on(e2e::connect(vec![cluster.endpoints()[2].clone()]));
    let before = runtime.block_on(voters(&client, &NAMES, None));
    runtime.block_on(client.put("key", "value").into_future()).unwrap();

    // A wiped member that reaches no peer waits, and is replaced once they are back.
    (0..3).for_each(|position| cluster.member(position).kill().unwrap());
    cluster.member(0).wipe().unwrap();
    spawn(cluster.member(0));
    wait_for_log(cluster.member(0), "does not respond");
    assert!(!has_wal(cluster.member(0)));
    (1..3).for_each(|position| spawn(cluster.member(position)));
    runtime.block_on(voters(&client, &NAMES, Some(before["m1"])));
    let replaced = runtime.block_on(e2e::connect(vec![cluster.endpoints()[0].clone()]));
    assert_eq!(runtime.block_on(replaced.get("key").into_future()).unwrap().kvs[0].value, "value");

    // Two wiped members of three wait for the operator.
    (0..2).for_each(|position| cluster.member(position).kill().unwrap());
    for position in 0..2 {
        cluster.member(position).wipe().unwrap();
        spawn(cluster.member(position));
    }
    for member in &cluster.members()[..2] {
        wait_for_log(member, "etcdutl recover plan");
        assert!(!has_wal(member));
    }
}
