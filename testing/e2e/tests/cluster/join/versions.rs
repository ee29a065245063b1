//! A member that does not support the cluster's version changes nothing.

use e2e::clusters::stopped;
use harness::{Cluster, oxetcd, poll};

use super::restore::{assert_keys, etcdctl, json};
use super::{add_flags, initial_members, join_the_first, spawn, wait_for_log};

/// Waits until the cluster has the newest version. Only then is the one before a valid target.
fn wait_for_version(cluster: &Cluster) {
    poll::until("the version is 3.7", || etcdctl(cluster, 0, "downgrade validate 3.6").code == 0);
}

/// Starts the second member, which must log `reason` and leave the member list as it is.
fn assert_stays_outside(cluster: &mut Cluster, reason: &str) {
    let before = json(cluster, 0, "member list")["members"].take();
    spawn(cluster.member(1));
    wait_for_log(cluster.member(1), "incompatible with current running cluster");
    assert_eq!(json(cluster, 0, "member list")["members"], before);
    wait_for_log(cluster.member(1), reason);
}

#[test]
fn a_member_does_not_add_itself_to_a_newer_cluster() {
    let mut cluster = stopped(vec![oxetcd().unwrap().join("etcd"); 2], &[]);
    join_the_first(&mut cluster, "http");
    cluster.member(0).start().unwrap();
    wait_for_version(&cluster);
    add_flags(cluster.member(1), &["--max-cluster-version=3.6".to_owned()]);
    assert_stays_outside(&mut cluster, "raise --max-cluster-version");
}

#[test]
fn a_member_replaces_itself_only_after_a_downgrade_is_cancelled() {
    let mut cluster = initial_members();
    cluster.start().unwrap();
    wait_for_version(&cluster);
    cluster.member(1).terminate().unwrap();
    cluster.member(1).wipe().unwrap();
    poll::until("a downgrade is in progress", || {
        etcdctl(&cluster, 0, "downgrade enable 3.6").err().contains("in progress")
    });
    assert_stays_outside(&mut cluster, "etcdctl downgrade cancel");
    poll::until("a finding", || etcdctl(&cluster, 0, "doctor").out().contains("member-waiting"));

    poll::until("the downgrade is cancelled", || {
        etcdctl(&cluster, 0, "downgrade cancel").code == 0
    });
    assert_keys(&cluster, 2, 0);
}
