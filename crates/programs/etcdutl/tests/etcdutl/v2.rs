//! `backup` and `check v2store`, and the other commands' warnings about v2 data.

use harness::{Cluster, Finished, Folder, http_get_at};
use offline::raft_log::{RaftLog, Subject};
use std::path::{Path, PathBuf};

use crate::fixture::{Etcd, assert_failed, etcdctl, etcdutl, json, succeeded, text, tree};

const CLEAN: &str = "No custom content found in both v2store and WAL records.\n";

/// A running cluster with `--enable-v2` and further `flags`.
fn started(etcd: Etcd, size: usize, flags: &[&str]) -> Cluster {
    let mut cluster = etcd.cluster(size);
    for position in 0..size {
        let flags = ["--enable-v2"].iter().chain(flags).map(|flag| (*flag).to_owned());
        cluster.member(position).options.arguments.extend(flags);
    }
    cluster.start().unwrap();
    cluster
}

/// Sets a v2 key with a write that succeeds only at the key's present index.
fn set_v2(cluster: &Cluster, key: &str) {
    let set = |words: &[&str]| {
        let mut command = harness::go_etcdctl();
        let endpoints = format!("--endpoints=http://{}", cluster.endpoints()[0]);
        command.env("ETCDCTL_API", "2").args([&endpoints, "--output=json", "--timeout=30s"]);
        command.args(["--total-timeout=30s", "set", key]).args(words);
        json(harness::finish(command))["node"]["modifiedIndex"].to_string()
    };
    set(&["v2-value", "--swap-with-index", &set(&["first"])]);
}

fn put_v3(cluster: &Cluster, count: usize) {
    for number in 0..count {
        succeeded(etcdctl(&cluster.endpoints()[0], &["put", &format!("key{number}"), "v3"]));
    }
}

/// Stops the first member and returns its data directory.
fn stop(cluster: &mut Cluster) -> PathBuf {
    cluster.member(0).terminate().unwrap();
    cluster.members()[0].options.data_dir.clone()
}

fn on(dir: &Path, words: &[&str]) -> Finished {
    etcdutl(&[words, &["--data-dir", text(dir)]].concat())
}

fn has_snapshot(dir: &Path) -> bool {
    tree(dir).keys().any(|path| path.ends_with(".snap"))
}

/// Backs up `dir` with a separate WAL and starts `server` on the copy. Asserts that it is the only
/// member, also after a restart, and has the given v2 keys and number of v3 keys.
fn assert_boots(dir: &Path, flags: &[&str], server: Etcd, (v2, v3): (&[&str], u64)) {
    let mut copy = server.cluster(1);
    let wal = copy.folder().join("wal");
    let target = copy.members()[0].options.data_dir.clone();
    let line = ["backup", "--backup-dir", text(&target), "--backup-wal-dir", text(&wal)];
    succeeded(on(dir, &[&line[..], flags].concat()));
    let member = copy.member(0);
    let flags = ["--enable-v2", "--wal-dir", text(&wal), "--force-new-cluster"];
    member.options.arguments.extend(flags.map(str::to_owned));
    for _ in 0..2 {
        member.start().unwrap();
        let endpoint = member.endpoint();
        let keys = json(etcdctl(&endpoint, &["get", "key", "--prefix", "-w=json"]));
        assert_eq!(keys["count"].as_u64().unwrap_or(0), v3, "{server:?}");
        let members = json(etcdctl(&endpoint, &["member", "list", "-w=json"]));
        assert_eq!(members["members"].as_array().unwrap().len(), 1, "{server:?}: {members}");
        for key in v2 {
            let reply = http_get_at(member.address.client, &format!("/v2/keys/{key}")).unwrap();
            assert!(reply.body.contains("v2-value"), "{server:?}, {key}: {}", reply.body);
        }
        member.terminate().unwrap();
        member.options.arguments.retain(|flag| flag != "--force-new-cluster");
    }
}

#[test]
#[ignore = "needs Go etcd"]
fn backup_of_one_of_three_go_members_boots_alone() {
    let mut cluster = started(Etcd::Go, 3, &["--snapshot-count=8", "--election-timeout=3000"]);
    set_v2(&cluster, "early");
    put_v3(&cluster, 9);
    set_v2(&cluster, "late");
    let dir = stop(&mut cluster);
    (1..3).for_each(|position| cluster.member(position).kill().unwrap());
    let before = tree(&dir);
    assert!(has_snapshot(&dir));
    for server in [Etcd::Go, Etcd::Oxetcd35] {
        assert_boots(&dir, &[], server, (&["early", "late"], 9));
        assert_boots(&dir, &["--with-v3=false"], server, (&["early", "late"], 0));
    }
    assert_eq!(tree(&dir), before);
}

#[test]
#[ignore = "needs Go etcd"]
fn backup_of_a_running_member_has_its_last_v2_write() {
    let mut cluster = started(Etcd::Oxetcd35, 1, &[]);
    put_v3(&cluster, 1);
    set_v2(&cluster, "last");
    let dir = cluster.members()[0].options.data_dir.clone();
    let target = cluster.folder().join("refused");
    let line = ["backup", "--timeout=100ms", "--backup-dir", text(&target)];
    assert_failed(&on(&dir, &line), 1, &["still locked"]);
    assert_failed(&on(&dir, &["check", "v2store"]), 1, &["v2 content in WAL records"]);
    assert!(!target.exists() && !has_snapshot(&dir));
    assert_boots(&dir, &["--with-v3=false"], Etcd::Oxetcd35, (&["last"], 0));
    stop(&mut cluster);
    assert_boots(&dir, &[], Etcd::Go, (&["last"], 1));
}

