//! What is left of the old cluster after a recovery: removed members, and state files.

use e2e::clusters::{started, stopped};
use harness::poll::{self, DEADLINE};
use harness::{Cluster, Member};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::agreement::{restore_with, snapshots, start_from};
use super::old_directories::{directory, run, start};
use super::{etcdctl_may_time_out, go, oxetcd, page_with, tool};

fn logs(member: &Member, text: &str) -> bool {
    member.log().iter().any(|line| line.message.contains(text))
}

/// Forces m1, and starts the other two, which are a majority of the members that they know.
fn assert_removed_majority_is_silent(mut cluster: Cluster) {
    (0..3).for_each(|it| _ = run(&cluster, it, "put k old"));
    (0..3).for_each(|it| cluster.member(it).kill().unwrap());
    cluster.member(0).options.arguments.push("--force-new-cluster".to_owned());
    start(&mut cluster, &[0]);
    for position in [1, 2] {
        let member = cluster.member(position);
        fs::write(&member.options.log, "").unwrap();
        member.options.arguments.push("--election-timeout=2000".to_owned());
        member.spawn().unwrap();
        poll::until("m1 reports the removal", || logs(cluster.member(0), "because it was removed"));
    }
    let old = cluster.endpoints()[1..].join(",");
    poll::until("both accept their removal", || {
        let put = etcdctl_may_time_out(&old, "put k lost --command-timeout=1s");
        assert_ne!(put.code, 0, "a removed member has acknowledged a write");
        std::thread::sleep(Duration::from_millis(250));
        cluster.members()[1..].iter().all(|it| logs(it, "data-dir used by this member must be"))
    });
    for position in [1, 2] {
        let member = cluster.member(position);
        assert_eq!(member.wait_exit(DEADLINE).unwrap().code, 0);
        assert!(!logs(member, "became candidate") && logs(member, "member is out of service"));
    }
    assert_eq!(run(&cluster, 0, "get k"), "k\nold\n");
}

#[test]
fn removed_majority_acknowledges_nothing() {
    assert_removed_majority_is_silent(started(vec![oxetcd(); 3], &[]));
}

#[test]
fn removed_majority_of_a_restored_cluster_acknowledges_nothing() {
    let mut cluster = stopped(vec![oxetcd(); 3], &[]);
    let [snapshot] = snapshots(&cluster, ["put k saved"]);
    start_from(&mut cluster, [&snapshot; 3]);
    assert_removed_majority_is_silent(cluster);
}

/// Restores the sole member elsewhere, and replaces only the directories that Go etcd has.
fn restore_in_place(cluster: &Cluster, program: &Path, snapshot: &Path) {
    let (data, old) = (directory(cluster, 0), cluster.folder().join("old"));
    fs::rename(&data, &old).unwrap();
    restore_with(program, cluster, 0, snapshot);
    for name in ["member/snap", "member/wal"] {
        fs::remove_dir_all(old.join(name)).unwrap();
        fs::rename(data.join(name), old.join(name)).unwrap();
    }
    fs::remove_dir_all(&data).unwrap();
    fs::rename(old, data).unwrap();
}

#[test]
fn state_files_from_before_a_restore_keep_no_member_out() {
    let mut cluster = started(vec![oxetcd()], &[]);
    let [snapshot] = snapshots(&cluster, ["put k saved"]);
    let (member, mut records) = (directory(&cluster, 0).join("member"), Vec::new());
    let released =
        r#"{"directory":7,"members":[],"restore":[7],"original":false,"superseded":true}"#;
    for (name, text, program) in [
        ("lost", "", go()),
        ("rolled-back", "", oxetcd()),
        ("diverged", "", go()),
        ("history", released, go()),
        ("resync", &cluster.members()[0].peer_url(), oxetcd()),
    ] {
        run(&cluster, 0, "put k later");
        cluster.member(0).terminate().unwrap();
        fs::write(member.join(name), text).unwrap();
        restore_in_place(&cluster, &program, &snapshot);
        start(&mut cluster, &[0]);
        assert_eq!(run(&cluster, 0, "get k"), "k\nsaved\n", "{name}");
        let record = poll::until("the history is recorded", || {
            fs::read_to_string(member.join("history"))
                .ok()
                .filter(|it| it.contains("\"used\":true"))
        });
        assert!(!records.contains(&record) && !record.contains("[7]"), "{name}: {record}");
        records.push(record);
    }
    assert!(!logs(cluster.member(0), "failed to resync"));
    assert!(logs(cluster.member(0), "removed the page checksums"));
}

#[test]
fn state_file_of_a_restored_member_outlasts_a_defragmentation_a_copy_and_go() {
    let mut cluster = stopped(vec![go()], &[]);
    let [snapshot] = snapshots(&cluster, ["put k saved"]);
    restore_with(&oxetcd(), &cluster, 0, &snapshot);
    let (data, copy) = (directory(&cluster, 0), cluster.folder().join("copy"));
    start(&mut cluster, &[0]);
    fs::write(data.join("member/diverged"), "").unwrap();
    run(&cluster, 0, "defrag");
    cluster.member(0).terminate().unwrap();
    assert_eq!(tool("etcdutl", &format!("defrag --data-dir={}", data.display())).code, 0);
    assert!(Command::new("cp").arg("-r").args([&data, &copy]).status().unwrap().success());
    let member = cluster.member(0);
    (member.options.program, member.options.data_dir) = (oxetcd(), copy);
    member.spawn().unwrap();
    page_with(&member.endpoint(), "/metrics", &["reason=\"diverged\"} 1"]);
}
