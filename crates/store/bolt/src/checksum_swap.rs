//! Swaps the checksum file when a database file is replaced.
//!
//! The new file's checksums are staged durably under a separate name before the database is
//! renamed, and are promoted afterwards. If an open finds both checksum files, it keeps the one
//! that matches the database. This module neither creates nor renames the new database.
//!
//! Invariant: whichever database a crash leaves at the path, its checksums exist.

use std::path::{Path, PathBuf};

use env::{Disk, OpenMode};

use crate::error::{Error, Result};
use crate::meta::Meta;
use crate::page_checksums::{self, ChecksumState, PageChecksums};
use crate::raw_file::RawFile;

/// The first page after the meta pages.
const FIRST_PAGE: u64 = 2;

/// The path of the staged checksums, given the path of the current ones.
pub(crate) fn staged_path(checksums: &Path) -> PathBuf {
    checksums.with_added_extension("new")
}

/// Computes and stages checksums for the file at `successor`. They replace those at `checksums`
/// when that file is [opened](crate::open()) in place of the current database. Reads the whole
/// file.
///
/// # Errors
/// [`Error::Corrupted`] if the file has no valid meta page or is too short; [`Error::Io`].
pub fn stage_checksums(disk: &dyn Disk, successor: &Path, checksums: &Path) -> Result<()> {
    let file = disk.open(successor, OpenMode::Read);
    let file = file.map_err(|source| Error::io(successor, "open", source))?;
    let raw = RawFile::of(&*file, successor)?;
    let sums = PageChecksums::new(raw.meta.page_size as usize);
    raw.read(0..raw.meta.high_water, |first, bytes| sums.adopt(first, bytes))?;
    sums.attach(disk, &staged_path(checksums), &raw)
}

/// Durably removes the checksums at a path, including staged ones. The next [open](crate::open())
/// of their database accepts its pages as they are.
///
/// # Errors
/// [`Error::Io`].
pub fn discard_checksums(disk: &dyn Disk, checksums: &Path) -> Result<()> {
    page_checksums::remove(disk, &staged_path(checksums))?;
    page_checksums::remove(disk, checksums)
}

/// Replaces the current checksums with the staged ones. The rename of their database must be
/// durable.
pub(crate) fn promote(disk: &dyn Disk, checksums: &Path) -> Result<()> {
    let staged_path = staged_path(checksums);
    disk.rename(&staged_path, checksums)
        .map_err(|source| Error::io(&staged_path, "rename", source))?;
    page_checksums::sync_parent_dir(disk, checksums)
}

/// If there are staged checksums, keeps only the checksum file that matches the database at `path`.
pub(crate) fn recover(
    disk: &dyn Disk,
    path: &Path,
    checksums: &Path,
    raw: &RawFile<'_>,
) -> Result<()> {
    let staged_path = staged_path(checksums);
    let Some((sums, staged)) = read_if_exists(disk, &staged_path, &raw.meta)? else {
        return Ok(());
    };
    let in_use = match read_if_exists(disk, checksums, &raw.meta)? {
        Some((_, state)) => state,
        None => ChecksumState::Stale,
    };

    let was_replaced = match staged {
        ChecksumState::Stale => false,
        _ if in_use == ChecksumState::Stale => true,
        // Two files can have identical meta pages, as after two defragmentations, so compare the
        // other pages. A corrupt successor fails the current checksums too.
        ChecksumState::Valid { missing, .. } => missing.is_empty() && pages_match(&sums, raw)?,
        ChecksumState::RolledBack(_) => false,
    };
    if !was_replaced {
        return page_checksums::remove(disk, &staged_path);
    }

    // The process that renamed the database may have crashed before syncing the directory.
    page_checksums::sync_parent_dir(disk, path)?;
    promote(disk, checksums)
}

fn read_if_exists(
    disk: &dyn Disk,
    path: &Path,
    meta: &Meta,
) -> Result<Option<(PageChecksums, ChecksumState)>> {
    let file = match disk.open(path, OpenMode::Write) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(|source| Error::io(path, "open", source))?,
    };
    PageChecksums::read(&*file, path, meta).map(Some)
}

fn pages_match(sums: &PageChecksums, raw: &RawFile<'_>) -> Result<bool> {
    let mut all_match = true;
    let pages = FIRST_PAGE..raw.meta.high_water;
    raw.read(pages, |first, bytes| all_match &= sums.mismatch(first, bytes).is_none())?;
    Ok(all_match)
}
