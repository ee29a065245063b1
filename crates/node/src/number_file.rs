//! Side files of a few decimal numbers, one on each line.
//!
//! The lines have a fixed width and fit in one sector, so they are overwritten in place. That is
//! atomic, and needs no free space.

use std::io;
use std::path::Path;

use env::{Disk, OpenMode};

const SECTOR_BYTES: usize = 512;

/// The first `N` numbers. Those that are missing or malformed are 0.
pub(crate) fn read<const N: usize>(disk: &dyn Disk, path: &Path) -> io::Result<[u64; N]> {
    let mut bytes = [0; SECTOR_BYTES];
    let len = match disk.exists(path)? {
        true => disk.open(path, OpenMode::Read)?.read_at(&mut bytes, 0)?,
        false => 0,
    };
    let mut lines = str::from_utf8(&bytes[..len]).unwrap_or_default().lines();
    Ok(std::array::from_fn(|_| lines.next().and_then(|line| line.parse().ok()).unwrap_or(0)))
}

/// Creates or overwrites the file durably.
pub(crate) fn write(disk: &dyn Disk, path: &Path, numbers: &[u64]) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Create)?;
    let lines: Vec<String> = numbers.iter().map(|number| format!("{number:020}\n")).collect();
    if !lines.is_empty() {
        file.write_at(lines.concat().as_bytes(), 0)?;
    }
    file.sync_all()?;
    sync_parent(disk, path)
}

/// Removes the file durably, if it exists.
pub(crate) fn remove(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    if !disk.exists(path)? {
        return Ok(());
    }
    disk.remove_file(path)?;
    sync_parent(disk, path)
}

fn sync_parent(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
}
