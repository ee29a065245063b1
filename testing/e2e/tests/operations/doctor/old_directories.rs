//! Old data directories that return after a restore with the original token, and a wiped member that
//! forms a cluster of its own.

use e2e::clusters::started;
use harness::{Cluster, poll};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

use super::agreement::{ROOT, assert_all_serve, restore_with};
use super::{diagnose, etcdctl, etcdctl_may_time_out, follow, go, named, oxetcd, page_with, tool};

const SUPERSEDED: &str = "oxetcd_out_of_service{reason=\"superseded\"} 1";

/// Repeats a command until it succeeds, and returns its output.
#[track_caller]
pub(super) fn run(cluster: &Cluster, position: usize, line: &str) -> String {
    poll::until(line, || {
        let done = etcdctl(&cluster.endpoints()[position], &format!("{line} {ROOT}"));
        (done.code == 0).then(|| done.out()).ok_or(done.err())
    })
}

pub(super) fn start(cluster: &mut Cluster, positions: &[usize]) {
    positions.iter().for_each(|it| cluster.member(*it).spawn().unwrap());
    positions.iter().for_each(|it| cluster.member(*it).wait_ready().unwrap());
}

pub(super) fn directory(cluster: &Cluster, position: usize) -> PathBuf {
    cluster.members()[position].options.data_dir.clone()
}

/// Raises the term above that of a restored cluster, gives `k` the value `old`, and stops all members.
fn age_and_stop(cluster: &mut Cluster) {
    let all = cluster.endpoints().join(",");
    for name in ["m1", "m2", "m3", "m1", "m2", "m3"] {
        poll::until("it leads", || etcdctl(&all, &format!("move-leader {name} {ROOT}")).code == 0);
    }
    run(cluster, 2, "put k old");
    // m3 may respond before its WAL shows the entry as committed. A snapshot commits its database.
    run(cluster, 2, &format!("snapshot save {}", cluster.folder().join("unused").display()));
    (0..3).for_each(|it| cluster.member(it).kill().unwrap());
}

/// Three stopped members, and their snapshot, in which `k` is `saved`.
fn disaster(program: PathBuf, commands: &[&str]) -> Cluster {
    save_and_stop(started(vec![program; 3], &[]), commands)
}

fn save_and_stop(mut cluster: Cluster, commands: &[&str]) -> Cluster {
    let save = format!("snapshot save {}", cluster.folder().join("snapshot").display());
    for line in commands.iter().chain(&["put k saved", &*save]) {
        run(&cluster, 0, line);
    }
    for member in cluster.members().iter().filter(|it| it.options.program == oxetcd()) {
        let history = member.options.data_dir.join("member/history");
        poll::until("the history is recorded", || history.exists());
    }
    age_and_stop(&mut cluster);
    (0..3).for_each(|it| cluster.member(it).options.program = oxetcd());
    cluster
}

/// Restores with the `etcdutl` beside `program`, and keeps the directories as `*.old`.
fn restore(cluster: &Cluster, program: &Path, positions: &[usize]) {
    for position in positions {
        let dir = directory(cluster, *position);
        let _ = fs::remove_dir_all(dir.with_extension("old"));
        fs::rename(&dir, dir.with_extension("old")).unwrap();
        restore_with(program, cluster, *position, &cluster.folder().join("snapshot"));
    }
}

/// Starts m3 on its old directory, and checks that m1 keeps the value `new`.
#[track_caller]
fn return_old_member(cluster: &mut Cluster) {
    let position = cluster.member(2).log().len();
    cluster.member(2).spawn().unwrap();
    poll::until("m3 is superseded", || {
        let log = &cluster.members()[2].log()[position..];
        let logs = |text: &str| log.iter().any(|line| line.message.contains(text));
        assert!(!logs("published local member"), "the old directory takes part in raft");
        logs("a quorum of the voters has another history")
    });
    page_with(&cluster.endpoints()[2], "/metrics", &[SUPERSEDED]);
    assert_eq!(run(cluster, 0, "get k"), "k\nnew\n");
}

fn restore_two_and_return_the_third(cluster: &mut Cluster, program: &Path) {
    restore(cluster, program, &[0, 1]);
    start(cluster, &[0, 1]);
    run(cluster, 0, "put k new");
    return_old_member(cluster);
}

