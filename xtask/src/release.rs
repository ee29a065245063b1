//! Builds or finds the optimized programs that `bench` measures and `dist` packages.

use crate::workspace;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Stdio;

/// The directory with the programs of `packages`: `OXETCD_BIN` if that is set, otherwise cargo's
/// output directory after a `dist` build.
pub fn binaries(packages: &[&str]) -> Result<PathBuf> {
    prebuilt().map_or_else(|| build(&["build"], packages, &[]), Ok)
}

/// The directory in `OXETCD_BIN`. A relative path starts at the workspace's root.
pub fn prebuilt() -> Option<PathBuf> {
    Some(workspace::root().join(std::env::var_os("OXETCD_BIN")?))
}

/// Runs a cargo `command` with the `dist` profile, and returns the directory of its programs.
/// `flags` are added to `RUSTFLAGS`.
pub fn build(command: &[&str], packages: &[&str], flags: &[&str]) -> Result<PathBuf> {
    let mut cargo = workspace::cargo(command);
    if !flags.is_empty() {
        let inherited = std::env::var("RUSTFLAGS").unwrap_or_default();
        let all: Vec<&str> = inherited.split_whitespace().chain(flags.iter().copied()).collect();
        // This form allows spaces in paths.
        cargo.env("CARGO_ENCODED_RUSTFLAGS", all.join("\x1f"));
    }
    let output = cargo
        .arg("--profile=dist")
        .args(packages.iter().map(|package| format!("--package={package}")))
        .arg("--message-format=json-render-diagnostics")
        .stderr(Stdio::inherit())
        .output()
        .context("run cargo build")?;
    ensure!(output.status.success(), "cargo build failed");
    let messages = String::from_utf8_lossy(&output.stdout);
    folder_of_programs(&messages).context("cargo built no executable")
}

/// The directory of the executables listed in the output of `cargo build --message-format=json`.
fn folder_of_programs(messages: &str) -> Option<PathBuf> {
    messages.lines().find_map(|line| {
        let message: Value = serde_json::from_str(line).ok()?;
        Some(PathBuf::from(message["executable"].as_str()?).parent()?.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_directory_comes_from_cargo_messages() {
        let library = r#"{"reason":"compiler-artifact","executable":null}"#;
        let program = r#"{"reason":"compiler-artifact","executable":"/else/release/etcd"}"#;
        let folder = folder_of_programs(&format!("{library}\n{program}\n"));
        assert_eq!(folder, Some("/else/release".into()));
        assert_eq!(folder_of_programs(library), None);
    }
}
