//! Volumes and hosts that are missing at one start, and come back later.

use std::fs;

use e2e::clusters::stopped;
use harness::{Cluster, oxetcd, poll};
use serde_json::Value;

use super::restore::{
    AUTO, assert_keys, etcdctl, json, put, restart_empty, run_printed, set, sole_member, url, wipe,
    with_backup,
};
use super::{
    add_flags, initial_members, join_another, join_flag, join_the_first, run, spawn, wait_for_log,
};

const REPLACED: &str = "history-replaced";
const BLOCKED: &str = "auto-restore-blocked";
const KEEP: &str = "etcdutl snapshot keep";

/// Waits until a finding contains `text`. Its evidence changes as the member learns more.
fn await_finding(cluster: &Cluster, name: &str, text: &str) -> Value {
    poll::until(&format!("{name} has {text:?}"), || {
        let report = json(cluster, 0, "doctor");
        let mut findings = report["findings"].as_array().unwrap().iter();
        let found = findings.find(|it| it["name"] == name && it.to_string().contains(text));
        found.cloned().ok_or_else(|| report.to_string())
    })
}

fn await_no_fork(cluster: &Cluster) {
    poll::until("the findings end", || {
        let (report, status) =
            (json(cluster, 0, "doctor").to_string(), etcdctl(cluster, 0, "backup status"));
        let is_clean = [REPLACED, BLOCKED, "backup-forked"].iter().all(|it| !report.contains(it));
        (is_clean && status.code == 0 && status.out().contains(": ok")).then_some(()).ok_or(report)
    });
}

fn follow(cluster: &Cluster, remedy: &Value) {
    for line in remedy["command"].as_str().unwrap().lines() {
        let finished = run(cluster.folder(), line);
        assert_eq!(finished.code, 0, "{line}: {}", finished.err());
    }
}

/// Starts a cluster with `auto`, and writes the key `a`.
fn started(mut cluster: Cluster) -> Cluster {
    set(&mut cluster, AUTO);
    cluster.start().unwrap();
    put(&cluster, "a");
    cluster
}

/// Restarts all members on their other volumes, which are empty at first.
fn swap_volumes(cluster: &mut Cluster) {
    let all = 0..cluster.members().len();
    all.clone().for_each(|position| cluster.member(position).kill().unwrap());
    for position in all {
        let dir = cluster.member(position).options.data_dir.clone();
        let [other, between] = ["other", "between"].map(|name| dir.with_extension(name));
        fs::create_dir_all(&other).unwrap();
        for (from, to) in [(&dir, &between), (&other, &dir), (&between, &other)] {
            fs::rename(from, to).unwrap();
        }
        spawn(cluster.member(position));
    }
}

/// Writes `b` during one start without the volumes, and returns the finding once they are back.
fn start_once_without_volumes(cluster: &mut Cluster) -> Value {
    swap_volumes(cluster);
    put(cluster, "b");
    swap_volumes(cluster);
    assert_keys(cluster, cluster.members().len(), 1);
    await_finding(cluster, REPLACED, KEEP)
}

#[test]
fn a_volume_that_returns_after_an_automatic_restore_is_critical_until_it_is_kept() {
    let mut cluster = started(sole_member());
    let found = start_once_without_volumes(&mut cluster);
    assert_eq!(found["severity"], "critical");
    wait_for_log(cluster.member(0), "the cluster's history was replaced");
    let status = etcdctl(&cluster, 0, "backup status");
    assert!(status.code == 1 && status.out().contains(": replaced"), "{}", status.out());
    let metrics =
        harness::http_get_at(cluster.member(0).endpoint().parse().unwrap(), "/metrics").unwrap();
    assert!(metrics.body.contains("oxetcd_backup_replaced 1"));
    await_finding(&cluster, BLOCKED, "unrelated timelines");
    let revision = put(&cluster, "c")["revision"].take();

    for (flags, error) in [("", "and --timeline"), ("--timeline=9-9", "has no timeline")] {
        let refused =
            run(cluster.folder(), &format!("etcdutl snapshot keep {} {flags}", url(&cluster)));
        assert!(refused.code != 0 && refused.err().contains(error), "{}", refused.err());
    }
    follow(&cluster, &found);
    await_no_fork(&cluster);
    restart_empty(&mut cluster, 1);
    assert_eq!(json(&cluster, 0, "get c")["count"], 1);
    await_no_fork(&cluster);
    let report = etcdctl(&cluster, 0, "doctor").out();
    let last = report.lines().find(|line| line.starts_with("Last restored at "));
    assert!(last.is_some_and(|it| it.contains(&format!("from revision {revision} "))), "{report}");
}

#[test]
fn three_returned_volumes_can_give_way_to_the_restored_history() {
    let mut cluster = started(with_backup(initial_members()));
    let found = start_once_without_volumes(&mut cluster);
    (0..3).for_each(|position| cluster.member(position).kill().unwrap());
    follow(&cluster, &found["last_resort"]);
    (0..3).for_each(|position| spawn(cluster.member(position)));
    assert_keys(&cluster, 1, 2);
    await_no_fork(&cluster);
}

