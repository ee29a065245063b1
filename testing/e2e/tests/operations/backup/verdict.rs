//! What the members report right after `backup now`.

use e2e::clusters::started;

use super::protection::{OLD_RECIPIENT, RECIPIENT};
use super::{back_up_now, etcdctl, put};
use crate::operations::oxetcd;

#[test]
fn status_of_all_members_passes_right_after_backup_now() {
    let mut cluster = started(vec![oxetcd(); 3], &["--unsafe-no-fsync"]);
    let endpoints = cluster.endpoints();
    // The first full snapshot must outlast the other members' first look at the store.
    for _ in 0..8 {
        put(&endpoints[0], 1_000_000);
    }
    let url = format!("--backup-url=file://{}/backup", cluster.folder().display());
    for position in 0..3 {
        let member = cluster.member(position);
        member.terminate().unwrap();
        member.options.arguments.extend([url.clone(), "--backup-log-interval=1h".to_owned()]);
    }
    cluster.start().unwrap();

    back_up_now(&endpoints.join(","));
    // A busy machine may keep a member from reading the store in time, but not for an hour.
    harness::poll::until("the status passes", || {
        let status = etcdctl(&endpoints.join(","), "backup status");
        (status.code == 0).then_some(()).ok_or(status.out())
    });

    for endpoint in endpoints {
        let metrics = harness::http_get_at(endpoint.parse().unwrap(), "/metrics").unwrap().body;
        assert!(metrics.contains("\noxetcd_backup_failing 0\n"), "{endpoint}");
    }
}

#[test]
fn status_reads_the_store_again_before_it_reports_a_problem() {
    let store = harness::Folder::new("verdict").unwrap();
    let flags = [
        &format!("--backup-url=file://{}/backup", store.path().display()),
        "--backup-log-interval=1h",
        "--unsafe-no-fsync",
    ];
    let mut cluster = started(vec![oxetcd(); 2], &flags);
    let endpoints = cluster.endpoints();
    back_up_now(&endpoints[0]);

    // The first member finds other keys in the store, and its next round is an hour away.
    let mut restart = |position: usize, flag: &str| {
        let member = cluster.member(position);
        member.terminate().unwrap();
        member.options.arguments.push(flag.to_owned());
        member.start().unwrap();
    };
    restart(1, RECIPIENT);
    back_up_now(&endpoints[1]);
    restart(0, OLD_RECIPIENT);
    super::wait_for_status(&endpoints[0], "the keys differ", |it| {
        it["error"].as_str().is_some_and(|error| error.contains("differs"))
    });

    restart(1, OLD_RECIPIENT);
    back_up_now(&endpoints[1]);
    super::wait_for_revision(&endpoints[0], 1);
}
