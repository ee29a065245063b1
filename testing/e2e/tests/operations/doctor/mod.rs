//! `etcdctl doctor`, `space` and `history`, run as a user would.

mod findings;
mod history;
mod space;

use client::Client;
use harness::{Cluster, ClusterOptions, Finished, Network, Run};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(90);

fn oxetcd() -> PathBuf {
    harness::oxetcd().unwrap().join("etcd")
}

fn go() -> PathBuf {
    harness::reference().unwrap().program("etcd")
}

fn cluster(programs: Vec<PathBuf>, arguments: &[&str]) -> Cluster {
    let arguments = arguments.iter().map(|&argument| argument.to_owned()).collect();
    Cluster::new(&ClusterOptions { programs, arguments, network: Network::Loopback }).unwrap()
}

fn started(programs: Vec<PathBuf>, arguments: &[&str]) -> Cluster {
    let mut cluster = cluster(programs, arguments);
    cluster.start().unwrap();
    cluster
}

async fn connect(endpoint: &str) -> Client {
    Client::connect([endpoint]).await.unwrap().with_timeout(DEADLINE)
}

/// Runs one of oxetcd's tools with the words of `line`.
fn tool(name: &str, line: &str) -> Finished {
    let mut command = Command::new(harness::oxetcd().unwrap().join(name));
    command.args(line.split(' '));
    harness::run(Run { command, stdin: Vec::new(), deadline: DEADLINE }).unwrap()
}

fn etcdctl(endpoint: &str, line: &str) -> Finished {
    tool("etcdctl", &format!("--endpoints={endpoint} {line}"))
}

/// The output of a command that must succeed.
#[track_caller]
fn succeed(endpoint: &str, line: &str) -> String {
    let finished = etcdctl(endpoint, line);
    assert_eq!(finished.code, 0, "{line}: {}{}", finished.out(), finished.err());
    finished.out()
}

#[track_caller]
fn json(endpoint: &str, line: &str) -> Value {
    serde_json::from_str(&succeed(endpoint, &format!("{line} -w json"))).unwrap()
}

/// Repeats `doctor` until it names all `expected` findings, or none if that is empty. Returns the
/// exit code and the report. A busy machine may add findings of its own.
#[track_caller]
fn diagnose(endpoint: &str, flags: &str, expected: &[&str]) -> (i32, Value) {
    let start = Instant::now();
    loop {
        let finished = etcdctl(endpoint, format!("doctor -w json {flags}").trim_end());
        if let Ok(report) = serde_json::from_slice::<Value>(&finished.stdout) {
            let findings = report["findings"].as_array().unwrap();
            let has = |name: &&str| findings.iter().any(|finding| finding["name"] == *name);
            if expected.iter().all(has) && findings.is_empty() == expected.is_empty() {
                return (finished.code, report);
            }
        }
        assert!(start.elapsed() < DEADLINE, "{expected:?}: {}{}", finished.out(), finished.err());
        std::thread::sleep(Duration::from_millis(300));
    }
}

/// A finding of a report, as JSON text.
fn finding(report: &Value, name: &str) -> String {
    let mut findings = report["findings"].as_array().unwrap().iter();
    findings.find(|finding| finding["name"] == name).unwrap().to_string()
}
