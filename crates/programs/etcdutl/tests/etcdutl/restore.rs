//! Restored directories: they boot with the backup's data, and equal those that Go restores.

use backend::Bucket;
use backend::schema::{alarm, cluster::DOWNGRADE, consistent_index};
use env::RealDisk;
use prost::Message as _;
use proto::etcdserverpb::{AlarmMember, AlarmType};
use proto::mvccpb::KeyValue;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use types::{RecordKey, Revision};

use crate::fixture::{
    ETCDUTL, Etcd, REVISION, assert_failed, clock_floor, contents, etcdctl, etcdutl, go_etcdutl,
    json, on_both_servers, restore_all, status, succeeded, text, tree,
};

const DEFAULT_BUMP: i64 = 1_000_000_000;

fn assert_boots(source: Etcd, target: Etcd) {
    let backup = source.backup();
    let (_folder, file) = backup.file();
    for size in [1, 3] {
        let mut cluster = target.cluster(size);
        let before = clock_floor();
        restore_all(&cluster, &file, &[]);
        let expected = match size {
            1 => before..=clock_floor(),
            _ => REVISION + DEFAULT_BUMP..=REVISION + DEFAULT_BUMP,
        };
        cluster.start().unwrap();
        let endpoints = cluster.endpoints();
        for endpoint in &endpoints {
            assert_eq!(contents(endpoint), backup.contents, "{size} members");
        }
        let members = json(etcdctl(&endpoints[0], &["member", "list", "-w=json"]));
        assert_eq!(members["members"].as_array().unwrap().len(), size);
        let put = json(etcdctl(&endpoints[0], &["put", "new", "x", "-w=json"]));
        let restored = put["header"]["revision"].as_i64().unwrap() - 1;
        assert!(expected.contains(&restored), "{size} members: {restored}");
    }
    assert_eq!(std::fs::read(file).unwrap(), backup.bytes);
}

#[test]
#[ignore = "needs Go etcd"]
fn go_backup_boots_in_oxetcd() {
    assert_boots(Etcd::Go, Etcd::Oxetcd37);
}

#[test]
#[ignore = "long run"]
fn go_backup_boots_in_go() {
    assert_boots(Etcd::Go, Etcd::Go);
}

#[test]
fn oxetcd_backup_boots_in_oxetcd() {
    assert_boots(Etcd::Oxetcd37, Etcd::Oxetcd37);
}

#[test]
#[ignore = "needs Go etcd"]
fn oxetcd_backup_of_3_5_data_boots_in_go() {
    assert_boots(Etcd::Oxetcd35, Etcd::Go);
}

on_both_servers!(bumped_revision_is_current_and_compacted);
fn bumped_revision_is_current_and_compacted(etcd: Etcd) {
    let backup = etcd.backup();
    let (_folder, file) = backup.file();
    let cases: [(&[&str], _); 3] = [
        (&[], None),
        (&["--bump-revision=1000", "--mark-compacted"], Some(1000)),
        (&["--bump-revision=0"], Some(0)),
    ];
    for &target in etcd.readers() {
        for (flags, bump) in cases {
            let mut cluster = target.cluster(1);
            let before = clock_floor();
            restore_all(&cluster, &file, flags);
            let expected = bump.map_or(before..=clock_floor(), |it| REVISION + it..=REVISION + it);
            cluster.start().unwrap();

            let endpoint = &cluster.endpoints()[0];
            let get = json(etcdctl(endpoint, &["get", "leased", "-w=json"]));
            let revision = get["header"]["revision"].as_i64().unwrap();
            assert!(expected.contains(&revision), "{target:?}: {revision}");
            assert_eq!(get["count"], 1);

            let old = etcdctl(endpoint, &["get", "leased", &format!("--rev={}", REVISION - 1)]);
            assert_eq!(old.err().contains("has been compacted"), bump != Some(0), "{flags:?}");
        }
    }
}

