//! The checksums of a file that takes another one's place.
//!
//! They are made durable beside those in use, under a name of their own, before the file is renamed,
//! and take their place after it. Who opens the file and finds both keeps those that are its own. Knows
//! nothing of where a successor comes from, and does not rename it.
//!
//! Invariant: whichever of the two files a crash leaves at the path, its checksums are there.

use std::path::{Path, PathBuf};

use env::{Disk, OpenMode};

use crate::error::{Error, Result};
use crate::found::Found;
use crate::meta::Meta;
use crate::sums::{self, Bond, Sums};

/// The first page that is no meta page.
const FIRST_PAGE: u64 = 2;

/// Where the checksums of a successor wait, given the path of those in use.
pub(crate) fn waiting(checksums: &Path) -> PathBuf {
    checksums.with_added_extension("new")
}

/// Makes checksums of the file at `successor` as it is now, to take the place of those at `checksums`
/// when it is [opened](crate::open()) in the place of their file. Reads all of it.
///
/// # Errors
/// [`Error::Corrupted`] when it has no valid meta page or is too short; [`Error::Io`].
pub fn announce(disk: &dyn Disk, successor: &Path, checksums: &Path) -> Result<()> {
    let file = disk.open(successor, OpenMode::Read);
    let file = file.map_err(|source| Error::io(successor, "open", source))?;
    let found = Found::of(&*file, successor)?;
    let sums = Sums::new(found.meta.page_size as usize);
    found.read(0..found.meta.high_water, |first, bytes| sums.believe(first, bytes))?;
    sums.attach(disk, &waiting(checksums), &found)
}

/// Removes the checksums at a path for good, and those that wait there: the next who
/// [opens](crate::open()) their file takes its pages as they are.
///
/// # Errors
/// [`Error::Io`].
pub fn discard_checksums(disk: &dyn Disk, checksums: &Path) -> Result<()> {
    sums::remove(disk, &waiting(checksums))?;
    sums::remove(disk, checksums)
}

/// Lets the checksums that wait take the place of those in use. Their file's name must be durable.
pub(crate) fn promote(disk: &dyn Disk, checksums: &Path) -> Result<()> {
    let waiting = waiting(checksums);
    disk.rename(&waiting, checksums).map_err(|source| Error::io(&waiting, "rename", source))?;
    sums::sync_name(disk, checksums)
}

/// Where checksums wait, leaves only those of the file that is found at `path`.
pub(crate) fn settle(
    disk: &dyn Disk,
    path: &Path,
    checksums: &Path,
    found: &Found<'_>,
) -> Result<()> {
    let waiting = waiting(checksums);
    let Some((sums, bond)) = look_at(disk, &waiting, &found.meta)? else { return Ok(()) };
    let in_use = look_at(disk, checksums, &found.meta)?.map_or(Bond::Foreign, |(_, bond)| bond);
    let has_succeeded = match bond {
        Bond::Foreign => false,
        _ if in_use == Bond::Foreign => true,
        // Two files can have the same meta page, as after two defragmentations: the others tell. A
        // successor that is damaged is so by the checksums in use, too.
        Bond::Right { missing, .. } => missing.is_empty() && fits(&sums, found)?,
        Bond::Back(_) => false,
    };
    if !has_succeeded {
        return sums::remove(disk, &waiting);
    }
    // Who renamed it may not have lived to sync that.
    sums::sync_name(disk, path)?;
    promote(disk, checksums)
}

fn look_at(disk: &dyn Disk, path: &Path, meta: &Meta) -> Result<Option<(Sums, Bond)>> {
    let file = match disk.open(path, OpenMode::Write) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(|source| Error::io(path, "open", source))?,
    };
    Sums::read(&*file, path, meta).map(Some)
}

fn fits(sums: &Sums, found: &Found<'_>) -> Result<bool> {
    let mut fits = true;
    let pages = FIRST_PAGE..found.meta.high_water;
    found.read(pages, |first, bytes| fits &= sums.mismatch(first, bytes).is_none())?;
    Ok(fits)
}
