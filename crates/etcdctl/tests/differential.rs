//! Runs the same command lines with oxetcd's `etcdctl` and Go's 3.5.16 against a Go etcd server.
//! Output and exit codes must be equal after masking the values that the server chooses.
//!
//! `OXETCD_OTHER_ETCDCTL` substitutes another program for oxetcd's, such as Go's 3.7.
//!
//! Commands whose output changed between 3.5 and 3.7 are listed with the source of the change, and
//! must differ.

#![allow(clippy::unwrap_used)]

use std::path::{Path, PathBuf};

use harness::{Outcome, Port, Sequence, reference};

/// Command lines for which oxetcd follows 3.7, each with the source of the change.
const CHANGED: &str = include_str!("../testdata/changed-in-3.7.txt");

/// The maximum number of differences that a test prints.
const SHOWN_MAX: usize = 60;

#[test]
fn keys_and_transactions_match_go() {
    compare(include_str!("../testdata/keys.txt"), 200);
}

#[test]
fn watches_locks_and_elections_match_go() {
    compare(include_str!("../testdata/waiting.txt"), 50);
}

#[test]
fn leases_members_and_maintenance_match_go() {
    compare(include_str!("../testdata/cluster.txt"), 150);
}

#[test]
fn users_roles_and_authentication_match_go() {
    compare(include_str!("../testdata/access.txt"), 200);
}

/// Runs `list` with both programs, each against its own server, and compares the outcomes. There
/// must be at least `at_least` of them.
fn compare(list: &str, at_least: usize) {
    let sequence = Sequence::parse(list).unwrap();
    let changed = CHANGED.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let changed: Vec<&str> =
        changed.map(|line| line.split_once('\t').expect("`command<tab>source`").0).collect();
    let reference = reference().unwrap();
    let go = reference.program("etcdctl");
    let oxetcd = std::env::var_os("OXETCD_OTHER_ETCDCTL")
        .map_or_else(|| PathBuf::from(env!("CARGO_BIN_EXE_etcdctl")), PathBuf::from);
    let (expected, found) = std::thread::scope(|scope| {
        let expected = scope.spawn(|| run(&sequence, &reference.program("etcd"), &go));
        let found = run(&sequence, &reference.program("etcd"), &oxetcd);
        (expected.join().expect("the reference run does not panic"), found)
    });
    assert_eq!(expected.len(), found.len());
    let mut faults = 0;
    for (expected, found) in expected.iter().zip(&found) {
        let may_differ = changed.contains(&expected.text.as_str());
        if (expected != found) != may_differ {
            faults += 1;
            if faults <= SHOWN_MAX {
                let what = if may_differ { "listed as changed, but equal" } else { "different" };
                println!("{what}\nexpected: {}found: {}", show(expected), show(found));
            }
        }
    }
    println!("{} commands compared", expected.len());
    assert!(expected.len() >= at_least);
    assert_eq!(faults, 0);
}

fn run(sequence: &Sequence, server: &Path, etcdctl: &Path) -> Vec<Outcome> {
    let (client, peer) = (Port::take().unwrap(), Port::take().unwrap());
    let outcomes = sequence.run(server, etcdctl, &client, &peer).unwrap();
    let ports = [(client.number(), "<client>"), (peer.number(), "<peer>")];
    let without_ports = |text: String| {
        ports.iter().fold(text, |text, (port, name)| text.replace(&format!(":{port}"), name))
    };
    let outcomes = outcomes.into_iter().map(|outcome| {
        let stdout = without_ports(outcome.stdout);
        let stderr = without_ports(outcome.stderr);
        comparable(Outcome { stdout, stderr, ..outcome })
    });
    outcomes.collect()
}

/// Normalizes an outcome. Standard error keeps its messages, but not Go's log lines or the help and
/// stack traces that follow.
fn comparable(outcome: Outcome) -> Outcome {
    let code = outcome.code;
    let mut sentences = Vec::new();
    for line in outcome.stderr.lines() {
        if line.starts_with('{') || line.starts_with("stty:") {
            continue;
        }
        if line.is_empty() || line.starts_with("Usage:") || line.starts_with("goroutine ") {
            break;
        }
        sentences.push(line);
    }
    let stderr = if code == Some(2) && sentences.iter().any(|line| line.starts_with("panic: ")) {
        // oxetcd prints an error where Go panics, so only the exit code is compared.
        "Error: (a crash)".to_owned()
    } else {
        sentences.join("\n")
    };
    // After an error, 3.5 prints the help to standard output and 3.7 to standard error.
    let help = outcome.stdout.starts_with("NAME:\n") && stderr.starts_with("Error: ");
    let stdout = if help { String::new() } else { outcome.stdout };
    Outcome { stdout, stderr, ..outcome }
}

fn show(outcome: &Outcome) -> String {
    let Outcome { number, text, stdout, stderr, code } = outcome;
    format!("line {number}: {text}\n{stdout}{stderr}\ncode {code:?}\n\n")
}
