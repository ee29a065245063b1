//! Restores with the wrong host, revision or mount.

use std::fs;

use harness::poll::{self, DEADLINE};
use harness::{Cluster, Member};

use super::restore::{assert_keys, etcdctl, put, sole_member, wipe};
use super::{initial_members, log_text, run, spawn, wait_for_log};

/// A wiped member with a backup, whose folder has a `saved.db` with one key.
fn saved() -> Cluster {
    let mut cluster = sole_member();
    cluster.start().unwrap();
    put(&cluster, "a");
    assert_eq!(etcdctl(&cluster, 0, "snapshot save saved.db").code, 0);
    wipe(&mut cluster, 1);
    cluster
}

/// Restores the snapshot of `saved` into the directory of `host`, as a cluster of only `owner`.
fn restore(saved: &Cluster, owner: &Member, host: &Member, flags: &str) {
    let name = owner.name();
    let url = owner.peer_url();
    let line = format!(
        "etcdutl snapshot restore saved.db --data-dir={} --name={name} \
         --initial-cluster={name}={url} --initial-advertise-peer-urls={url} {flags}",
        host.options.data_dir.display()
    );
    let restored = run(saved.folder(), &line);
    assert_eq!(restored.code, 0, "{}", restored.err());
}

fn assert_refuses_directory(member: &mut Member) {
    poll::until("the member refuses the directory", || {
        let log = log_text(member);
        assert!(!log.contains("ready to serve client requests"), "it serves as another member");
        log.contains("was restored for member")
    });
    assert_eq!(member.wait_exit(DEADLINE).unwrap().code, 1);
}

#[test]
fn a_directory_that_was_restored_for_a_peer_is_refused() {
    let saved = saved();
    let mut cluster = initial_members();
    spawn(cluster.member(0));
    wait_for_log(cluster.member(0), "waiting to join");
    restore(&saved, &cluster.members()[1], &cluster.members()[0], "");
    assert_refuses_directory(cluster.member(0));
    spawn(cluster.member(0));
    assert_refuses_directory(cluster.member(0));

    fs::remove_dir_all(cluster.member(0).options.data_dir.join("member")).unwrap();
    restore(&saved, &cluster.members()[0], &cluster.members()[0], "");
    spawn(cluster.member(0));
    assert_keys(&cluster, 1, 1);
}

#[test]
fn a_member_that_has_served_under_a_peers_url_starts_and_is_reported() {
    let saved = saved();
    let mut cluster = initial_members();
    restore(&saved, &cluster.members()[1], &cluster.members()[0], "");
    let member = cluster.member(0);
    let join = member.options.arguments.pop();
    member.start().unwrap();
    member.terminate().unwrap();
    member.options.arguments.extend(join);
    member.start().unwrap();
    poll::until("a finding", || etcdctl(&cluster, 0, "doctor").out().contains("member-moved"));
}

#[test]
fn a_second_restore_of_a_snapshot_logs_that_the_revision_went_backwards() {
    let mut cluster = saved();
    for (token, bump, is_lower) in [("first", 2000, false), ("second", 1000, true)] {
        let flags =
            format!("--initial-cluster-token={token} --bump-revision={bump} --mark-compacted");
        restore(&cluster, &cluster.members()[0], &cluster.members()[0], &flags);
        spawn(cluster.member(0));
        put(&cluster, "b");
        wait_for_log(cluster.member(0), "backing up to timeline");
        assert_eq!(log_text(cluster.member(0)).contains("revision went backwards"), is_lower);
        wipe(&mut cluster, 1);
    }
}

#[test]
fn an_upload_names_a_store_that_is_not_mounted() {
    let mut cluster = sole_member();
    // Not even root can create a directory below a dangling link.
    let store = cluster.folder().join("backup");
    fs::remove_dir(&store).unwrap();
    std::os::unix::fs::symlink("unmounted", &store).unwrap();
    spawn(cluster.member(0));
    wait_for_log(cluster.member(0), "backup does not exist; is it mounted?");
}
