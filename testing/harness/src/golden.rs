//! Reads the recorded files in `testdata/golden`, whose README describes each.
//!
//! An archive's name is its path in that directory, without `.tar.gz`. Failures panic.

use crate::{Folder, succeed, workspace_folder};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The directory `testdata/golden`.
#[must_use]
pub fn root() -> PathBuf {
    workspace_folder().join("testdata/golden")
}

/// The file of an archive.
#[must_use]
pub fn path(archive: &str) -> PathBuf {
    root().join(format!("{archive}.tar.gz"))
}

/// Unpacks an archive into a temporary directory. `tar_arguments` may select files.
#[must_use]
pub fn unpack(archive: &str, tar_arguments: &[&str]) -> Folder {
    let folder = Folder::new("golden").expect("create a directory");
    unpack_into(archive, folder.path(), tar_arguments);
    folder
}

/// Like [`unpack`], into a directory that is created if it is missing.
pub fn unpack_into(archive: &str, into: &Path, tar_arguments: &[&str]) {
    std::fs::create_dir_all(into).expect("create a directory");
    let mut tar = Command::new("tar");
    tar.arg("-xzSf").arg(path(archive)).arg("-C").arg(into).args(tar_arguments);
    succeed(tar);
}

/// The content of one file in an archive.
#[must_use]
pub fn read(archive: &str, file: &str) -> Vec<u8> {
    succeed(Command::new("tar").arg("-xzOf").arg(path(archive)).arg(file)).stdout
}

/// The content of a gzip file, by its path in [`root`].
#[must_use]
pub fn decompress(file: impl AsRef<Path>) -> Vec<u8> {
    succeed(Command::new("gzip").arg("-dc").arg(root().join(file))).stdout
}
