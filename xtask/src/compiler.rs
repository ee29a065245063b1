//! This program as cargo's wrapper of the compiler, in the landing and full tiers.
//!
//! It runs clippy, so that one pass both lints and builds a crate. It also optimizes the libraries
//! in which the simulator spends its time, so that the simulator needs no build of its own. A cargo
//! profile cannot express that: it would optimize each of their test programs too.

use anyhow::{Context, Result};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

/// Libraries, apart from those that the `dev` profile optimizes fully. Cargo does not see this list,
/// so a change takes effect when a crate is next compiled.
const OPTIMIZED: &[&str] = &[
    "activity",
    "api",
    "apply",
    "audit",
    "auth",
    "backend",
    "checker",
    "env",
    "flow",
    "go-format",
    "jobs",
    "lease",
    "member-base",
    "membership",
    "mvcc",
    "node",
    "peer-api",
    "proto",
    "raft",
    "service",
    "sim",
    "snap",
    "startup",
    "telemetry",
    "types",
    "v2store",
    "wal",
    "watch",
];

/// One unit takes the least CPU time. Optimization alone would switch the assertions off.
const OPTIMIZE: [&str; 3] = ["-Copt-level=2", "-Ccodegen-units=1", "-Cdebug-assertions=on"];

/// Measures line coverage, if `OXETCD_COVERAGE` is set. Tests kill their servers, so the second flag
/// lets a program map its counters to a file.
const COVERAGE: [&str; 2] = ["-Cinstrument-coverage", "-Cllvm-args=-runtime-counter-relocation"];

/// Makes a cargo command compile the workspace's crates through this program.
pub fn wrap(cargo: &mut Command) -> Result<()> {
    cargo.env("RUSTC_WORKSPACE_WRAPPER", std::env::current_exe().context("find xtask")?);
    Ok(())
}

/// Whether this first argument comes from cargo, which passes the compiler's path.
pub fn is_rustc(argument: &str) -> bool {
    Path::new(argument).ends_with("rustc")
}

/// Replaces this process with the compiler. Returns only an error.
pub fn run(arguments: &[&str]) -> Result<()> {
    let mut clippy = Command::new("clippy-driver");
    clippy.args(arguments);
    let package = std::env::var("CARGO_PKG_NAME").unwrap_or_default();
    if OPTIMIZED.contains(&&*package)
        && arguments.windows(2).any(|it| it == ["--crate-type", "lib"])
    {
        clippy.args(OPTIMIZE);
    }
    if std::env::var_os("OXETCD_COVERAGE").is_some() {
        clippy.args(COVERAGE);
    }
    Err(clippy.exec()).context("run clippy-driver")
}
