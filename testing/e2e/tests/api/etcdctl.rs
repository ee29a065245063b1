//! Runs the same long sequence of Go `etcdctl` commands against Go etcd and then against oxetcd, on
//! the same ports. Output and exit codes must be equal after masking server-specific values.
//!
//! Where 3.7 differs from 3.5.16, `testdata/changed-since-3.5.txt` lists the command, the reason
//! and oxetcd's output. To check against Go etcd 3.7.1, point `OXETCD_BIN` at its directory. It
//! gives the same output, except for the spacing in alarm texts.
//!
//! `OXETCD_DIFF_SELF=1` compares the reference with itself, which shows that the masks hide
//! everything that varies between runs. `OXETCD_DIFF_DUMP` names a file for the reference's output.

use e2e::testdata;
use harness::{Compared, Outcome, Pins, Port, Sequence, oxetcd, reference};
use std::path::Path;

const SEQUENCE: &str = include_str!("../../testdata/etcdctl-sequence.txt");

#[test]
fn put_and_get_output_matches_go_etcd() {
    let (first_sections, _) = SEQUENCE.split_once("# --- del ---").unwrap();
    let results = run_on_both(first_sections);
    assert!(results.len() >= 150);
    pins().check_unlisted("etcdctl", &results).unwrap_or_else(|error| panic!("{error:#}"));
}

#[test]
#[ignore = "long run"]
fn etcdctl_output_matches_go_etcd() {
    let results = run_on_both(SEQUENCE);
    assert!(results.len() >= 250);
    let check = if is_self_comparison() { Pins::check_unlisted } else { Pins::check };
    check(&pins(), "etcdctl", &results).unwrap_or_else(|error| panic!("{error:#}"));
    for command in pins().cases().unwrap() {
        let ran = results.iter().any(|result| result.case == command);
        assert!(ran, "{command:?} is listed as changed, but is not in the sequence");
    }
}

fn is_self_comparison() -> bool {
    std::env::var_os("OXETCD_DIFF_SELF").is_some()
}

fn pins() -> Pins {
    Pins::new([testdata("changed-since-3.5.txt")])
}

/// Runs a sequence against both servers, and pairs the outputs.
fn run_on_both(sequence: &str) -> Vec<Compared> {
    let sequence = Sequence::parse(sequence).unwrap_or_else(|error| panic!("{error:#}"));
    let reference = reference().unwrap();
    let etcdctl = reference.program("etcdctl");
    let other = if is_self_comparison() {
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
    assert_eq!(expected.len(), found.len());
    let compared = |(expected, found): (&Outcome, &Outcome)| Compared {
        case: expected.text.clone(),
        expected: expected.response(),
        found: found.response(),
    };
    expected.iter().zip(&found).map(compared).collect()
}

fn show(outcome: &Outcome) -> String {
    format!("line {}: {}\n{}\n\n", outcome.number, outcome.text, outcome.response())
}
