//! Maintenance of a learner's database.

use std::path::PathBuf;

use e2e::clusters::started;
use harness::{Cluster, poll};

use super::{connect, etcdctl, go, json, oxetcd, succeed};

/// A voter and a learner with 3 MB of history up to revision 31, and their endpoints.
fn with_learner(program: fn() -> PathBuf, flags: &[&str]) -> (Cluster, String, String) {
    let mut cluster = started(vec![program()], flags);
    let voter = cluster.endpoints().remove(0);
    let position = cluster.add(program()).unwrap();
    let member = cluster.member(position);
    succeed(&voter, &format!("member add m2 --learner --peer-urls={}", member.peer_url()));
    member.spawn().unwrap();
    let learner = member.endpoint();
    poll::until("the learner is published", || succeed(&voter, "member list").contains(&learner));
    e2e::runtime().block_on(async {
        let client = connect(&voter).await;
        for _ in 0..30 {
            client.put("k", vec![b'v'; 100_000]).await.unwrap();
        }
    });
    poll::until("the learner has the history", || size(&learner, "") > 3_000_000);
    (cluster, voter, learner)
}

fn size(endpoint: &str, flags: &str) -> u64 {
    json(endpoint, &format!("{flags}endpoint status"))[0]["Status"]["dbSize"].as_u64().unwrap()
}

#[test]
fn learner_is_defragmented_and_hashed() {
    let (_cluster, voter, learner) = with_learner(oxetcd, &[]);
    succeed(&voter, "compaction 31");
    poll::until("the file shrinks", || {
        succeed(&voter, "defrag --cluster");
        size(&learner, "") < 1_000_000
    });
    let hashes = json(&voter, "endpoint hashkv --cluster");
    let hash = |position: usize| hashes[position]["HashKV"]["hash"].as_u64().unwrap();
    assert_eq!(hash(0), hash(1));
    let report = etcdctl(&voter, "doctor").out();
    assert!(!report.contains("hash of m2") && !report.contains("fewer than two"), "{report}");
    assert!(etcdctl(&learner, "put k v").err().contains("not supported for learner"));
}

#[test]
fn reclaim_shrinks_a_learner_with_auth_on() {
    let (_cluster, voter, learner) = with_learner(oxetcd, &["--bcrypt-cost=4"]);
    for line in ["user add root:r", "user grant-role root root", "user add u:u", "auth enable"] {
        succeed(&voter, line);
    }
    let done = succeed(&voter, "--user=root:r space reclaim");
    assert!(done.contains("Defragmented m2"), "{done}");
    assert!(size(&learner, "--user=root:r ") < 1_000_000);
    succeed(&voter, "--user=root:r defrag --cluster");
    assert!(etcdctl(&learner, "--user=u:u defrag").err().contains("permission denied"));
}

#[test]
fn reclaim_skips_a_go_learner() {
    let (_cluster, voter, _) = with_learner(go, &[]);
    let done = succeed(&voter, "space reclaim");
    assert!(done.contains("Skipped m2") && done.contains("Defragmented m1"), "{done}");
}

#[test]
fn learner_defragments_automatically() {
    let flags = ["--auto-defrag", "--quota-backend-bytes=20000000"];
    let (_cluster, voter, learner) = with_learner(oxetcd, &flags);
    succeed(&voter, "compaction 31");
    poll::until("the file shrinks", || size(&learner, "") < 1_000_000);
}
