//! Stages files and runs the archiving tools, with errors that name the file or the tool.

use crate::workspace;
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Runs a command and returns its standard output.
pub fn output_of(command: &mut Command) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.env("LC_ALL", "C").output().with_context(|| format!("run {program}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed: {}", errors.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Creates a directory and its parents.
pub fn create_dir(path: &Path) -> Result<()> {
    std::fs::create_dir_all(path).with_context(|| format!("create {}", path.display()))
}

/// The paths in a directory, sorted.
pub fn list(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        paths.push(entry?.path());
    }
    paths.sort();
    Ok(paths)
}

/// Reads a text file.
pub fn read(path: &Path) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("read {}", path.display()))
}

/// Writes a file, creating its directory.
pub fn write(path: &Path, text: &str) -> Result<()> {
    create_dir(path.parent().unwrap_or(path))?;
    std::fs::write(path, text).with_context(|| format!("write {}", path.display()))
}

/// Copies a file or a directory tree to the path `to`, creating its directory.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    create_dir(to.parent().unwrap_or(to))?;
    output_of(Command::new("cp").arg("-RT").arg(from).arg(to)).map(drop)
}

/// Copies the manual into `folder`, keeping the links between the pages valid.
pub fn copy_manual(folder: &Path) -> Result<()> {
    let names =
        ["README.md", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "docs"];
    names.iter().try_for_each(|name| copy(&workspace::root().join(name), &folder.join(name)))
}

/// Sets the modes in a tree to 755 and 644, whatever the umask is.
pub fn normalize_modes(tree: &Path) -> Result<()> {
    output_of(Command::new("chmod").args(["-R", "u=rwX,go=rX,a-s"]).arg(tree)).map(drop)
}
