//! Directories that were copied file by file while their member ran.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::clusters::{started, wait_for_leader};
use e2e::corruption::cases::flip;
use e2e::corruption::template::{DATABASE, SEGMENT, copy};
use e2e::gateway_client::{Server, call, metric, put, start, wait_for_storage_version};
use e2e::{Member, runtime, server_under_test};
use harness::poll::{self, DEADLINE};
use serde_json::json;

const END: &str = "member/wal/end.tmp";
const SUMS: &str = "member/db.sums";
const WARNING: &str = "any writes that it acknowledged after this index are missing";

/// A commit waits for the WAL, so both have the key afterwards, also on a follower.
fn put_and_commit(server: &impl Server, key: &str) {
    put(server, key, &format!("value of {key}"));
    call(server, "/v3/maintenance/hash", &json!({}));
}

/// Copies a directory with one key. The files in `late` are copied after a second put.
fn copy_live(server: &impl Server, data: &Path, late: &[&str]) -> PathBuf {
    let target = data.with_extension("copy");
    // Its commit must not fall between the copies of two files. Without a storage version, a start
    // also ignores every snapshot that has no file.
    wait_for_storage_version(server);
    put_and_commit(server, "early");
    // The segment that is being prepared may vanish meanwhile.
    for dir in ["member", "member/snap", "member/wal"] {
        fs::create_dir_all(target.join(dir)).unwrap();
    }
    let copy_file = |name: &&str| copy(&data.join(name), &target.join(name));
    [SUMS, "member/format", DATABASE, SEGMENT, END].iter().for_each(copy_file);
    put_and_commit(server, "late");
    late.iter().for_each(copy_file);
    target
}

/// A stopped sole member, and a [live copy](copy_live) of its directory.
fn sole_member(late: &[&str]) -> (Member, PathBuf) {
    let mut member = start("copied", &["--backend-batch-interval=1h"]);
    let target = copy_live(&member, &member.options.data_dir, late);
    member.terminate();
    (member, target)
}

fn keys(server: &impl Server) -> f64 {
    call(server, "/v3/kv/range", &json!({ "key": "AA==" }));
    metric(server, "etcd_debugging_mvcc_keys_total ")
}

fn cluster_id(server: &impl Server) -> String {
    call(server, "/v3/maintenance/status", &json!({}))["header"]["cluster_id"].to_string()
}

/// Starts a member that must refuse its directory, and returns the command that it logs.
fn way_out(member: &mut Member) -> Option<String> {
    assert_eq!(member.start_and_fail(DEADLINE), 1);
    let log = harness::read_log(&member.options.log);
    log.iter().rev().find_map(|line| Some(line.fields["command"].as_str()?.to_owned()))
}

fn shell(line: &str) {
    assert!(Command::new("sh").args(["-c", line]).status().unwrap().success(), "{line}");
}

#[test]
fn sole_members_copy_starts_with_side_files_of_another_moment() {
    let cases: [(&[&str], f64); 4] =
        [(&[END], 1.0), (&[SUMS, END], 1.0), (&[SUMS, SEGMENT], 2.0), (&[DATABASE, SEGMENT], 2.0)];
    for (late, expected) in cases {
        let (mut member, target) = sole_member(late);
        let etcdutl = harness::oxetcd().unwrap().join("etcdutl");
        shell(&format!("{etcdutl:?} hashkv {:?} >/dev/null 2>&1", target.join(DATABASE)));
        member.options.data_dir = target;
        member.start();
        assert_eq!(keys(&member), expected, "{late:?}");
        assert!(expected == 2.0 || member.server().log().contains(WARNING), "{late:?}");
    }
}

#[test]
fn copy_starts_if_a_snapshot_fell_between_its_database_and_its_wal() {
    let mut member = start("copied", &["--backend-batch-interval=1h", "--snapshot-count=20"]);
    let data = member.options.data_dir.clone();
    let target = copy_live(&member, &data, &[]);
    (0..20).for_each(|number| put_and_commit(&member, &format!("key {number}")));
    poll::until("a snapshot is saved", || member.server().log().contains("saved snapshot"));
    put_and_commit(&member, "after the snapshot's record");
    [SEGMENT, END].iter().for_each(|name| copy(&data.join(name), &target.join(name)));
    member.options.data_dir = target;
    // At the second start, the directory is no longer a copy.
    for _ in 0..2 {
        member.terminate();
        member.start();
        assert_eq!(keys(&member), 23.0);
    }
}

/// The files keep their inodes.
#[test]
fn copy_that_is_written_over_the_original_starts() {
    let (mut member, target) = sole_member(&[END]);
    shell(&format!("cp -rT {target:?} {:?}", member.options.data_dir));
    member.start();
    assert!(keys(&member) == 1.0 && member.server().log().contains(WARNING));
}

#[test]
fn lost_writes_are_found_once_the_member_has_run_on_the_copy() {
    let (mut member, data) = sole_member(&[]);
    member.options.data_dir = data.with_file_name("second");
    fs::rename(data, &member.options.data_dir).unwrap();
    member.start();
    let earlier = copy_live(&member, &member.options.data_dir, &[]);
    member.kill();
    // Neither a new path nor new permissions make a copy.
    let data = member.folder().join("member's disk");
    fs::rename(&member.options.data_dir, &data).unwrap();
    shell(&format!("chmod -R g+r {data:?}"));
    [DATABASE, SEGMENT].iter().for_each(|name| copy(&earlier.join(name), &data.join(name)));
    member.options.data_dir = data;
    shell(&way_out(&mut member).expect("the log has a command"));
    member.start();
    assert_eq!(keys(&member), 1.0);
}