#[track_caller]
fn mismatch(cluster: &Cluster, position: usize, evidence: &str) -> Value {
    poll::until(evidence, || {
        let (code, report) = diagnose(&cluster.endpoints()[position], ROOT, &["history-mismatch"]);
        assert_eq!(code, 11);
        let found = named(&report, "history-mismatch");
        found.to_string().contains(evidence).then(|| found.clone()).ok_or(report.to_string())
    })
}

#[test]
fn restore_stays_and_so_does_a_second_one() {
    let mut cluster = disaster(oxetcd(), &[]);
    for (round, examined) in [(1, 0), (2, 2)] {
        restore_two_and_return_the_third(&mut cluster, &oxetcd());
        poll::until("m3 gives its reason", || {
            let refused = etcdctl_may_time_out(
                &cluster.endpoints()[2],
                "get k --consistency=s --command-timeout=1s",
            );
            assert_ne!(refused.code, 0, "{}", refused.out());
            refused.err().contains("has another history")
        });
        follow(&mismatch(&cluster, examined, "m1, m2 (a quorum): from restore"));
        assert_all_serve(&cluster, "new");

        let kept = directory(&cluster, 2).join(format!("member/replaced-{round}"));
        let get = tool("etcdutl", &format!("get {} k", kept.display()));
        assert_eq!(get.out(), "k\nold\n", "{}", get.err());
        let plan = tool("etcdutl", &format!("recover plan {}", kept.display()));
        assert_eq!(plan.code, 0, "{}", plan.err());
        age_and_stop(&mut cluster);
    }
}

#[test]
fn restore_by_go_stays_across_restarts_and_resync_needs_no_login_at_the_old_member() {
    let mut cluster = disaster(go(), &["user add root:secret", "auth enable"]);
    let wal = cluster.folder().join("wal");
    fs::rename(directory(&cluster, 2).join("member/wal"), &wal).unwrap();
    cluster.member(2).options.arguments.push(format!("--wal-dir={}", wal.display()));
    restore_two_and_return_the_third(&mut cluster, &go());
    (0..3).for_each(|it| _ = cluster.member(it).terminate().unwrap());
    cluster.member(2).spawn().unwrap();
    page_with(&cluster.endpoints()[2], "/metrics", &[SUPERSEDED]);
    start(&mut cluster, &[0, 1]);
    mismatch(&cluster, 0, "m3: from before the restore");
    // m1 relays the request only once it has heard from both peers itself.
    run(&cluster, 0, "member resync m3");
    assert!(wal.join("replaced-1/0000000000000000-0000000000000000.wal").exists());
    assert_all_serve(&cluster, "new");
}

/// The restore gives m1 and m3 the IDs that the old cluster has removed.
#[test]
fn restore_stays_if_the_old_cluster_had_replaced_members() {
    let mut cluster = started(vec![oxetcd(); 3], &["--strict-reconfig-check=false"]);
    for (position, name) in [(0, "m1"), (2, "m3")] {
        cluster.member(position).terminate().unwrap();
        cluster.member(position).wipe().unwrap();
        let url = cluster.member(position).peer_url();
        run(&cluster, 1, &format!("member remove {name}"));
        run(&cluster, 1, &format!("member add {name} --peer-urls={url}"));
        run(&cluster, 2 - position, "get k");
        cluster.member(position).options.arguments.push("--initial-cluster-state=existing".into());
        start(&mut cluster, &[position]);
    }
    let mut cluster = save_and_stop(cluster, &[]);
    restore_two_and_return_the_third(&mut cluster, &oxetcd());
    let found = mismatch(&cluster, 1, "is no member of the first history");
    assert_eq!(found["last_resort"]["command"], "etcdutl recover plan DATA_DIR");
    let refused = etcdctl(&cluster.endpoints()[2], "member resync m2 --from=m3");
    assert!(refused.err().contains("not in this member's member list"), "{}", refused.err());
    let log = cluster.members()[0].log();
    let doubts = log.iter().filter(|line| line.message == "member is out of service");
    assert!(doubts.count() <= 1, "a sender of another history costs service again");
    cluster.member(2).terminate().unwrap();
    restore(&cluster, &oxetcd(), &[2]);
    start(&mut cluster, &[2]);
    assert_all_serve(&cluster, "new");
    poll::until("the warning ends", || {
        let log = cluster.members()[1].log();
        log.iter().any(|line| line.message == "no peer has another history any more")
    });
}

