//! `cargo xtask soak`: builds and runs the `soak` program, whose dependencies stay out of `xtask`.

use crate::workspace::cargo;
use anyhow::{Result, ensure};

/// Tests the programs in `OXETCD_BIN`, or else a release build.
pub fn run(arguments: &[&str]) -> Result<()> {
    let mut soak = cargo(&["run", "--package=soak", "--"]);
    if std::env::var_os("OXETCD_BIN").is_none() {
        let mut build = cargo(&["build", "--release", "--bin=etcd", "--bin=etcdutl"]);
        ensure!(build.arg("--target-dir=target").status()?.success(), "the release build failed");
        soak.env("OXETCD_BIN", "target/release");
    }
    ensure!(soak.args(arguments).status()?.success(), "the soak failed");
    Ok(())
}
