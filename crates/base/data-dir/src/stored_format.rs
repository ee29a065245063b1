//! The side file `member/format`, whose first line is the number of the directory's stored format.
//!
//! Go etcd and earlier releases ignore the file, so a directory without a number has format 3 or
//! lower. A release that raises the number must store it durably before any data in the new format.
//!
//! Invariant: the number is never lowered.

use std::path::{Path, PathBuf};

use env::Disk;

use crate::state_file::{self, StateFile, StateFiles};

/// The format that this release writes, and the highest that it opens.
const CURRENT: u64 = 3;

/// Why a directory must not be opened, or its format was not stored.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file has a higher number.
    #[error(
        "{}: a newer oxetcd wrote this data directory in format {format}, and this release opens \
         formats up to {CURRENT}; run the newer release, or restore a snapshot into a new directory",
        path.display()
    )]
    Newer {
        /// The format file.
        path: PathBuf,
        /// The number in it.
        format: u64,
    },
    /// The file cannot be read or parsed.
    #[error("{0}; if no newer oxetcd has run on this data directory, remove the file")]
    Unreadable(state_file::Error),
    /// The file cannot be written.
    #[error(transparent)]
    Unwritable(state_file::Error),
}

/// Checks that this release may open the `member` directory. Returns the number, unless the file is
/// missing, or is blank as earlier releases left it after a crash or on a full disk.
///
/// # Errors
/// If the format is newer, or the file cannot be read.
pub fn check(disk: &dyn Disk, member: &Path) -> Result<Option<u64>, Error> {
    let files = StateFiles::new(disk, member);
    // `None` is malformed text, and `Some(None)` a blank file.
    let parse = |text: &str| match text.trim_matches('\0').lines().next() {
        Some(line) => line.trim().parse().ok().map(Some),
        None => Some(None),
    };
    match files.parse(StateFile::Format, parse).map(Option::flatten) {
        Ok(Some(format)) if format > CURRENT => {
            Err(Error::Newer { path: files.path(StateFile::Format), format })
        }
        Err(error) if error.is_dir_inaccessible() => Ok(None),
        format => format.map_err(Error::Unreadable),
    }
}

/// Stores the current number, unless it is there. The caller holds the database's lock.
///
/// # Errors
/// As [`check`], or if the file cannot be written.
pub fn record(disk: &dyn Disk, member: &Path) -> Result<(), Error> {
    if check(disk, member)? == Some(CURRENT) {
        return Ok(());
    }
    let files = StateFiles::new(disk, member);
    files.write(StateFile::Format, &format!("{CURRENT}\n")).map_err(Error::Unwritable)
}