/// The cluster ID of a member of two that is restored from a database with `rows`.
fn cluster_id(rows: &[(Bucket, Vec<u8>, Vec<u8>)], flags: &[&str]) -> String {
    let folder = harness::Folder::new("restored-ids").unwrap();
    let [file, dir] = ["db", "data"].map(|name| folder.path().join(name));
    let (mut writer, _) = bolt::open(&RealDisk, &file, &bolt::Options::default()).unwrap();
    offline::restore::replace_members(&mut writer, &[]).unwrap();
    for (bucket, key, value) in rows {
        offline::restore::put(&mut writer, *bucket, key, value).unwrap();
    }
    writer.commit().unwrap();
    drop(writer);

    let members = "--initial-cluster=default=http://localhost:2380,b=unix://b:2380";
    let line = ["snapshot", "restore", text(&file), "--skip-hash-check", members, "--data-dir"];
    let log = succeeded(etcdutl(&[&line[..], &[text(&dir)], flags].concat())).err();
    log.split_once(r#""cluster-id": ""#).unwrap().1.split('"').next().unwrap().to_owned()
}

#[test]
fn ids_derive_from_the_logical_state_unless_a_bump_is_given() {
    let revision = |main| RecordKey::revision_bytes(Revision::new(main, 0)).to_vec();
    let put = |main, key: &'static str, value: &'static str| {
        let kv = KeyValue {
            key: key.into(),
            value: value.into(),
            create_revision: main,
            mod_revision: main,
            version: 1,
            ..KeyValue::default()
        };
        (Bucket::Key, revision(main), kv.encode_to_vec())
    };
    let deleted = KeyValue { key: "gone".into(), ..KeyValue::default() }.encode_to_vec();
    let delete = (Bucket::Key, [revision(3), b"t".to_vec()].concat(), deleted);
    let row = |bucket| (bucket, b"12345678".to_vec(), Vec::new());

    // Hosts with different releases must agree on this ID.
    let id = cluster_id(&[put(4, "k", "v")], &[]);
    assert_eq!(id, "18494b2ad36bb26c");

    // Another member's snapshot, before a compaction and at another raft index.
    let index = (Bucket::Meta, consistent_index::KEY.to_vec(), 9_u64.to_be_bytes().to_vec());
    assert_eq!(cluster_id(&[put(2, "gone", "v"), delete, put(4, "k", "v"), index], &[]), id);

    let others = [
        vec![put(4, "k", "other")],
        vec![put(2, "gone", "v"), put(4, "k", "v")],
        vec![put(4, "k", "v"), (Bucket::Key, revision(5), Vec::new())],
        vec![put(4, "k", "v"), row(Bucket::Lease)],
        vec![put(4, "k", "v"), row(Bucket::AuthUsers)],
        vec![put(4, "k", "v"), row(Bucket::AuthRoles)],
    ];
    let of_flags = cluster_id(&[], &["--bump-revision=0"]);
    for rows in others {
        assert!(![&id, &of_flags].contains(&&cluster_id(&rows, &[])), "{rows:?}");
        let given = cluster_id(&rows, &["--bump-revision=1000000000", "--mark-compacted"]);
        assert_eq!(given, of_flags);
    }
}

#[test]
#[ignore = "needs Go etcd"]
fn rows_and_wal_equal_those_that_go_restores() {
    let (folder, file) = Etcd::Go.backup().file();
    let flags = [
        "--name=b",
        "--initial-advertise-peer-urls=http://127.0.0.1:2",
        "--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3",
        "--initial-cluster-token=other",
        "--bump-revision=5",
        "--mark-compacted",
    ];
    let dirs = ["oxetcd", "go"].map(|name| folder.path().join(name));
    let line =
        |dir| [&["snapshot", "restore", text(&file), "--data-dir", text(dir)], &flags[..]].concat();
    let log = succeeded(etcdutl(&line(&dirs[0]))).err();
    succeeded(go_etcdutl(&line(&dirs[1])));
    assert_eq!(log.matches("\tadded member\t").count(), 3, "{log}");
    assert!(log.lines().last().unwrap().contains("\trestored snapshot\t"), "{log}");
    let [own, go] = dirs.each_ref().map(|dir| {
        let wal = dir.join("member/wal");
        let log = wal::read_only(&RealDisk, &wal, &proto::walpb::Snapshot::default()).unwrap();
        let snapshots = wal::valid_snapshot_entries(&RealDisk, &wal).unwrap();
        let hash = status(&dir.join("member/snap/db"))["hash"].clone();
        (hash, log.metadata, log.hard_state, log.entries, snapshots)
    });
    assert_eq!(own, go);
    let own = tree(&dirs[0]);
    assert!(tree(&dirs[1]).keys().all(|path| own.contains_key(path) || path.ends_with(".tmp")));
    for path in own.keys() {
        let mode = dirs[0].join(path).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{path}");
    }
}

#[test]
fn database_file_restores_into_an_empty_directory_with_a_separate_wal() {
    let backup = Etcd::Oxetcd37.backup();
    let (folder, file) = backup.file();
    std::fs::write(&file, backup.database()).unwrap();
    let mut cluster = Etcd::Oxetcd37.cluster(1);
    let data = cluster.members()[0].options.data_dir.clone();
    std::fs::create_dir(&data).unwrap();
    let wal = format!("--wal-dir={}/logs/wal/", text(folder.path()));
    restore_all(&cluster, &file, &["--skip-hash-check", &wal]);
    assert!(!data.join("member/wal").exists());
    cluster.member(0).options.arguments.push(wal);
    cluster.start().unwrap();
    assert_eq!(contents(&cluster.endpoints()[0]), backup.contents);
}

on_both_servers!(default_data_dir_is_named_after_the_member);
fn default_data_dir_is_named_after_the_member(etcd: Etcd) {
    let (folder, _) = etcd.backup().file();
    let mut command = Command::new(ETCDUTL);
    command.args(["snapshot", "restore", "backup.db"]).current_dir(folder.path());
    let before = clock_floor();
    assert_eq!(succeeded(harness::finish(command)).out(), "");
    let revision = status(&folder.path().join("default.etcd/member/snap/db"))["revision"].as_i64();
    assert!((before..=clock_floor()).contains(&revision.unwrap()), "{revision:?}");
}

on_both_servers!(failed_restore_leaves_the_file_system_as_it_was);
fn failed_restore_leaves_the_file_system_as_it_was(etcd: Etcd) {
    let (folder, file) = etcd.backup().file();
    for dir in ["empty", "full", "wal.restoring"] {
        std::fs::create_dir(folder.path().join(dir)).unwrap();
    }
    for path in ["full/file", "wal.restoring/file"] {
        std::fs::write(folder.path().join(path), "kept").unwrap();
    }
    let before = tree(folder.path());
    let overflow = "--bump-revision=9223372036854775807 --mark-compacted";
    let cases = [
        ("--data-dir=full", "data-dir \"full\" not empty"),
        ("--data-dir=full/file", "not empty or could not be read"),
        ("--data-dir=new --wal-dir=empty", "wal-dir \"empty\" exists"),
        ("--data-dir=new --wal-dir=new", "would contain the database"),
        ("--data-dir=a/b --wal-dir=wal", "wal.restoring: file exists"),
        ("--data-dir=empty --wal-dir=full/file/wal", "not a directory"),
        (&format!("--data-dir=empty {overflow}"), "would raise the revision"),
        (&format!("--data-dir=a/b --wal-dir=a/c/d {overflow}"), "would raise the revision"),
        ("--name=other", "couldn't find local name \"other\""),
    ];
    for (flags, cause) in cases {
        let mut command = Command::new(ETCDUTL);
        command.args(["snapshot", "restore", text(&file)]).args(flags.split(' '));
        command.current_dir(folder.path());
        assert_failed(&harness::finish(command), 1, &[cause]);
        assert_eq!(tree(folder.path()), before, "{flags}");
    }
}

on_both_servers!(write_error_leaves_no_directory);
fn write_error_leaves_no_directory(etcd: Etcd) {
    let (folder, file) = etcd.backup().file();
    let before = tree(folder.path());
    // Files are limited to a few KiB, and writes beyond that fail instead of raising a signal.
    let script = "trap '' XFSZ; ulimit -f 8; exec \"$0\" snapshot restore \"$1\" --data-dir=\"$2\"";
    let data = folder.path().join("data");
    let words = ["-c", script, ETCDUTL, text(&file), text(&data)];
    assert_failed(&crate::fixture::run(Path::new("sh"), &words), 1, &["file too large"]);
    assert_eq!(tree(folder.path()), before);
}

#[test]
fn restore_warns_only_if_it_keeps_the_ids() {
    let (folder, file) = Etcd::Oxetcd37.backup().file();
    let warns = |source: &Path, name: &str, token: &str| {
        let dir = folder.path().join(name);
        let mut words = vec!["snapshot", "restore", text(source), "--skip-hash-check"];
        words.extend(["--data-dir", text(&dir), "--initial-cluster-token", token]);
        words.push("--bump-revision=0");
        succeeded(etcdutl(&words)).err().contains("one new --initial-cluster-token")
    };
    assert!(!warns(&file, "original", "usual"));

    let database = folder.path().join("original/member/snap/db");
    assert!(warns(&database, "same", "usual"));
    assert!(!warns(&database, "new", "new"));
}

/// Several members keep the rows, because Go's `etcdutl` may restore some of them, and keeps them.
#[test]
fn only_a_restore_to_one_member_removes_alarms_and_a_downgrade() {
    let backup = Etcd::Oxetcd37.backup();
    let (_folder, file) = backup.file();
    std::fs::write(&file, backup.database()).unwrap();

    let no_space = alarm::key(&AlarmMember { member_id: 7, alarm: AlarmType::Nospace.into() });
    let downgrade = br#"{"target-version":"3.6.0","enabled":true}"#;
    let (mut writer, _) = bolt::open(&RealDisk, &file, &bolt::Options::default()).unwrap();
    offline::restore::put(&mut writer, Bucket::Alarm, &no_space, b"").unwrap();
    offline::restore::put(&mut writer, Bucket::Cluster, DOWNGRADE, downgrade).unwrap();
    writer.commit().unwrap();
    drop(writer);

    for (size, is_kept) in [(1, false), (2, true)] {
        let cluster = Etcd::Oxetcd37.cluster(size);
        restore_all(&cluster, &file, &["--skip-hash-check"]);

        let path = cluster.members()[0].options.data_dir.join("member/snap/db");
        let restored = backend::open_read_only(&RealDisk, &path).unwrap();
        let has_alarm = !restored.rows(Bucket::Alarm).unwrap().is_empty();
        let has_downgrade = restored.get(Bucket::Cluster, DOWNGRADE).unwrap().is_some();
        assert_eq!((has_alarm, has_downgrade), (is_kept, is_kept), "{size} members");
    }
}