#[test]
fn old_directories_serve_once_they_are_a_quorum() {
    let mut cluster = disaster(oxetcd(), &[]);
    restore(&cluster, &oxetcd(), &[0, 1, 2]);
    start(&mut cluster, &[0, 1, 2]);
    run(&cluster, 0, "put k new");
    let put_back = |cluster: &mut Cluster, position| {
        cluster.member(position).terminate().unwrap();
        let dir = directory(cluster, position);
        fs::remove_dir_all(&dir).unwrap();
        fs::rename(dir.with_extension("old"), dir).unwrap();
    };
    put_back(&mut cluster, 2);
    return_old_member(&mut cluster);
    put_back(&mut cluster, 1);
    start(&mut cluster, &[1]);
    assert_eq!(run(&cluster, 2, "get k"), "k\nold\n");
    page_with(&cluster.endpoints()[0], "/metrics", &[SUPERSEDED]);
    follow(&mismatch(&cluster, 1, "m2, m3 (a quorum): from before")["last_resort"]);
    assert_all_serve(&cluster, "new");
}

#[test]
fn one_restored_and_one_old_member_wait_for_a_choice() {
    for value in ["saved", "old"] {
        let mut cluster = disaster(oxetcd(), &[]);
        restore(&cluster, &oxetcd(), &[0]);
        [0, 2].into_iter().for_each(|it| cluster.member(it).spawn().unwrap());
        let found = mismatch(&cluster, 0, "m1: restored, and waiting");
        follow(if value == "saved" { &found } else { &found["last_resort"] });
        for position in [0, 2] {
            assert_eq!(run(&cluster, position, "get k"), format!("k\n{value}\n"));
        }
        let has_note = directory(&cluster, 0).join("member/restored-from").exists();
        assert_eq!(has_note, value == "saved");
    }
}

#[test]
fn restored_directories_work_in_go_and_beside_go() {
    let mut cluster = disaster(go(), &[]);
    restore(&cluster, &oxetcd(), &[0, 1, 2]);
    let run_as = |cluster: &mut Cluster, position, program: PathBuf| {
        let options = &mut cluster.member(position).options;
        options.arguments.retain(|it| !it.starts_with("--max-cluster-version"));
        options.arguments.extend((program != go()).then(|| "--max-cluster-version=3.5".to_owned()));
        options.program = program;
    };
    (0..2).for_each(|it| run_as(&mut cluster, it, oxetcd()));
    start(&mut cluster, &[0, 1]);
    diagnose(&cluster.endpoints()[0], "", &["restore-incomplete"]);
    run_as(&mut cluster, 2, go());
    start(&mut cluster, &[2]);
    // Go opens a directory with the record, and m3 then comes to oxetcd without one.
    for (step, (position, program)) in
        [(0, go()), (2, oxetcd()), (0, oxetcd())].into_iter().enumerate()
    {
        cluster.member(position).terminate().unwrap();
        run_as(&mut cluster, position, program);
        start(&mut cluster, &[position]);
        run(&cluster, position, &format!("put k {step}"));
        (0..3).for_each(|it| assert_eq!(run(&cluster, it, "get k"), format!("k\n{step}\n")));
    }
}

#[test]
fn wiped_member_without_its_peers_is_a_separate_cluster() {
    let mut cluster = started(vec![oxetcd(), go(), oxetcd()], &[]);
    let wiped = cluster.member(2);
    wiped.terminate().unwrap();
    wiped.wipe().unwrap();
    let alone = format!("--initial-cluster=m3={}", wiped.peer_url());
    wiped.options.arguments.push(alone);
    wiped.spawn().unwrap();
    let endpoint = wiped.endpoint();
    let (code, report) = diagnose(&endpoint, "", &["separate-clusters"]);
    assert!(report.to_string().contains("Stop it first"), "{report}");
    assert!(code == 11 && report.to_string().contains("as a member of cluster"), "{report}");
    run(&cluster, 0, "member remove m3");
    poll::until("the finding ends", || {
        let report = etcdctl(&endpoint, "doctor").out();
        std::thread::sleep(std::time::Duration::from_millis(250));
        !report.is_empty() && !report.contains("separate-clusters")
    });
}
