//! The offline checks of `deny.toml`: banned crates, licenses and sources.

use crate::process::succeed;
use anyhow::Result;
use std::process::Command;

/// The conda-forge package. Building it with cargo would take longer than the quick tier.
const PACKAGE: &str = "cargo-deny=0.19";

/// Installs cargo-deny under `target/` if it is missing, and runs it.
pub fn check() -> Result<()> {
    let prefix = harness::target_folder().join("tools").join(PACKAGE.replace('=', "-"));
    let program = prefix.join("bin/cargo-deny");
    if !program.is_file() {
        harness::conda_package(PACKAGE, &prefix)?;
    }
    let mut deny = Command::new(program);
    deny.args(["--locked", "--log-level=error", "check", "bans", "licenses", "sources"]);
    succeed(deny)
}
