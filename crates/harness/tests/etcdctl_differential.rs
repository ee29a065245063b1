//! Runs the same long sequence of Go `etcdctl` commands against Go etcd and then against oxetcd, on
//! the same ports. Output and exit codes must be equal after masking server-specific values.
//!
//! Where 3.7 differs from 3.5.16, `testdata/changed-since-3.5.txt` lists the command and the
//! reason, and `testdata/outputs-since-3.5.txt` has the expected output (`OXETCD_DIFF_ANSWERS`
//! names a file to write it to). To check against Go etcd 3.7.1, point `OXETCD_BIN` at its
//! directory. It gives the same output, except for the spacing in alarm texts.
//!
//! `OXETCD_DIFF_SELF=1` compares the reference with itself, which shows that the masks hide
//! everything that varies between runs.

use harness::{Outcome, Port, Sequence, oxetcd, reference};
use std::path::Path;

const SEQUENCE: &str = include_str!("../testdata/etcdctl-sequence.txt");

/// Commands whose output differs between 3.5.16 and 3.7, each with the source of the change.
const CHANGED: &str = include_str!("../testdata/changed-since-3.5.txt");

/// oxetcd's output for those commands, which matches etcd 3.7.1.
const OUTPUTS: &str = include_str!("../testdata/outputs-since-3.5.txt");

/// The maximum number of differences to print.
const SHOWN_MAX: usize = 40;

#[test]
fn etcdctl_output_matches_go_etcd() {
    let sequence = Sequence::parse(SEQUENCE).unwrap_or_else(|error| panic!("{error:#}"));
    let reference = reference().unwrap();
    let etcdctl = reference.program("etcdctl");
    let other = if std::env::var_os("OXETCD_DIFF_SELF").is_some() {
        reference.program("etcd")
    } else {
        oxetcd().unwrap().join("etcd")
    };
    let (client, peer) = (Port::take().unwrap(), Port::take().unwrap());
    let run = |server: &Path| {
        let outcomes = sequence.run(server, &etcdctl, &client, &peer);
        outcomes.unwrap_or_else(|error| panic!("{}: {error:#}", server.display()))
    };
    let (expected, found) = (run(&reference.program("etcd")), run(&other));
    if let Some(file) = std::env::var_os("OXETCD_DIFF_DUMP") {
        std::fs::write(file, expected.iter().map(show).collect::<String>()).unwrap();
    }
    let changed: Vec<&str> = CHANGED
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.split_once('\t').expect("`command<tab>source`").0)
        .collect();
    let pairs = expected.iter().zip(&found);
    let (listed, different): (Vec<_>, Vec<_>) = pairs
        .filter(|(expected, found)| expected != found)
        .partition(|(expected, _)| changed.contains(&expected.text.as_str()));
    for (expected, found) in different.iter().take(SHOWN_MAX) {
        println!("expected: {}found: {}", show(expected), show(found));
    }
    println!(
        "{} commands compared, {} different, {} changed since 3.5 as listed",
        expected.len(),
        different.len(),
        listed.len()
    );
    let ports = [(client.number(), "<client port>"), (peer.number(), "<peer port>")];
    let outputs: String = listed.iter().map(|(_, found)| show(found)).collect();
    let outputs = ports
        .iter()
        .fold(outputs, |text, (port, name)| text.replace(&format!(":{port}"), &format!(":{name}")));
    if let Some(file) = std::env::var_os("OXETCD_DIFF_ANSWERS") {
        std::fs::write(file, &outputs).unwrap();
    }
    assert!(expected.len() >= 250 && expected.len() == found.len());
    assert!(different.is_empty());
    if std::env::var_os("OXETCD_DIFF_SELF").is_some() {
        return;
    }
    for command in changed {
        let differs = listed.iter().any(|(expected, _)| expected.text == command);
        assert!(differs, "{command:?} is listed as changed, but equal");
    }
    assert_eq!(outputs, OUTPUTS);
}

fn show(outcome: &Outcome) -> String {
    let Outcome { number, text, stdout, stderr, code } = outcome;
    format!("line {number}: {text}\n{stdout}{stderr}code {code:?}\n\n")
}
