//! `cargo xtask dist`: makes the tarball and the Debian package (`docs/install.md`).
//!
//! Each is staged as a directory tree and then archived by `tar` or `dpkg-deb`. The files that are
//! not generated come from `packaging/`.

mod deb;
#[cfg(test)]
mod dist_test;
mod files;
mod tarball;

use crate::{release, workspace};
use anyhow::{Context, Result, bail};
use harness::Folder;
use std::path::{Path, PathBuf};
use std::process::Command;

const PROGRAMS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

/// oxetcd's own version, which all crates of the workspace share.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Writes the packages to `target/dist` and prints their paths.
pub fn run() -> Result<()> {
    let binaries = release::binaries(&PROGRAMS)?;
    for package in package(&binaries, &workspace::root().join("target/dist"))? {
        println!("{}", package.display());
    }
    Ok(())
}

/// Packages the programs in `binaries`, and returns the paths of the tarball and the `.deb`.
fn package(binaries: &Path, output: &Path) -> Result<[PathBuf; 2]> {
    let architecture = architecture()?;
    let staging = Folder::new("dist")?;
    let stripped = staging.path();
    for program in PROGRAMS {
        // Symbols stay, for backtraces and profiles.
        let mut strip = Command::new("strip");
        strip.args(["--strip-debug", "-o"]).arg(stripped.join(program));
        files::output_of(strip.arg(binaries.join(program)))?;
    }
    let packages = [
        tarball::build(stripped, staging.path(), architecture)?,
        deb::build(stripped, staging.path(), architecture)?,
    ];
    // Moved only now, so that a failure leaves no partial package in `output`.
    let published = packages.clone().map(|path| output.join(path.file_name().unwrap_or_default()));
    files::create_dir(output)?;
    for (from, to) in packages.iter().zip(&published) {
        std::fs::rename(from, to).with_context(|| format!("move to {}", to.display()))?;
    }
    Ok(published)
}

/// This machine's architecture, by the name that etcd's releases and Debian both use.
fn architecture() -> Result<&'static str> {
    Ok(match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => bail!("packages can be made on x86_64 and aarch64, not on {other}"),
    })
}
