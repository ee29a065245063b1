//! `cargo xtask api`: compares the promised crates' API with the last release's.
//!
//! Left to itself, cargo-semver-checks compiles the dependencies anew for each crate of each
//! version. So it gets rustdoc's JSON from two builds that share the workspace's dependencies.

use crate::process::succeed;
use crate::workspace::{self, cargo};
use anyhow::{Context, Result, ensure};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commit of release 0.6.0.
const LAST_RELEASE: &str = "96e3666f";

/// The version of cargo-semver-checks. It must know the JSON format of the workspace's Rust.
const CHECKER_VERSION: &str = "0.51.0";

/// The crates that `docs/compatibility.md` promises.
const PROMISED: [&str; 11] = [
    "bolt", "client", "config", "env", "oxetcd", "proto", "raft", "server", "snap", "types", "wal",
];

/// Findings that break no promise: the crate, the checker's lint, and the start of its line.
const ALLOWED: [(&str, &str, &str); 1] = [
    // The settings that `config::parse` returns may gain fields.
    ("config", "constructible_struct_adds_field", "field Config."),
];

/// JSON output is unstable. If cargo itself had `RUSTC_BOOTSTRAP`, it would rebuild everything.
const JSON_RUSTDOC: &str = "#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc \"$@\"\n";
const JSON_FLAGS: &str = "-Zunstable-options --output-format=json --cap-lints=allow \
                          --document-private-items --document-hidden-items";

/// Fails if a program that built with the last release may no longer build.
pub fn compare() -> Result<()> {
    let checker = install_checker()?;
    let folder = harness::target_folder().join("api");
    let released = folder.join(LAST_RELEASE);
    if !released.is_dir() {
        let source = unpack_last_release(&folder)?;
        // Cargo keeps the output of each wrapper apart, so the workspace's is not overwritten.
        document(&source, "env", &source.join("json"))?;
        fs::rename(source.join("json"), &released)?;
        fs::remove_dir_all(source)?;
    }
    let current = folder.join("current");
    document(&workspace::root(), "clippy-driver", &current)?;

    let mut failures = Vec::new();
    for name in PROMISED {
        let file = format!("{name}.json");
        let mut check = Command::new(&checker);
        // Before 1.0, the checker would allow any change in a new minor version.
        check.args(["semver-checks", "--release-type=minor", "--color=never"]);
        check.arg("--baseline-rustdoc").arg(released.join(&file));
        check.arg("--current-rustdoc").arg(current.join(&file));
        if let Err(error) = succeed(check)
            && !has_only_allowed_findings(name, &error.to_string())
        {
            failures.push(format!("{name}: {error:#}"));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// False also for a report without findings, which means that the checker itself has failed.
fn has_only_allowed_findings(package: &str, report: &str) -> bool {
    let is_allowed = |failure: &str| {
        let Some((lint, rest)) = failure.split_once(':') else { return false };
        let Some((_, findings)) = rest.split_once("Failed in:\n") else { return false };
        findings.lines().take_while(|line| !line.is_empty()).all(|finding| {
            ALLOWED.iter().any(|&(allowed_package, allowed_lint, start)| {
                package == allowed_package
                    && lint == allowed_lint
                    && finding.trim_start().starts_with(start)
            })
        })
    };
    let failures: Vec<&str> = report.split("--- failure ").skip(1).collect();
    !failures.is_empty() && failures.into_iter().all(is_allowed)
}

fn install_checker() -> Result<PathBuf> {
    let root = harness::target_folder().join(format!("tools/semver-checks-{CHECKER_VERSION}"));
    let program = root.join("bin/cargo-semver-checks");
    if !program.is_file() {
        let package = format!("cargo-semver-checks@{CHECKER_VERSION}");
        // Optimizing it would take longer than it ever runs.
        let mut install = cargo(&["install", "--locked", "--debug", &package, "--root"]);
        install.arg(&root).env("CARGO_PROFILE_DEV_DEBUG", "false");
        install.arg(r#"--config=profile.dev.package."*".opt-level=0"#);
        succeed(install)?;
    }
    Ok(program)
}

fn unpack_last_release(folder: &Path) -> Result<PathBuf> {
    let source = folder.join(format!("source-{LAST_RELEASE}"));
    let archive = source.join("source.tar");
    fs::create_dir_all(&source)?;

    let mut git = Command::new("git");
    git.args(["archive", LAST_RELEASE, "--output"]).arg(&archive);
    succeed(git).context("read the last release, which a shallow clone lacks")?;

    let mut tar = Command::new("tar");
    tar.arg("-xf").arg(&archive).current_dir(&source);
    succeed(tar)?;
    Ok(source)
}

/// Writes the JSON of the promised crates in the workspace at `source` to `output`.
fn document(source: &Path, compiler_wrapper: &str, output: &Path) -> Result<()> {
    let target = harness::target_folder();
    let rustdoc = target.join("api/rustdoc");
    fs::create_dir_all(output)?;
    fs::write(&rustdoc, JSON_RUSTDOC)?;
    fs::set_permissions(&rustdoc, Permissions::from_mode(0o755))?;

    // The selection and the wrapper's flags are those of `lint::rustdoc`, whose checks are reused.
    let mut doc = cargo(&["doc", "--workspace", "--no-deps", "--lib", "--features=oxetcd/server"]);
    doc.current_dir(source).arg("--target-dir").arg(&target);
    doc.env("RUSTC_WORKSPACE_WRAPPER", compiler_wrapper).env("CLIPPY_ARGS", "-Dwarnings");
    doc.env("RUSTDOC", rustdoc).env("RUSTDOCFLAGS", JSON_FLAGS);
    succeed(doc)?;

    for name in PROMISED {
        let file = format!("{name}.json");
        fs::rename(target.join("doc").join(&file), output.join(&file))
            .with_context(|| format!("find {file}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_findings_are_allowed() {
        let allowed = "--- failure constructible_struct_adds_field: title ---\n\n\
                       Failed in:\n  field Config.new in config.rs:1\n";
        assert!(has_only_allowed_findings("config", &format!("{allowed}\n  Summary")));
        assert!(!has_only_allowed_findings("raft", allowed));

        let other_struct = format!("{allowed}  field Build.new in build.rs:1\n");
        assert!(!has_only_allowed_findings("config", &other_struct));
        let other_lint = format!("{allowed}\n{}", allowed.replace("adds", "hides"));
        assert!(!has_only_allowed_findings("config", &other_lint));
        assert!(!has_only_allowed_findings("config", "error: unsupported rustdoc format"));
    }
}