#[test]
fn copy_with_a_database_ahead_of_its_wal_is_refused_and_can_be_restored() {
    let (mut member, target) = sole_member(&[SUMS, DATABASE, END]);
    member.start();
    let old_id = cluster_id(&member);
    member.kill();

    member.options.data_dir = target;
    let command = way_out(&mut member).expect("the log has a command");
    shell(&format!("{:?}/{command} 2>/dev/null", harness::oxetcd().unwrap()));
    member.options.data_dir.add_extension("restored");
    member.start();
    assert_ne!(cluster_id(&member), old_id, "clients may refuse a lower term under the old ID");
    assert_eq!(keys(&member), 2.0);
}

#[test]
fn forced_start_with_a_database_ahead_of_its_wal_is_refused_with_gos_line() {
    let (mut member, target) = sole_member(&[SUMS, DATABASE, END]);
    member.options.data_dir = target;
    member.options.arguments.push("--force-new-cluster".to_owned());
    assert!(way_out(&mut member).is_some());

    let log = fs::read_to_string(&member.options.log).unwrap();
    assert!(log.contains("adjusted commit index is ahead of the last WAL entry"), "{log}");
}

#[test]
fn corrupt_copy_is_refused_with_a_command_that_uses_the_other_file() {
    for (name, program) in [(DATABASE, "mkdir "), (SEGMENT, "etcdutl ")] {
        let (mut member, target) = sole_member(&[END]);
        let bytes = fs::read(target.join(name)).unwrap();
        let at = bytes.windows(14).position(|it| it == b"value of early").unwrap();
        flip(&target.join(name), at, 1);
        member.options.data_dir = target;
        let command = way_out(&mut member).expect("the log has a command");
        assert!(command.starts_with(program), "{name}: {command}");
    }
}

#[test]
#[ignore = "waits for elections"]
fn copy_of_a_member_with_peers_is_repaired_unless_it_forces_a_new_cluster() {
    let mut cluster = started(vec![server_under_test(); 3], &[]);
    let follower = (runtime().block_on(wait_for_leader(&cluster)) + 1) % 3;
    let member = cluster.member(follower);
    let target = copy_live(&member.endpoint(), &member.options.data_dir, &[END]);
    let mut forced = Member::new(member.name(), server_under_test(), &["--force-new-cluster"]);
    copy(&target, &forced.options.data_dir);
    member.kill().unwrap();
    member.options.data_dir = target;
    member.start().unwrap();
    assert_eq!(keys(&member.endpoint()), 2.0);
    assert!(member.server().unwrap().log().contains("repaired corrupt data"));
    (0..3).for_each(|position| cluster.member(position).kill().unwrap());
    forced.start();
    assert_eq!(keys(&forced), 1.0);
}

#[test]
#[ignore = "waits for elections"]
fn members_that_all_start_on_copies_name_the_recovery() {
    let mut cluster = started(vec![server_under_test(); 3], &[]);
    for position in 0..3 {
        let member = cluster.member(position);
        member.options.data_dir = copy_live(&member.endpoint(), &member.options.data_dir, &[END]);
        // Shortens the wait for a repair.
        member.options.arguments.push("--election-timeout=1000".to_owned());
    }
    (0..3).for_each(|position| cluster.member(position).kill().unwrap());
    (0..3).for_each(|position| cluster.member(position).spawn().unwrap());
    let dirs = [0, 1, 2].map(|position| {
        assert_eq!(cluster.member(position).wait_exit(DEADLINE).unwrap().code, 1);
        let log = cluster.member(position).log();
        let command = log.iter().find_map(|line| line.fields["command"].as_str());
        let command = command.expect("the log has a command");
        command.strip_prefix("etcdutl recover plan ").unwrap().to_owned()
    });
    let (programs, file) = (harness::oxetcd().unwrap(), cluster.folder().join("plan"));
    shell(&format!("{programs:?}/etcdutl recover plan {} >{file:?}", dirs.join(" ")));
    let plan = fs::read_to_string(file).unwrap().replace("\\\n", "");
    assert!(plan.contains("writes may be lost") && !plan.contains("--bump-revision=0"), "{plan}");

    // m3 was copied last.
    let restore = plan.lines().find(|line| line.starts_with("etcdutl ")).unwrap();
    shell(&format!("{programs:?}/{restore} 2>/dev/null"));
    let restored = restore.split(' ').find_map(|word| word.strip_prefix("--data-dir="));
    let member = cluster.member(2);
    member.options.data_dir = restored.unwrap().into();
    member.start().unwrap();
    assert_eq!(keys(&member.endpoint()), 2.0);

    // Clients may have seen the lost revisions, so none of them may be used again.
    let status = call(&member.endpoint(), "/v3/maintenance/status", &json!({}));
    let revision: u64 = status["header"]["revision"].as_str().unwrap().parse().unwrap();
    assert!(revision > 1_000_000_000, "{status}");
}
