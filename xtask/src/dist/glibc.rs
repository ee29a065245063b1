//! The version of glibc that the programs need.

use super::{PROGRAMS, files};
use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::process::Command;

/// The oldest glibc that a release runs on: that of RHEL 8 and Debian 10.
pub const OLDEST: &str = "2.28";

/// The version that the programs in `binaries` need.
pub fn required(binaries: &Path) -> Result<String> {
    let mut objdump = Command::new("objdump");
    let headers = files::output_of(objdump.arg("-p").args(PROGRAMS).current_dir(binaries))?;
    highest(&headers).map(str::to_owned).context("the programs are not linked with glibc")
}

/// Fails if `required` is newer than [`OLDEST`].
pub fn check(required: &str) -> Result<()> {
    ensure!(
        numbers(required) <= numbers(OLDEST),
        "the programs need glibc {required}, but a release must run on {OLDEST}"
    );
    Ok(())
}

/// The highest version in the output of `objdump -p`.
pub fn highest(headers: &str) -> Option<&str> {
    let versions = headers.split_whitespace().filter_map(|word| word.strip_prefix("GLIBC_"));
    versions.max_by_key(|version| numbers(version))
}

/// A name such as `PRIVATE` gives `None`, which sorts first.
fn numbers(version: &str) -> Vec<Option<u32>> {
    version.split('.').map(|part| part.parse().ok()).collect()
}
