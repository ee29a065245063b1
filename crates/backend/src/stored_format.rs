//! The side file `member/format`, whose first line is the number of the directory's stored format.
//!
//! Go etcd and earlier releases ignore the file, so a directory without a number has format 3 or
//! lower. A release that raises the number must store it durably before any data in the new format.
//!
//! Invariant: the number is never lowered.

use std::io;
use std::path::{Path, PathBuf};

use env::{Disk, OpenMode};

/// The format that this release writes, and the highest that it opens.
const CURRENT: u64 = 3;
const FILE_NAME: &str = "format";
const LINE_BYTES_MAX: usize = 64;

/// Why a directory must not be opened, or its format was not stored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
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
    /// The file cannot be read or written.
    #[error("{}: {source}", path.display())]
    Io {
        /// The format file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
}

/// Checks that this release may open the `member` directory. Returns the number, unless the file is
/// missing or has none, as after a crash or on a full disk.
///
/// # Errors
/// If the format is newer, or the file cannot be read.
pub fn check(disk: &dyn Disk, member: &Path) -> Result<Option<u64>, Error> {
    let path = member.join(FILE_NAME);
    // The caller reports an inaccessible directory when it opens the data.
    if !disk.exists(&path).unwrap_or(false) {
        return Ok(None);
    }
    let mut bytes = [0; LINE_BYTES_MAX];
    let len = disk.open(&path, OpenMode::Read).and_then(|file| file.read_at(&mut bytes, 0));
    let len = len.map_err(|source| Error::Io { path: path.clone(), source })?;
    let text = String::from_utf8_lossy(&bytes[..len]);
    match text.lines().next().and_then(|line| line.trim().parse().ok()) {
        Some(format) if format > CURRENT => Err(Error::Newer { path, format }),
        format => Ok(format),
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
    let path = member.join(FILE_NAME);
    let written = disk.open(&path, OpenMode::Truncate).and_then(|file| {
        file.write_at(format!("{CURRENT}\n").as_bytes(), 0)?;
        file.sync_all()?;
        disk.sync_dir(member)
    });
    written.map_err(|source| Error::Io { path, source })
}
