//! `etcdctl backup`, and the backup in `doctor`, the console and the metrics.

use e2e::Member;
use harness::{Folder, poll};

use super::{
    diagnose, diagnose_texts, etcdctl, finding, follow, go, json, named, oxetcd, page_with, succeed,
};

#[test]
fn failing_backup_is_reported_until_its_store_works() {
    let folder = Folder::new("backup-status").unwrap();
    // A file where the backup needs a directory.
    let blocked = folder.path().join("store");
    std::fs::write(&blocked, "").unwrap();
    let url = format!("--backup-url=file://{}/etcd", blocked.display());
    // Otherwise the first start would wait for the store.
    let never = "--restore-from-backup=never";
    let flags = ["--enable-ui", "--unsafe-no-fsync", "--backup-log-interval=200ms", &url, never];
    let member = Member::started("backup-status", oxetcd(), &flags);
    let endpoint = &member.endpoint();
    succeed(endpoint, "put key value");

    let report = diagnose(endpoint, "", &["backup-failing"]).1;
    assert!(finding(&report, "backup-failing").contains("Not a directory"), "{report}");
    page_with(endpoint, "/ui/", &["backup-failing", "id=\"backup\"", "none known"]);
    let (status, now) = (etcdctl(endpoint, "backup status"), etcdctl(endpoint, "backup now"));
    assert!(status.code == 1 && status.out().contains(": failing"), "{}", status.out());
    assert!(now.code == 1 && now.err().contains("Not a directory"), "{}", now.err());

    std::fs::remove_file(&blocked).unwrap();
    follow(named(&report, "backup-failing"));
    poll::until("a full snapshot is uploaded on request", || {
        let now = etcdctl(endpoint, "backup now");
        (now.code == 0 && now.out().contains("revision 2,")).then_some(()).ok_or_else(|| now.err())
    });
    succeed(endpoint, "put key other");
    page_with(endpoint, "/metrics", &["oxetcd_backup_revision 3", "oxetcd_backup_is_uploader 1"]);
    page_with(endpoint, "/ui/", &["revision 3, "]);
    let backup = &json(endpoint, "backup status")[0]["backup"];
    assert_eq!((&backup["state"], &backup["revision"]), (&"ok".into(), &3.into()), "{backup}");
}

#[test]
fn members_without_a_backup_say_so() {
    let members = [oxetcd(), go()].map(|program| Member::started("no-backup", program, &[]));
    let endpoints = members.each_ref().map(Member::endpoint).join(",");
    let (status, now) = (etcdctl(&endpoints, "backup status"), etcdctl(&endpoints, "backup now"));
    assert_eq!((status.code, status.out().matches(": no backup\n").count()), (1, 2));
    assert!(now.code == 1 && now.err().contains("--backup-url"), "{}", now.err());
}

fn wait_until_ok(endpoint: &str) {
    poll::until("the backup is ok", || {
        let status = etcdctl(endpoint, "backup status").out();
        status.contains(": ok\n").then_some(()).ok_or(status)
    });
}

#[test]
fn start_without_the_backups_volume_is_reported_until_the_record_is_deleted() {
    let folder = Folder::new("backup-volume").unwrap();
    let mount = folder.path().join("mount");
    let url = format!("--backup-url=file://{}/etcd", mount.display());
    let flags = ["--unsafe-no-fsync", "--backup-log-interval=200ms", &url];
    let mut member = Member::started("backup-volume", oxetcd(), &flags);
    let endpoint = &member.endpoint();
    wait_until_ok(endpoint);

    member.terminate();
    std::fs::remove_dir_all(mount).unwrap();
    member.start();
    poll::until("the backup goes on", || etcdctl(endpoint, "backup now").code == 0);

    let record = member.options.data_dir.canonicalize().unwrap().join("member/backup-timeline");
    let status = etcdctl(endpoint, "backup status");
    assert!(status.code == 1 && status.out().contains("lacks timeline"), "{}", status.out());
    diagnose_texts(endpoint, "", &[("backup-failing", &format!("delete {}", record.display()))]);
    let log = std::fs::read_to_string(&member.options.log).unwrap();
    assert_eq!(log.matches("lacks timeline").count(), 1, "{log}");

    std::fs::remove_file(record).unwrap();
    wait_until_ok(endpoint);
}