#[test]
fn a_frozen_member_and_its_replacement_both_serve_and_both_are_critical() {
    let (mut original, mut replacement) = (started(sole_member()), sole_member());
    original.member(0).pause().unwrap();
    set(&mut replacement, &format!("--backup-url={}", url(&original)));
    set(&mut replacement, AUTO);
    spawn(replacement.member(0));
    assert_keys(&replacement, 1, 1);
    await_no_fork(&replacement);
    original.member(0).resume().unwrap();
    await_finding(&original, REPLACED, KEEP);
    let found = await_finding(&replacement, REPLACED, KEEP);
    put(&original, "b");
    original.member(0).kill().unwrap();
    follow(&replacement, &found);
    await_no_fork(&replacement);
}

#[test]
fn a_start_from_an_old_copy_is_critical() {
    let mut cluster = started(sole_member());
    cluster.member(0).terminate().unwrap();
    assert_eq!(run(cluster.folder(), "cp -a m1/data m1/data.other").code, 0);
    cluster.start().unwrap();
    put(&cluster, "b");
    swap_volumes(&mut cluster);
    await_finding(&cluster, REPLACED, "an old copy");
}

/// Three voters, of which the first has no `--join`.
fn grown() -> Cluster {
    let mut cluster = with_backup(stopped(vec![oxetcd().unwrap().join("etcd"); 3], &[]));
    join_the_first(&mut cluster, "http");
    let cluster = started(cluster);
    // A learner refuses this read.
    assert_keys(&cluster, 3, 1);
    put(&cluster, "b");
    cluster
}

#[test]
fn a_grown_cluster_that_would_not_restore_itself_is_warned_and_logs_the_command() {
    let mut cluster = grown();
    await_no_fork(&cluster);
    let join = join_flag(&cluster, "http");
    let first = cluster.member(0);
    first.terminate().unwrap();
    first.address.initial_cluster.clear();
    add_flags(first, &[join]);
    spawn(first);
    let found = await_finding(&cluster, BLOCKED, "--initial-cluster=");

    restart_empty(&mut cluster, 3);
    wait_for_log(cluster.member(1), "The store has a backup");
    assert_eq!(run_printed(&cluster, 1, "").code, 0);
    assert_eq!(json(&cluster, 1, "get b")["count"], 1);

    let advised = found["command"].as_str().unwrap().lines().next().unwrap().split(' ');
    advised.filter(|word| word.starts_with("--initial-")).for_each(|flag| set(&mut cluster, flag));
    restart_empty(&mut cluster, 3);
    assert_keys(&cluster, 1, 2);
    await_no_fork(&cluster);
}

#[test]
fn a_wiped_voter_waits_while_the_silent_ones_could_form_a_quorum() {
    let mut cluster = grown();
    wipe(&mut cluster, 3);
    spawn(cluster.member(0));
    wait_for_log(cluster.member(0), "could form a quorum");
    assert!(!cluster.folder().join("m1/data/member/snap/db").exists());
    let restored = run_printed(&cluster, 0, "");
    assert_eq!(restored.code, 0, "{}", restored.err());
    assert_keys(&cluster, 1, 2);
}

#[test]
fn a_current_member_beside_a_quorum_that_started_empty_is_reported_without_a_backup() {
    let mut cluster = stopped(vec![oxetcd().unwrap().join("etcd"); 3], &[]);
    cluster.skip_wait_for_peers();
    cluster.start().unwrap();
    // The empty members' last entry then has another term than the one at its index here.
    let original = poll::until("a higher term", || {
        let status = json(&cluster, 0, "endpoint status")[0]["Status"].take();
        let all = cluster.endpoints().join(",");
        for name in ["m1", "m2"] {
            run(cluster.folder(), &format!("etcdctl --endpoints={all} move-leader {name}"));
        }
        status["raftTerm"].as_u64().filter(|term| *term >= 12)
    });
    json(&cluster, 2, "put a original");
    cluster.member(2).terminate().unwrap();
    restart_empty(&mut cluster, 2);
    assert!(json(&cluster, 0, "put b other")["header"]["raft_term"].as_u64() < Some(original));
    (0..8).for_each(|_| drop(json(&cluster, 1, "put b other")));
    spawn(cluster.member(2));
    let found = await_finding(&cluster, "quorum-rolled-back", "m1, m2 (a quorum)");
    assert!(found["command"].as_str().unwrap().contains("member resync m3"), "{found}");
}

#[test]
fn doctor_reports_a_join_list_that_lacks_a_new_voter() {
    const OUTDATED: &str = "join-outdated";
    let mut cluster = with_backup(initial_members());
    set(&mut cluster, "--restore-from-backup=wait");
    cluster.start().unwrap();
    assert!(!json(&cluster, 0, "doctor").to_string().contains(OUTDATED));

    join_another(&mut cluster, &[]);
    let finding = await_finding(&cluster, OUTDATED, "m1: --join lacks m4");
    let mut words = finding["command"].as_str().unwrap().split(' ');
    let flag = words.find(|word| word.starts_with("--join=")).unwrap();
    set(&mut cluster, flag);
    for position in 0..3 {
        let member = cluster.member(position);
        member.terminate().unwrap();
        spawn(member);
        member.wait_ready_within(poll::DEADLINE).unwrap();
    }
    assert!(!json(&cluster, 0, "doctor").to_string().contains(OUTDATED));
}
