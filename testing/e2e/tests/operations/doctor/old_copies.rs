//! A quorum that starts on old copies of its directories, and two voters whose data differs.

use e2e::clusters::started;
use harness::{Cluster, poll};
use serde_json::Value;
use std::fs;

use super::agreement::{ROOT, assert_all_serve};
use super::old_directories::{directory, run, start};
use super::{diagnose, etcdctl, etcdctl_may_time_out, follow, go, named, oxetcd, page_with, tool};

const SHORT_LOG: [&str; 2] = ["--snapshot-count=5", "--snapshot-catchup-entries=2"];
const CONFLICT: &str = "a quorum lacks entries that the member has committed";

fn stop(cluster: &mut Cluster, positions: &[usize]) {
    for position in positions {
        cluster.member(*position).terminate().unwrap();
    }
}

/// Copies m1 and m2 while all are stopped, gives `k` the value `acknowledged`, and starts these two
/// on their copies.
fn revert_quorum(cluster: &mut Cluster) {
    run(cluster, 0, "put k copied");
    stop(cluster, &[0, 1, 2]);
    for position in [0, 1] {
        let dir = directory(cluster, position);
        let mut copy = std::process::Command::new("cp");
        harness::succeed(copy.arg("-a").arg(&dir).arg(dir.with_extension("copy")));
    }

    start(cluster, &[0, 1, 2]);
    run(cluster, 2, "put k acknowledged");
    stop(cluster, &[2, 0, 1]);

    for position in [0, 1] {
        let dir = directory(cluster, position);
        fs::remove_dir_all(&dir).unwrap();
        fs::rename(dir.with_extension("copy"), dir).unwrap();
    }
    start(cluster, &[0, 1]);
}

/// Writes until the leader can send m3 only a snapshot.
fn write_past_m3(cluster: &Cluster) {
    for _ in 0..25 {
        run(cluster, 0, "put k later");
    }
}

#[track_caller]
fn assert_refuses(cluster: &Cluster, position: usize, reason: &str) {
    poll::until(reason, || {
        let endpoint = &cluster.endpoints()[position];
        let get = etcdctl_may_time_out(endpoint, "get k --consistency=s --command-timeout=1s");
        (get.code != 0 && get.err().contains(reason)).then_some(()).ok_or(get.out() + &get.err())
    });
}

/// Starts m3, which must give its reason everywhere. Returns the finding at `examined`.
#[track_caller]
fn return_third(cluster: &mut Cluster, examined: usize) -> Value {
    cluster.member(2).spawn().unwrap();
    poll::until("m3 logs the cause", || {
        let log = cluster.members()[2].log();
        log.iter().any(|line| line.message.contains("lacks entries that this member has committed"))
    });
    page_with(&cluster.endpoints()[2], "/metrics", &["reason=\"log_conflict\"} 1"]);
    assert_refuses(cluster, 2, CONFLICT);

    poll::until("doctor shows both sides", || {
        let (code, report) =
            diagnose(&cluster.endpoints()[examined], ROOT, &["quorum-rolled-back"]);
        assert!(code == 11 && !report.to_string().contains("history-mismatch"), "{report}");
        let found = named(&report, "quorum-rolled-back");
        let has_sides = found.to_string().contains("m1, m2 (a quorum): committed up to");
        has_sides.then(|| found.clone()).ok_or(report.to_string())
    })
}

#[track_caller]
fn assert_holds(source: &std::path::Path, value: &str) {
    let get = tool("etcdutl", &format!("get {} k --print-value-only", source.display()));
    assert_eq!(get.out().trim(), value, "{}", get.err());
}

#[test]
fn busy_quorum_on_old_copies_does_not_overwrite_the_third_member() {
    let mut cluster = started(vec![oxetcd(); 3], &SHORT_LOG);
    run(&cluster, 0, "user add root:secret");
    run(&cluster, 0, "auth enable");
    revert_quorum(&mut cluster);
    write_past_m3(&cluster);

    cluster.member(2).spawn().unwrap();
    page_with(&cluster.endpoints()[2], "/metrics", &["reason=\"log_conflict\"} 1"]);
    // A member without a leader cannot log a user in, so the quorum relays the request.
    run(&cluster, 0, "member resync m3");

    assert_all_serve(&cluster, "later");
    assert_holds(&directory(&cluster, 2).join("member/replaced-1"), "acknowledged");
}

