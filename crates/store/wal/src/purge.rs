//! Removes segments that are no longer locked.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Disk, File, Lock, OpenMode, PathContext as _};
use types::Index;

use crate::error::Result;
use crate::name::{self, SegmentName};

/// Like [`purge`], but keeps the segments that are needed to read from `index` on.
///
/// # Errors
/// [`Error::Io`](crate::Error::Io).
pub fn purge_before(disk: &dyn Disk, dir: &Path, index: Index) -> Result<Vec<PathBuf>> {
    purge(disk, dir, segments_from(disk, dir, index)?.len(), drop)
}

/// The segments that are needed to read from `index` on, in order. All, if that entry is purged.
///
/// # Errors
/// [`Error::Io`](crate::Error::Io).
pub fn segments_from(disk: &dyn Disk, dir: &Path, index: Index) -> Result<Vec<SegmentName>> {
    let mut names = name::list(disk, dir)?;
    let start = names.iter().rposition(|name| name.first <= index).unwrap_or(0);
    Ok(names.split_off(start))
}

/// Removes the oldest segments until `keep_max` remain, stopping at the first locked one: an open
/// WAL locks the segments that it may still need. Returns the removed paths.
///
/// `close` gets each removed segment while it is still open. The file system frees a segment when
/// it is closed, which takes as long as many syncs. The WAL watches its finished segments for
/// readers, so `close` can check [`File::is_unreachable`].
///
/// # Errors
/// [`Error::Io`](crate::Error::Io).
pub fn purge(
    disk: &dyn Disk,
    dir: &Path,
    keep_max: usize,
    mut close: impl FnMut(Arc<dyn File>),
) -> Result<Vec<PathBuf>> {
    let names = name::list(disk, dir)?;
    let mut removed = Vec::new();
    for name in &names[..names.len().saturating_sub(keep_max)] {
        let path = dir.join(name.to_string());
        let file = disk.open(&path, OpenMode::Write).context("open", &path)?;
        // Skipping a locked segment would leave a gap in the WAL.
        if !file.try_lock(Lock::OfdExclusive).context("lock", &path)? {
            break;
        }

        disk.remove_file(&path).context("remove", &path)?;
        close(file);
        removed.push(path);
    }
    Ok(removed)
}
