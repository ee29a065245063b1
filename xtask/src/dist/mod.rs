//! `cargo xtask dist`: makes the tarball, the Debian package and the container image
//! (`docs/install.md`).
//!
//! Each is staged as a directory tree and then archived by `tar` or `dpkg-deb`. The files that are
//! not generated come from `packaging/`. The image is made by [`harness::image`], because the
//! tests also run it.

mod deb;
#[cfg(test)]
mod dist_test;
mod files;
mod tarball;

use crate::{release, workspace};
use anyhow::{Context, Result};
use harness::Folder;
use harness::image::{self, architecture};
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

/// Packages the programs in `binaries`, and returns the paths of the packages.
fn package(binaries: &Path, output: &Path) -> Result<[PathBuf; 3]> {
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
        image::build(stripped, staging.path())?,
    ];
    // Moved only now, so that a failure leaves no partial package in `output`.
    let published = packages.clone().map(|path| output.join(path.file_name().unwrap_or_default()));
    files::create_dir(output)?;
    for (from, to) in packages.iter().zip(&published) {
        std::fs::rename(from, to).with_context(|| format!("move to {}", to.display()))?;
    }
    Ok(published)
}
