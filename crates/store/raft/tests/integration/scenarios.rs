//! Replays scripts of commands and compares the output exactly.
//!
//! etcd-raft's scenarios are not part of this repository, so their test is ignored by default. To
//! run it, set `OXETCD_RAFT_SCENARIOS` to their folder and pass
//! `--include-ignored`. oxetcd's own scripts are in `testdata`; with `OXETCD_UPDATE_PINS=1` their
//! expected output is rewritten instead of compared.

use std::path::{Path, PathBuf};

use scenario::{Outcome, Rewrite, run_folder};

use crate::scenario;

/// The folder of etcd-raft's scenarios. Panics if it is not configured or does not exist.
fn etcd_raft_scenarios() -> PathBuf {
    let folder = std::env::var_os("OXETCD_RAFT_SCENARIOS");
    let folder = PathBuf::from(folder.expect("OXETCD_RAFT_SCENARIOS must be set"));
    assert!(folder.is_dir(), "OXETCD_RAFT_SCENARIOS={} is not a folder", folder.display());
    folder
}

fn report(what: &str, outcome: &Outcome) {
    println!("{what}: {} scripts, {} commands", outcome.scripts, outcome.commands);
    assert!(outcome.failures.is_empty(), "{}", outcome.failures.join("\n"));
    assert!(outcome.commands > 0, "{what}: nothing was run");
}

#[test]
#[ignore = "needs etcd-raft's scenarios in $OXETCD_RAFT_SCENARIOS"]
fn etcd_raft_scenarios_produce_the_expected_output() {
    report("etcd-raft's scenarios", &run_folder(&etcd_raft_scenarios(), Rewrite::Never));
}

#[test]
fn oxetcd_scenarios_produce_the_expected_output() {
    let update = std::env::var_os("OXETCD_UPDATE_PINS").is_some_and(|value| value == "1");
    let rewrite = if update { Rewrite::Always } else { Rewrite::Never };
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata");
    report("oxetcd's scenarios", &run_folder(&folder, rewrite));
}
