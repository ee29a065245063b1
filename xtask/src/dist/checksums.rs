//! The file `SHA256SUMS`, which lists the files of a release.

use super::{VERSION, deb, files};
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

const NAME: &str = "SHA256SUMS";

/// Lists this version's files in `folder`, also those of an earlier run.
pub fn write(folder: &Path) -> Result<PathBuf> {
    let prefixes = [
        format!("oxetcd-v{VERSION}-linux-"),
        format!("oxetcd_{}_", deb::version()),
        super::chart_file(),
    ];
    let mut sha256sum = Command::new("sha256sum");
    for path in files::list(folder)? {
        let name = path.file_name().unwrap_or_default();
        if prefixes.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            sha256sum.arg(name);
        }
    }

    let path = folder.join(NAME);
    files::write(&path, &files::output_of(sha256sum.current_dir(folder))?)?;
    Ok(path)
}

/// Fails if a listed file is missing or has changed.
pub fn verify(folder: &Path) -> Result<()> {
    let mut sha256sum = Command::new("sha256sum");
    let result = files::output_of(sha256sum.args(["--check", NAME]).current_dir(folder));
    result.map(drop).with_context(|| format!("check {}", folder.join(NAME).display()))
}