#[test]
fn third_members_data_can_be_kept_although_the_logins_move_to_its_side() {
    let mut cluster = started(vec![oxetcd(); 3], &[]);
    run(&cluster, 0, "user add root:secret");
    run(&cluster, 0, "auth enable");
    revert_quorum(&mut cluster);
    cluster.member(2).spawn().unwrap();
    let endpoints = cluster.endpoints();
    page_with(&endpoints[2], "/metrics", &["reason=\"log_conflict\"} 1"]);

    let (_, report) = diagnose(&endpoints[2], ROOT, &["member-out-of-service"]);
    let report = report.to_string();
    assert!(report.contains(CONFLICT) && !report.contains("no-leader"), "{report}");

    // m2 is resynced last, when it can no longer log anyone in.
    let found = poll::until("doctor shows both sides", || {
        let (_, report) = diagnose(&endpoints[1], ROOT, &["quorum-rolled-back"]);
        let found = named(&report, "quorum-rolled-back").clone();
        let has_sides = found.to_string().contains("m1, m2 (a quorum): committed up to");
        has_sides.then_some(found).ok_or(report.to_string())
    });
    let commands = found["last_resort"]["command"].as_str().unwrap();
    for line in commands.lines() {
        let words = line.split(" --user").next().unwrap().strip_prefix("etcdctl ").unwrap();
        follow(&serde_json::json!({"command": format!("etcdctl {words} {ROOT}")}));
    }

    assert_all_serve(&cluster, "acknowledged");
}

#[test]
fn member_ahead_of_a_quiet_quorum_gives_its_reason_and_either_side_can_be_chosen() {
    for (examined, value) in [(0, "copied"), (2, "acknowledged")] {
        let mut cluster = started(vec![oxetcd(); 3], &[]);
        revert_quorum(&mut cluster);

        let found = return_third(&mut cluster, examined);
        follow(if value == "copied" { &found } else { &found["last_resort"] });

        assert_all_serve(&cluster, value);
    }
}

#[test]
fn snapshot_of_a_go_leader_is_refused_beside_a_voter_whose_log_conflicts() {
    let flags = ["--snapshot-count=5"];
    let mut cluster = started(vec![go(), oxetcd(), oxetcd()], &flags);
    revert_quorum(&mut cluster);
    // After a restart, Go's log begins at its newest snapshot.
    write_past_m3(&cluster);
    stop(&mut cluster, &[0]);
    start(&mut cluster, &[0]);
    let quorum = cluster.endpoints()[..2].join(",");
    poll::until("m1 leads", || etcdctl(&quorum, "move-leader m1").code == 0);

    cluster.member(2).spawn().unwrap();
    assert_refuses(&cluster, 2, CONFLICT);

    stop(&mut cluster, &[2]);
    assert_holds(&directory(&cluster, 2), "acknowledged");
}

/// Two voters, of which m2 has another key after its file was edited without checksums.
fn differing_pair() -> Cluster {
    let mut cluster = started(vec![oxetcd(); 2], &[]);
    run(&cluster, 0, "put k right");
    run(&cluster, 1, "put account-1 v");
    stop(&mut cluster, &[1, 0]);

    let member = directory(&cluster, 1).join("member");
    let mut database = fs::read(member.join("snap/db")).unwrap();
    while let Some(at) = database.windows(9).position(|it| it == b"account-1") {
        database[at + 8] = b'9';
    }
    fs::write(member.join("snap/db"), database).unwrap();
    for name in ["db.sums", "db.index"] {
        let _ = fs::remove_file(member.join(name));
    }

    for position in [0, 1] {
        cluster.member(position).spawn().unwrap();
    }
    for position in [0, 1] {
        assert_refuses(&cluster, position, "no majority agrees");
    }
    cluster
}

#[test]
fn two_voters_that_differ_serve_only_after_a_resync() {
    let cluster = differing_pair();
    let (code, report) = diagnose(&cluster.endpoints()[0], "", &["data-mismatch"]);
    assert!(code == 11 && report.to_string().contains("member resync m2 --from=m1"), "{report}");

    follow(named(&report, "data-mismatch"));

    assert_all_serve(&cluster, "right");
}

#[test]
fn one_of_two_voters_that_differ_serves_without_enforcement() {
    let mut cluster = differing_pair();
    stop(&mut cluster, &[0]);
    cluster.member(0).options.arguments.push("--enforce-agreement=false".to_owned());
    start(&mut cluster, &[0]);

    page_with(&cluster.endpoints()[0], "/metrics", &["oxetcd_data_mismatch_peers 1"]);
    assert_eq!(run(&cluster, 0, "get account-1"), "account-1\nv\n");
    assert_refuses(&cluster, 1, "no majority agrees");
    assert!(!directory(&cluster, 1).join("member/diverged").exists());
}
