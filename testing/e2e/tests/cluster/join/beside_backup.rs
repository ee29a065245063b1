//! Empty members with `--backup-url`, and without `--restore-from-backup`.

use std::fs;
use std::net::SocketAddr;

use e2e::clusters::stopped;
use harness::{Cluster, oxetcd, poll};

use super::restore::{
    AUTO, assert_keys, assert_waits, put, restart_empty, run_printed, set, sole_member, url,
    with_backup,
};
use super::{add_flags, initial_members, join_another, run, spawn};

const HAS_BACKUP: &str = "the store has a backup";

fn without_join(members: usize) -> Cluster {
    with_backup(stopped(vec![oxetcd().unwrap().join("etcd"); members], &[]))
}

/// Writes one key, and restarts all members without their data.
fn lost(mut cluster: Cluster) -> Cluster {
    cluster.start().unwrap();
    put(&cluster, "a");
    let members = cluster.members().len();
    restart_empty(&mut cluster, members);
    cluster
}

#[test]
fn a_sole_member_waits_and_passes_probes_until_the_printed_command_restores_it() {
    let mut cluster = lost(sole_member());
    assert_waits(cluster.member(0), HAS_BACKUP);
    let address: SocketAddr = cluster.member(0).endpoint().parse().unwrap();
    poll::until("it is alive", || {
        harness::http_get_at(address, "/livez").is_ok_and(|it| it.status == 200)
    });
    let doctor = format!("etcdctl --endpoints={address} doctor");
    poll::until("a finding", || run(cluster.folder(), &doctor).out().contains("member-waiting"));

    fs::write(cluster.member(0).options.data_dir.join("notes"), "").unwrap();
    let restored = run_printed(&cluster, 0, "");
    assert_eq!(restored.code, 0, "{}", restored.err());
    assert_keys(&cluster, 1, 1);

    // The start must not count as an empty one, which `doctor` would report.
    let origin = fs::read_to_string(cluster.folder().join("m1/data/member/origin")).unwrap();
    assert!(origin.starts_with("restored "), "{origin}");
}

#[test]
fn never_starts_a_waiting_member_empty() {
    let mut cluster = lost(sole_member());
    assert_waits(cluster.member(0), "To start empty, give all members --restore-from-backup=never");
    cluster.member(0).terminate().unwrap();
    set(&mut cluster, "--restore-from-backup=never");
    cluster.start().unwrap();
    assert_keys(&cluster, 1, 0);
}

#[test]
fn members_without_join_wait_until_each_is_restored_as_printed() {
    let mut cluster = lost(without_join(3));
    (0..3).for_each(|position| assert_waits(cluster.member(position), HAS_BACKUP));

    let first = run_printed(&cluster, 0, "").out();
    let hint = first.lines().find_map(|it| it.strip_prefix("Restore the other members with: "));
    for member in &cluster.members()[1..] {
        let line = format!(
            "etcdutl snapshot restore {} {} --name={} --data-dir={} \
             --initial-advertise-peer-urls={}",
            url(&cluster),
            hint.expect(&first),
            member.name(),
            member.options.data_dir.display(),
            member.peer_url()
        );
        let restored = run(cluster.folder(), &line);
        assert_eq!(restored.code, 0, "{}", restored.err());
    }
    assert_keys(&cluster, 3, 1);
}

#[test]
fn members_with_join_wait_and_join_the_restored_one() {
    let mut cluster = lost(with_backup(initial_members()));
    (0..3).for_each(|position| assert_waits(cluster.member(position), HAS_BACKUP));
    assert_eq!(run_printed(&cluster, 1, "").code, 0);
    assert_keys(&cluster, 3, 1);
}

#[test]
fn one_member_with_auto_still_restores_the_cluster() {
    let mut cluster = with_backup(initial_members());
    add_flags(cluster.member(2), &[AUTO.to_owned()]);
    assert_keys(&lost(cluster), 3, 1);
}

#[test]
fn an_unreadable_store_is_retried_and_an_absent_directory_is_empty() {
    let mut cluster = sole_member();
    let store = cluster.folder().join("backup");
    fs::remove_dir(&store).unwrap();
    std::os::unix::fs::symlink("backup", &store).unwrap();
    spawn(cluster.member(0));
    assert_waits(cluster.member(0), "cannot tell whether");

    fs::remove_file(&store).unwrap();
    assert_keys(&cluster, 1, 0);
}

#[test]
fn members_that_have_data_or_join_start_beside_an_unreadable_store() {
    let mut cluster = sole_member();
    cluster.start().unwrap();
    put(&cluster, "a");
    std::os::unix::fs::symlink("loop", cluster.folder().join("loop")).unwrap();
    let unreadable = format!("--backup-url=file://{}/loop", cluster.folder().display());

    cluster.member(0).terminate().unwrap();
    set(&mut cluster, &unreadable);
    cluster.start().unwrap();
    join_another(&mut cluster, &[unreadable]);
    assert_keys(&cluster, 2, 1);
}

#[test]
fn a_late_initial_member_joins_beside_its_clusters_backup() {
    let mut cluster = without_join(3);
    for position in 0..2 {
        // Two members may then bootstrap without the third.
        add_flags(cluster.member(position), &["--allow-empty-start".to_owned()]);
        spawn(cluster.member(position));
    }
    put(&cluster, "a");

    // It also starts if it finds the backup first, while its peers are down.
    (0..2).for_each(|position| cluster.member(position).terminate().map(drop).unwrap());
    spawn(cluster.member(2));
    assert_waits(cluster.member(2), HAS_BACKUP);
    (0..2).for_each(|position| spawn(cluster.member(position)));
    assert_keys(&cluster, 3, 1);
}

#[test]
fn a_database_without_its_wal_is_not_taken_for_an_empty_member() {
    let mut cluster = sole_member();
    cluster.start().unwrap();
    put(&cluster, "a");
    cluster.member(0).terminate().unwrap();

    let wrong = format!("--wal-dir={}/wrong", cluster.folder().display());
    set(&mut cluster, &wrong);
    spawn(cluster.member(0));
    assert_eq!(cluster.member(0).wait_exit(poll::DEADLINE).unwrap().code, 1);
}
