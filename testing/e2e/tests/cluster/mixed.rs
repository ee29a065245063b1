//! Mixed clusters of the server under test and Go etcd. Every cluster operation runs on both sides,
//! under load.
//!
//! `OXETCD_MIXED=all` runs every mixture with the leader on each side. `OXETCD_MIXED=older` runs
//! only the mixtures with etcd 3.5.1, which `all` includes. By default one mixture runs.
//!
//! Go etcd may log only the warnings and errors that it also logs with etcd 3.6.14 as its peer, in
//! the same script over all mixtures. `testdata/warnings-beside-3.6.txt` lists them. If
//! `OXETCD_BESIDE` is the path of an `etcd` executable, it replaces the server under test and the
//! list is regenerated.

use e2e::mixed::script::{Mixture, Side, run_script};
use e2e::mixed::warnings::Warnings;
use e2e::server_under_test;
use harness::LogLine;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The executable that replaces the server under test while the list is regenerated.
fn substitute() -> Option<PathBuf> {
    std::env::var_os("OXETCD_BESIDE").map(PathBuf::from)
}

fn run(mixtures: &[Mixture]) -> Warnings {
    let tested = substitute().unwrap_or_else(server_under_test);
    let mut found = Warnings::default();
    for mixture in mixtures {
        found.add(run_script(mixture, &tested));
        if substitute().is_some() {
            found.write();
        }
    }
    found
}

fn mixture(tested: usize, go: usize, leader: Side) -> Mixture {
    Mixture {
        tested,
        go,
        leader,
        older: false,
        short: false,
        checks_history: substitute().is_none(),
    }
}

#[test]
#[ignore = "long run"]
fn mixed_clusters_stay_consistent_without_new_warnings() {
    if substitute().is_some() {
        drop(run(&all()));
        return;
    }
    match std::env::var("OXETCD_MIXED").as_deref() {
        Err(_) => run(&[Mixture { short: true, ..mixture(1, 2, Side::Tested) }]).assert_known(),
        Ok("older") => run_older(),
        Ok("all") => {
            run(&all()).assert_known();
            run_older();
        }
        Ok(other) => panic!("OXETCD_MIXED={other}: it is \"all\" or \"older\""),
    }
}

fn all() -> Vec<Mixture> {
    let of = |(tested, go)| [Side::Tested, Side::Go].map(|side| mixture(tested, go, side));
    [(1, 2), (2, 1), (3, 2), (2, 3)].into_iter().flat_map(of).collect()
}

/// The log of 3.5.1 is not checked: it warns of problems that later versions fixed.
fn run_older() {
    for (tested, go, leader) in
        [(2, 1, Side::Tested), (1, 2, Side::Go), (3, 2, Side::Tested), (3, 2, Side::Go)]
    {
        let older = Mixture { older: true, ..mixture(tested, go, leader) };
        run_script(&older, &server_under_test());
    }
}

#[test]
fn dropped_message_is_excused_only_while_its_stream_changes() {
    let line = |level, message, peer, time| {
        let fields = format!(r#""remote-peer-id":"{peer}","ts":"2026-01-01T{time}.5Z""#);
        LogLine::parse(&format!(r#"{{"level":"{level}","msg":"{message}",{fields}}}"#))
    };
    let is_reported = |peer, time| {
        let mut warnings = Warnings::default();
        warnings.add(vec![
            line("info", "established TCP streaming connection", "a", "10:00:59"),
            line("warn", "dropped internal Raft message since sending buffer is full", peer, time),
        ]);
        !warnings.found.is_empty()
    };
    assert!(!is_reported("a", "10:01:00"));
    assert!(is_reported("a", "10:01:02"));
    assert!(is_reported("b", "10:01:00"));
}

#[test]
fn empty_snapshot_file_warnings_are_ignored_but_corrupt_ones_are_not() {
    let of = |file: &str, messages: &[&str]| {
        let line =
            |message: &&str| format!(r#"{{"level":"warn","msg":"{message}","path":"{file}"}}"#);
        messages.iter().map(|message| LogLine::parse(&line(message))).collect::<Vec<_>>()
    };
    let mut warnings = Warnings::default();
    warnings.add(
        [
            of(
                "/m/snap/1.snap",
                &["failed to read empty snapshot file", "failed to read a snap file"],
            ),
            of("1.snap.broken", &["found unexpected non-snap file; skipping"]),
            of("/m/snap/2.snap", &["failed to read a snap file"]),
        ]
        .concat(),
    );
    assert_eq!(warnings.found, BTreeSet::from(["warn failed to read a snap file".to_owned()]));
}