#[test]
fn backup_keeps_the_writes_but_not_the_members_that_are_only_in_the_wal() {
    let mut cluster = started(Etcd::Oxetcd37, 1, &[]);
    let dir = stop(&mut cluster);
    let database = dir.join("member/snap/db");
    let earlier = std::fs::read(&database).unwrap();
    cluster.start().unwrap();
    let peer = format!("--peer-urls={}", cluster.members()[0].peer_url().replace("http", "https"));
    succeeded(etcdctl(&cluster.endpoints()[0], &["member", "add", "other", "--learner", &peer]));
    put_v3(&cluster, 2);
    stop(&mut cluster);
    // As after a crash before the database's next commit.
    std::fs::write(&database, earlier).unwrap();
    std::fs::remove_file(dir.join("member/db.sums")).unwrap();

    assert_boots(&dir, &[], Etcd::Oxetcd37, (&[], 2));

    // `--force-new-cluster` would hide an old member, which a start without it would contact.
    let copy = cluster.folder().join("copy");
    succeeded(on(&dir, &["backup", "--backup-dir", text(&copy)]));
    let log = RaftLog::read(&copy.join("member/snap"), &copy.join("member/wal")).unwrap();
    assert!(log.wal.entries.iter().all(|entry| Subject::of(entry).unwrap() != Subject::Members));
}

#[test]
#[ignore = "long run"]
fn backup_of_3_7_data_boots_and_bad_input_leaves_nothing() {
    let folder = Folder::new("etcdutl").unwrap();
    let wal = folder.path().join("wal");
    let mut cluster = Etcd::Oxetcd37.cluster(1);
    let flags = ["--snapshot-count=4", "--wal-dir", text(&wal)];
    cluster.member(0).options.arguments.extend(flags.map(str::to_owned));
    cluster.start().unwrap();
    succeeded(etcdctl(&cluster.endpoints()[0], &["put", "other", "a value to corrupt"]));
    put_v3(&cluster, 6);
    let dir = stop(&mut cluster);
    let wal_flag = ["--wal-dir", text(&wal)];
    assert_boots(&dir, &wal_flag, Etcd::Oxetcd37, (&[], 6));
    let check = || on(&dir, &["check", "v2store", "--wal-dir", text(&wal)]);
    assert_eq!(succeeded(check()).out(), CLEAN);

    let target = folder.path().join("backup");
    let backup =
        |flags: &[&str]| on(&dir, &[&["backup", "--backup-dir", text(&target)], flags].concat());
    assert_failed(&backup(&[]), 1, &["failed to read wal", "member/wal"]);
    assert_failed(&on(&dir, &["check", "v2store"]), 1, &["failed to read wal", "member/wal"]);
    assert_failed(&on(&dir, &["backup", "--backup-dir", text(&dir)]), 1, &["backup-dir", "empty"]);
    let corrupt = |path: &Path, part: &[u8]| {
        let mut bytes = std::fs::read(path).unwrap();
        let places: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(part)).collect();
        places.into_iter().for_each(|at| bytes[at] ^= 1);
        std::fs::write(path, bytes).unwrap();
    };
    let database = dir.join("member/snap/db");
    corrupt(&database, b"a value to corrupt");
    assert_failed(&backup(&wal_flag), 1, &[text(&database)]);
    let before = tree(&dir);
    let snapshot = dir.join(before.keys().rfind(|path| path.ends_with(".snap")).unwrap());
    corrupt(&snapshot, b"Root");
    assert_failed(&backup(&wal_flag), 1, &[text(&snapshot), "corrupted"]);
    assert_failed(&check(), 1, &[text(&snapshot), "corrupted"]);
    assert_eq!(tree(&dir), before);
    assert!(!target.exists());
}

#[test]
#[ignore = "needs Go etcd"]
fn v2_data_is_found_in_the_wal_and_the_snapshot_and_is_never_dropped_silently() {
    // With `--enable-v2`, a health check would already put a v2 request into the WAL.
    let mut cluster = Etcd::Go.cluster(1);
    cluster.start().unwrap();
    let dir = stop(&mut cluster);
    let check = || on(&dir, &["check", "v2store"]);
    assert_eq!(succeeded(check()).out(), CLEAN);
    let mut run_with = |snapshot_count: u32, work: &dyn Fn(&Cluster)| {
        let flags = vec!["--enable-v2".to_owned(), format!("--snapshot-count={snapshot_count}")];
        cluster.member(0).options.arguments = flags;
        cluster.member(0).start().unwrap();
        work(&cluster);
        stop(&mut cluster);
    };
    run_with(1000, &|cluster| set_v2(cluster, "a"));
    assert_failed(&check(), 1, &["detected custom v2 content in WAL records"]);
    run_with(1, &|cluster| put_v3(cluster, 3));
    assert_failed(&check(), 1, &["detected custom content in v2store"]);
    run_with(1000, &|cluster| set_v2(cluster, "b"));
    let both = "detected custom v2 content in both v2store and WAL records";
    assert_failed(&check(), 1, &[both]);

    let (database, target) = (dir.join("member/snap/db"), dir.with_extension("restored"));
    let restore = ["snapshot", "restore", "--skip-hash-check", text(&database)];
    assert!(succeeded(on(&target, &restore)).err().contains("has v2 data"));
    let migrate = |version| succeeded(on(&dir, &["migrate", "--target-version", version])).err();
    assert!(migrate("3.6").contains("has v2 data"));
    assert!(!migrate("3.5").contains("v2 data"));
    succeeded(on(&dir, &["defrag"]));
    assert_failed(&check(), 1, &[both]);
}
