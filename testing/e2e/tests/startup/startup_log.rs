//! The startup log line with the server's settings. Given values and defaults must appear with Go
//! etcd's field names and formats.

use e2e::{Member, server_under_test};
use harness::{LogLine, reference};
use serde_json::{Map, Value};
use std::path::PathBuf;
use std::process::Command;

/// Fields of every log line, and fields that were added or changed after 3.5.
const NOT_COMPARED: [&str; 5] = ["ts", "caller", "etcd-version", "v2-deprecation", "max-learners"];

/// The fields that identify the build, with their labels in `--version`.
const BUILD: [(&str, &str); 2] = [("git-sha", "Git SHA"), ("oxetcd-build", "oxetcd Build")];

/// Flags whose defaults changed after 3.5.
const CHANGED_DEFAULTS: [&str; 2] = ["--snapshot-count=10000", "--max-snapshots=5"];

/// Starts a server twice and returns the settings that it logged each time.
fn settings(program: PathBuf, flags: &[&str]) -> [Map<String, Value>; 2] {
    let mut member = Member::new("settings", program, flags);
    for _ in 0..2 {
        member.start();
        member.terminate();
    }
    let own = [
        (member.folder().display().to_string(), "FOLDER"),
        (format!("127.0.0.1:{}", member.client_port()), "CLIENT"),
        (format!("127.0.0.1:{}", member.peer_port()), "PEER"),
    ];
    let log = std::fs::read_to_string(&member.options.log).unwrap();
    let masked = own.iter().fold(log, |log, (text, mask)| log.replace(text, mask));
    let lines = masked.lines().map(LogLine::parse);
    let lines = lines.filter(|line| line.message == "starting an etcd server");
    let fields: Vec<_> = lines.map(|line| line.fields.as_object().unwrap().clone()).collect();
    fields.try_into().unwrap()
}

fn compare(flags: &[&str]) {
    let mut oxetcd = settings(server_under_test(), flags);
    let version = Command::new(server_under_test()).arg("--version").output().unwrap();
    let version = String::from_utf8(version.stdout).unwrap();
    for (name, label) in BUILD {
        for value in oxetcd.iter_mut().filter_map(|fields| fields.remove(name)) {
            let line = format!("{label}: {}\n", value.as_str().unwrap());
            assert!(version.contains(&line), "{line} is not in {version}");
        }
    }
    let reference = settings(reference().unwrap().program("etcd"), flags);
    for (oxetcd, reference) in oxetcd.iter().zip(&reference) {
        assert!(oxetcd.len() > 30, "{oxetcd:?}");
        for (name, value) in oxetcd {
            if !NOT_COMPARED.contains(&name.as_str()) {
                assert_eq!(Some(value), reference.get(name), "{flags:?}: {name}");
            }
        }
        assert_eq!(oxetcd["v2-deprecation"], "write-only");
        assert_eq!(oxetcd["max-learners"], 1);
    }
    let initialized = oxetcd.each_ref().map(|fields| fields["member-initialized"].clone());
    assert_eq!(initialized, [false, true]);
}

#[test]
fn default_settings_are_logged() {
    compare(&CHANGED_DEFAULTS);
}

#[test]
fn given_settings_are_logged() {
    let flags = [
        "--heartbeat-interval=50",
        "--election-timeout=1234",
        "--initial-election-tick-advance=false",
        "--initial-cluster-state=new",
        "--initial-cluster-token=a-token",
        "--snapshot-count=77",
        "--experimental-snapshot-catchup-entries=1000",
        "--max-wals=0",
        "--max-snapshots=3",
        "--quota-backend-bytes=-1",
        "--max-request-bytes=1000000",
        "--max-concurrent-streams=123",
        "--pre-vote=false",
        "--auto-compaction-mode=revision",
        "--auto-compaction-retention=1000",
    ];
    compare(&flags);
}

#[test]
fn periods_are_logged_as_durations() {
    let flags = [
        CHANGED_DEFAULTS[0],
        CHANGED_DEFAULTS[1],
        "--auto-compaction-mode=periodic",
        "--auto-compaction-retention=90m",
        "--experimental-corrupt-check-time=1h",
        "--experimental-downgrade-check-time=7s",
        "--quota-backend-bytes=123456789",
    ];
    compare(&flags);
}

#[test]
fn auto_compaction_that_is_never_due_is_logged() {
    let cases = [
        ("revision", "1h", true),
        ("periodic", "1000", true),
        ("revision", "1000", false),
        ("periodic", "720h", false),
    ];
    for (mode, retention, is_never_due) in cases {
        let mode = format!("--auto-compaction-mode={mode}");
        let retention = format!("--auto-compaction-retention={retention}");
        let mut member = Member::new("retention", server_under_test(), &[&mode, &retention]);
        member.start();
        member.terminate();

        let log = std::fs::read_to_string(&member.options.log).unwrap();
        let mut lines = log.lines().map(LogLine::parse);
        let has_warning = lines.any(|line| line.message.starts_with("auto-compaction "));
        assert_eq!(has_warning, is_never_due, "{mode} {retention}");
    }
}
