//! `etcdctl doctor`, `space` and `history`, run as a user would.

mod agreement;
mod audit;
mod audit_history;
mod backup;
mod before_stop;
mod certificates;
mod choices;
mod connection_limit;
mod dangers;
mod decisions;
mod directories;
mod disk_guard;
mod downgrade;
mod findings;
mod full_disk;
mod history;
mod learners;
mod member_lists;
mod migration;
mod moved;
mod objects;
mod old_copies;
mod old_directories;
mod outages;
mod own_issuer;
mod patch_releases;
mod promise;
mod quotas;
mod recovered;
mod running;
mod serving;
mod shell;
mod space;
mod takeover_flags;
mod times;
mod tokens;
mod trial;
mod usage;

use super::{go, oxetcd};
use client::Client;
use harness::{Finished, poll};
use serde_json::Value;
use std::process::Command;
use std::time::Duration;

async fn connect(endpoint: &str) -> Client {
    e2e::connect(vec![endpoint.to_owned()]).await
}

/// Runs one of oxetcd's tools with the words of `line`.
fn tool(name: &str, line: &str) -> Finished {
    let mut command = Command::new(harness::oxetcd().unwrap().join(name));
    command.args(line.split(' '));
    harness::finish(command)
}

fn etcdctl(endpoint: &str, line: &str) -> Finished {
    etcdctl_may_time_out(endpoint, &format!("{line} {}", e2e::ETCDCTL_TIMEOUTS.join(" ")))
}

/// Keeps the default timeouts, for a command that may wait for a member that is down.
fn etcdctl_may_time_out(endpoint: &str, line: &str) -> Finished {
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
    let mut pause = Duration::ZERO;
    poll::until(&format!("doctor finds {expected:?}"), || {
        // Each attempt is a process that queries and hashes every member.
        std::thread::sleep(std::mem::replace(&mut pause, Duration::from_millis(250)));
        let finished = etcdctl_may_time_out(endpoint, format!("doctor -w json {flags}").trim_end());
        let Ok(report) = serde_json::from_slice::<Value>(&finished.stdout) else {
            return Err(finished.err());
        };
        let findings = report["findings"].as_array().unwrap();
        let has = |name: &&str| findings.iter().any(|finding| finding["name"] == *name);
        let fits = expected.iter().all(has) && findings.is_empty() == expected.is_empty();
        fits.then_some((finished.code, report)).ok_or_else(|| finished.out())
    })
}

/// Like [`diagnose`], until each named finding contains its text. A finding can appear before its
/// evidence is complete, for example while a member's self-check times out.
#[track_caller]
fn diagnose_texts(endpoint: &str, flags: &str, expected: &[(&str, &str)]) -> (i32, Value) {
    let names = Vec::from_iter(expected.iter().map(|(name, _)| *name));
    poll::until(&format!("doctor reports {expected:?}"), || {
        let (code, report) = diagnose(endpoint, flags, &names);
        let fits = expected.iter().all(|(name, text)| finding(&report, name).contains(text));
        if fits { Ok((code, report)) } else { Err(report) }
    })
}

/// A finding of a report, as JSON text.
fn finding(report: &Value, name: &str) -> String {
    named(report, name).to_string()
}

fn named<'a>(report: &'a Value, name: &str) -> &'a Value {
    let mut findings = report["findings"].as_array().unwrap().iter();
    findings.find(|finding| finding["name"] == name).unwrap()
}

/// Waits until the page at `path` contains all `expected` texts.
#[track_caller]
fn page_with(endpoint: &str, path: &str, expected: &[&str]) -> String {
    poll::until(&format!("{path} shows {expected:?}"), || {
        let reply = harness::http_get_at(endpoint.parse().unwrap(), path);
        let page = reply.map_err(|error| error.to_string())?.body;
        if expected.iter().all(|text| page.contains(text)) {
            return Ok(page);
        }
        std::thread::sleep(Duration::from_millis(250));
        Err(page)
    })
}

/// Runs the `etcdctl` commands of a remedy as they are printed, each until the cluster accepts it.
#[track_caller]
fn follow(remedy: &Value) {
    for line in remedy["command"].as_str().unwrap().lines() {
        assert!(line.contains(" --endpoints="), "{remedy}");
        let words = line.strip_prefix("etcdctl ").unwrap();
        poll::until(line, || {
            let finished = tool("etcdctl", &format!("{words} {}", e2e::ETCDCTL_TIMEOUTS.join(" ")));
            (finished.code == 0).then_some(()).ok_or_else(|| finished.err())
        });
    }
}
