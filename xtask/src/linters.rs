//! Third-party checks: cargo-deny for the dependencies, and actionlint for the hosted workflows.

use crate::process::succeed;
use anyhow::Result;
use std::process::Command;

/// Checks banned crates, licenses and sources, without network access.
pub fn dependencies() -> Result<()> {
    deny(&["bans", "licenses", "sources"])
}

/// Downloads the RustSec database, and checks the dependencies against it.
pub fn advisories() -> Result<()> {
    deny(&["advisories"])
}

/// Checks `.github/workflows`.
pub fn workflows() -> Result<()> {
    let mut actionlint = tool("actionlint", "1")?;
    // Without names, it needs a git repository to find them.
    for entry in std::fs::read_dir(crate::workspace::root().join(".github/workflows"))? {
        actionlint.arg(entry?.path());
    }
    succeed(actionlint)
}

fn deny(checks: &[&str]) -> Result<()> {
    let mut deny = tool("cargo-deny", "0.19")?;
    deny.args(["--locked", "--log-level=error", "check"]).args(checks);
    succeed(deny)
}

/// A program of conda-forge, which is installed under `target/` if it is missing.
fn tool(name: &str, version: &str) -> Result<Command> {
    let prefix = harness::target_folder().join(format!("tools/{name}-{version}"));
    let program = prefix.join("bin").join(name);
    if !program.is_file() {
        harness::conda_package(&format!("{name}={version}"), &prefix)?;
    }
    Ok(Command::new(program))
}
