//! `--max-cluster-version=auto` never raises the cluster's version.
//!
//! The version rises only to what all members advertise, so the tests check that instead of waiting.

use e2e::clusters::{enable_downgrade, started, stopped, wait_for_downgrade_to_finish};
use e2e::runtime;
use harness::{Cluster, Finished, Member, etcdctl_at, http_get_at, oxetcd, poll};
use serde_json::Value;
use std::path::{Path, PathBuf};

fn programs(count: usize) -> Vec<PathBuf> {
    vec![oxetcd().unwrap().join("etcd"); count]
}

/// A field of `/version` as the member's peers see it, once the member responds.
fn reported(member: &Member, field: &str) -> String {
    poll::until("the member reports its versions", || {
        let reply = http_get_at(member.address.peer, "/version").ok()?;
        let versions: Value = serde_json::from_str(&reply.body).ok()?;
        Some(versions[field].as_str()?.to_owned())
    })
}

#[track_caller]
fn assert_counts_as(member: &Member, version: &str) {
    let advertised = reported(member, "etcdserver");
    assert!(advertised.starts_with(version), "{} advertises {advertised}", member.name());
}

fn wait_for_version(member: &Member, version: &str) {
    poll::until(version, || reported(member, "etcdcluster").starts_with(version));
}

fn etcdctl(member: &Member, line: &str) -> Finished {
    harness::finish(etcdctl_at(&member.endpoint()).args(line.split(' ')))
}

/// A running sole member at `version`.
fn held_at(version: &str) -> Cluster {
    let cluster = started(programs(1), &[&format!("--max-cluster-version={version}")]);
    wait_for_version(&cluster.members()[0], version);
    cluster
}

fn restart(member: &mut Member) {
    member.terminate().unwrap();
    member.start().unwrap();
}

fn restore(cluster: &Cluster, snapshot: &Path) {
    for member in cluster.members() {
        let mut command = harness::etcdutl();
        command.args(["snapshot", "restore", "--name", member.name()]).arg(snapshot);
        command.args(["--initial-cluster", &cluster.initial_cluster()]);
        command.args(["--initial-advertise-peer-urls", &member.peer_url()]);
        harness::succeed(command.arg("--data-dir").arg(&member.options.data_dir));
    }
}

#[test]
fn stored_version_stays_until_the_maximum_is_raised() {
    let mut cluster = held_at("3.6");
    let member = cluster.member(0);
    member.options.arguments.clear();
    restart(member);
    assert_counts_as(member, "3.6");

    member.options.arguments.push("--max-cluster-version=3.7".to_owned());
    restart(member);
    wait_for_version(member, "3.7");
}

#[test]
fn restored_version_survives_restarts_and_a_member_that_is_down() {
    for version in ["3.5", "3.6"] {
        let source = held_at(version);
        let snapshot = source.folder().join("snapshot.db");
        let save = format!("snapshot save {}", snapshot.display());
        assert_eq!(etcdctl(&source.members()[0], &save).code, 0);
        let mut cluster = stopped(programs(3), &[]);
        restore(&cluster, &snapshot);

        // Without a quorum, no version is decided.
        for _ in 0..2 {
            let member = cluster.member(0);
            member.spawn().unwrap();
            assert_counts_as(member, version);
            member.terminate().unwrap();
        }

        for position in 0..2 {
            cluster.member(position).spawn().unwrap();
        }
        let member = &cluster.members()[0];
        wait_for_version(member, "3.");
        assert_eq!(reported(member, "etcdcluster"), format!("{version}.0"));
    }
}

#[test]
fn downgrade_can_be_cancelled_until_the_members_restart() {
    let mut cluster = started(programs(1), &[]);
    let runtime = runtime();
    wait_for_version(cluster.member(0), "3.7");

    runtime.block_on(enable_downgrade(&cluster, "3.6"));
    assert_counts_as(cluster.member(0), "3.7");
    assert_eq!(etcdctl(cluster.member(0), "downgrade cancel").code, 0);
    wait_for_version(cluster.member(0), "3.7");

    for version in ["3.6", "3.5"] {
        runtime.block_on(enable_downgrade(&cluster, version));
        restart(cluster.member(0));
        assert_counts_as(cluster.member(0), version);
        runtime.block_on(wait_for_downgrade_to_finish(&cluster));
    }
}

#[test]
fn member_does_not_count_as_a_version_that_it_replays() {
    let mut cluster = started(programs(1), &[]);
    let runtime = runtime();
    wait_for_version(cluster.member(0), "3.7");

    // These are replayed in several batches, so the member publishes views at 3.7.
    let put = format!("put k {}", "v".repeat(100_000));
    for _ in 0..50 {
        assert_eq!(etcdctl(cluster.member(0), &put).code, 0);
    }

    runtime.block_on(enable_downgrade(&cluster, "3.6"));
    restart(cluster.member(0));
    assert_counts_as(cluster.member(0), "3.6");
    runtime.block_on(wait_for_downgrade_to_finish(&cluster));

    // Without its database and snapshots, the member applies the whole WAL again.
    let member = cluster.member(0);
    member.terminate().unwrap();
    for file in std::fs::read_dir(member.options.data_dir.join("member/snap")).unwrap() {
        std::fs::remove_file(file.unwrap().path()).unwrap();
    }
    member.start().unwrap();
    assert_counts_as(member, "3.6");
}
