//! The format number and the other state files in a data directory.

use std::fs;
use std::process::Command;

use e2e::gateway_client::put;
use e2e::{Member, runtime};
use harness::poll::DEADLINE;

const REFUSAL: &str = "member/format: a newer oxetcd wrote this data directory in format 4";

fn stopped_with_a_key() -> Member {
    let flags = ["--max-cluster-version=3.5"];
    let mut member = Member::started("format", harness::oxetcd().unwrap().join("etcd"), &flags);
    put(&member.endpoint(), "key", "value");
    member.terminate();
    member
}

fn assert_serves_the_key(member: &mut Member) {
    member.start();
    let found = runtime().block_on(async { member.api().await.all_at(0).await.unwrap() });
    assert_eq!(found.kvs.len(), 1);
    member.terminate();
}

#[test]
fn start_stores_the_format_and_go_ignores_it() {
    let mut member = stopped_with_a_key();
    let file = member.options.data_dir.join("member/format");
    assert_eq!(fs::read_to_string(&file).unwrap(), "3\n");
    for torn_or_older in ["", "\0\0", "2\n"] {
        fs::write(&file, torn_or_older).unwrap();
        assert_serves_the_key(&mut member);
        assert_eq!(fs::read_to_string(&file).unwrap(), "3\n");
    }
    member.options.program = harness::reference().unwrap().program("etcd");
    member.options.arguments.clear();
    assert_serves_the_key(&mut member);
}

#[test]
fn corrupt_state_files_are_reported() {
    let mut member = stopped_with_a_key();
    let dir = member.options.data_dir.join("member");
    let names = ["disk-alarm", "repairs", "restored-alarms", "resync", "resynced"];
    names.iter().for_each(|name| fs::write(dir.join(name), b"\xff\n").unwrap());
    let log = member.options.log.clone();
    let is_reported = |name: &str| {
        fs::read_to_string(&log).unwrap().contains(&format!("member/{name}: the file is corrupt"))
    };
    member.start();
    for name in names {
        harness::poll::until(&format!("{name} is reported"), || is_reported(name));
    }
    member.terminate();

    fs::write(dir.join("format"), "four\n").unwrap();
    assert!(member.start_and_fail(DEADLINE) != 0 && is_reported("format"));
    fs::remove_file(dir.join("format")).unwrap();
    assert_serves_the_key(&mut member);
}

#[test]
fn newer_format_is_refused_and_nothing_is_changed() {
    let mut member = stopped_with_a_key();
    let data = member.options.data_dir.clone();
    fs::write(data.join("member/format"), "4\na later release's line\n").unwrap();
    let modified = || {
        ["", "format", "snap", "snap/db", "wal"]
            .map(|name| fs::metadata(data.join("member").join(name)).unwrap().modified().unwrap())
    };
    let before = modified();
    assert_eq!(member.start_and_fail(DEADLINE), 1);
    assert!(fs::read_to_string(&member.options.log).unwrap().contains(REFUSAL));
    for line in [
        "defrag --data-dir=.",
        "migrate --data-dir=. --target-version=3.6",
        "hashkv member/snap/db",
        "snapshot status member/snap/db",
        "snapshot restore member/snap/db --skip-hash-check --data-dir=../restored",
    ] {
        let mut etcdutl = Command::new(member.options.program.with_file_name("etcdutl"));
        let output = etcdutl.args(line.split(' ')).current_dir(&data).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(REFUSAL), "{line}: {error}");
    }
    assert_eq!(modified(), before);
}
