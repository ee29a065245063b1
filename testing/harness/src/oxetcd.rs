//! Builds or finds oxetcd's executables.

use crate::folder::{target_folder, workspace_folder};
use anyhow::{Context, Result, anyhow, bail, ensure};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The variable for the folder of the programs under test.
const BIN: &str = "OXETCD_BIN";
/// The same for a build with fail points and examples, which a release lacks.
const FAULTY_BIN: &str = "OXETCD_FAULTY_BIN";

static BUILT: OnceLock<Result<PathBuf, String>> = OnceLock::new();
static FAULTY: OnceLock<Result<PathBuf, String>> = OnceLock::new();
static WITH_FAIL_POINTS: OnceLock<Result<PathBuf, String>> = OnceLock::new();

/// The directory with oxetcd's `etcd`, `etcdctl` and `etcdutl`: `OXETCD_BIN` if set, otherwise the running
/// test's build directory, after building them there.
///
/// # Errors
/// If the build fails.
pub fn oxetcd() -> Result<PathBuf> {
    let built = BUILT.get_or_init(|| build().map_err(|error| format!("{error:#}")));
    match built {
        Ok(folder) => Ok(folder.clone()),
        Err(error) => bail!("cannot build oxetcd: {error}"),
    }
}

/// The path of `etcd-on-faulty-disk` from `crates/programs/etcd/examples`, an oxetcd server whose disk fails
/// on command. It is taken from `$OXETCD_FAULTY_BIN/examples` if it is there, and built otherwise.
///
/// # Errors
/// If the build fails.
pub fn oxetcd_on_faulty_disk() -> Result<PathBuf> {
    const NAME: &str = "etcd-on-faulty-disk";
    let program = prebuilt_folder(FAULTY_BIN).map(|folder| folder.join("examples").join(NAME));
    if let Some(program) = program.filter(|program| program.is_file()) {
        return Ok(program);
    }
    let built = FAULTY.get_or_init(|| {
        let profile = cargo_build(&["--example", NAME]);
        profile.map_err(|error| format!("{error:#}"))
    });
    match built {
        Ok(profile) => Ok(profile.join("examples").join(NAME)),
        Err(error) => bail!("cannot build oxetcd on a faulty disk: {error}"),
    }
}

/// The path of oxetcd's `etcd` with fail points. `OXETCD_FAULTY_BIN` may name such a build.
/// Otherwise a release build is made in a separate target directory, so that it overwrites no other
/// build.
///
/// # Errors
/// If the build fails.
pub fn oxetcd_with_fail_points() -> Result<PathBuf> {
    let built = WITH_FAIL_POINTS.get_or_init(|| {
        let folder = match prebuilt(FAULTY_BIN) {
            Some(folder) => folder,
            None => {
                let target = target_folder().join("failpoints");
                let what = ["--release", "--package", "etcd", "--features", "failpoints"];
                cargo(&what, &target).map(|()| target.join("release"))
            }
        };
        folder.map_err(|error| format!("{error:#}"))
    });
    match built {
        Ok(folder) => Ok(folder.join("etcd")),
        Err(error) => bail!("cannot build oxetcd with fail points: {error}"),
    }
}

fn build() -> Result<PathBuf> {
    prebuilt(BIN)
        .unwrap_or_else(|| cargo_build(&["--bin", "etcd", "--bin", "etcdctl", "--bin", "etcdutl"]))
}

/// The directory in `variable`, if that is set. A relative path starts at the workspace's root,
/// since tests and the servers that they start run in other directories.
fn prebuilt_folder(variable: &str) -> Option<PathBuf> {
    Some(workspace_folder().join(std::env::var_os(variable)?))
}

/// Like [`prebuilt_folder`], but checks that the directory has an `etcd`.
fn prebuilt(variable: &str) -> Option<Result<PathBuf>> {
    let folder = prebuilt_folder(variable)?;
    Some(match folder.join("etcd").is_file() {
        true => Ok(folder),
        false => Err(anyhow!("{variable}={} has no etcd", folder.display())),
    })
}

/// Builds targets with the running test's profile and returns the profile's directory.
///
/// The targets are selected from the default members, so dependencies get the same features as in
/// `cargo test` and are not rebuilt.
fn cargo_build(what: &[&str]) -> Result<PathBuf> {
    // A test runs from <target>/<profile>/deps, and a doc test from a temporary directory.
    let test = std::env::current_exe().context("find the running test")?;
    let deps = test.parent().filter(|folder| folder.ends_with("deps"));
    let profile = deps.and_then(Path::parent).map_or(target_folder().join("debug"), Path::to_owned);
    let mut what = what.to_vec();
    if profile.ends_with("release") {
        what.push("--release");
    }
    cargo(&what, profile.parent().context("find cargo's target folder")?)?;
    Ok(profile)
}

/// Runs `cargo build` with the given target directory.
fn cargo(what: &[&str], target: &Path) -> Result<()> {
    // Unlike `eprintln!`, this passes the test runner's capture.
    writeln!(std::io::stderr(), "running cargo build {}", what.join(" "))?;
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(["build", "--quiet"]).args(what);
    command.arg("--target-dir").arg(target).current_dir(workspace_folder());
    let output = command.output().context("run cargo build")?;
    ensure!(output.status.success(), "cargo build: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
