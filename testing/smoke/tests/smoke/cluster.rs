//! One pass over the real programs: three members, a kill and a restore.

use harness::{Cluster, ClusterOptions, Member, Network, oxetcd, poll};
use serde_json::Value;
use std::process::Command;

/// A program's output, or its error output if it fails.
fn run(program: &str, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(oxetcd().unwrap().join(program));
    harness::clear_env(&mut command).args(arguments);
    harness::finish(command).into_result()
}

/// Repeats the command until it succeeds, because an election may be in progress.
fn etcdctl(member: &Member, arguments: &[&str]) -> String {
    let endpoint = member.endpoint();
    let arguments = [&["--endpoints", &endpoint], arguments].concat();
    poll::until(&arguments.join(" "), || run("etcdctl", &arguments))
}

fn is_leader(member: &Member) -> bool {
    let output = etcdctl(member, &["endpoint", "status", "--write-out=json"]);
    let status = &serde_json::from_str::<Value>(&output).unwrap()[0]["Status"];
    status["leader"].as_u64() == Some(status["header"]["member_id"].as_u64().unwrap())
}

fn assert_values(cluster: &Cluster, expected: &str) {
    for member in cluster.members() {
        let values = etcdctl(member, &["get", "--prefix", "key", "--print-value-only"]);
        assert_eq!(values, expected, "{}", member.name());
    }
}

#[test]
fn three_members_survive_a_killed_leader_and_are_restored_from_a_snapshot() {
    let programs = vec![oxetcd().unwrap().join("etcd"); 3];
    let options = ClusterOptions { programs, arguments: Vec::new(), network: Network::Loopback };
    let mut cluster = Cluster::started(&options).unwrap();
    etcdctl(cluster.member(0), &["put", "key1", "first"]);

    let leader = poll::until("a leader", || cluster.members().iter().position(is_leader));
    cluster.member(leader).kill().unwrap();
    etcdctl(cluster.member((leader + 1) % 3), &["put", "key2", "second"]);
    cluster.start().unwrap();
    assert_values(&cluster, "first\nsecond\n");

    let mut restored = Cluster::new(&options).unwrap();
    let snapshot = restored.folder().join("snapshot.db").display().to_string();
    etcdctl(cluster.member(leader), &["snapshot", "save", &snapshot]);
    drop(cluster);
    let initial_cluster = restored.initial_cluster();
    for member in restored.members() {
        let arguments = [
            ["snapshot", "restore"],
            ["--name", member.name()],
            ["--data-dir", member.options.data_dir.to_str().unwrap()],
            ["--initial-cluster", &initial_cluster],
            ["--initial-advertise-peer-urls", &member.peer_url()],
        ];
        run("etcdutl", &[arguments.as_flattened(), &[&snapshot]].concat()).unwrap();
    }
    restored.start().unwrap();
    etcdctl(restored.member(0), &["put", "key3", "third"]);
    assert_values(&restored, "first\nsecond\nthird\n");
}
