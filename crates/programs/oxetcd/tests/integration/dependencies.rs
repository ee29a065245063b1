//! What a program gets by depending on this crate.

use std::process::Command;

/// The crates that a build of `oxetcd` alone uses, and their features, one per line.
fn feature_tree(features: &str) -> String {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--package=oxetcd", "--edges=features,no-dev", "--prefix=none"])
        .args(["--format={p} {f}", "--features", features])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn only_the_server_has_a_storage_engine() {
    let (client, server) = (feature_tree(""), feature_tree("server"));
    for name in ["bolt", "wal", "backend", "mvcc", "raft", "node"] {
        let line = format!("\n{name} v");
        assert!(!client.contains(&line) && server.contains(&line), "{name}");
    }
}

#[test]
fn prost_keeps_its_recursion_limit() {
    for tree in ["", "server"].map(feature_tree) {
        assert!(tree.contains("prost feature \"derive\""));
        assert!(!tree.contains("no-recursion-limit"));
    }
}
