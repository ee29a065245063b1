//! Starts a sole voter on a directory that was copied file by file while the member ran.
//!
//! The side files of such a copy can be newer than its WAL and database, which looks like lost
//! writes. They are removed, and the start's other checks decide whether the WAL and the database
//! fit each other. A member with other voters keeps them, and so repairs itself.

use std::path::PathBuf;

use data_dir::Paths;
use env::Disk;
use member_base::{Error, Options};
use types::Index;

use crate::bootstrap::files::stored_members::is_sole_voter_in_database;

/// A file that is written only when the stored format changes.
fn reference(paths: &Paths) -> PathBuf {
    paths.format_file()
}

/// Marks the directory of a member that has started as the original.
pub fn stamp(disk: &dyn Disk, paths: &Paths) {
    if let Err(error) = wal::copies::stamp(disk, &paths.wal, &reference(paths)) {
        tracing::warn!(%error, "failed to stamp the WAL directory; the next start tries again");
    }
}

/// Whether the directory is a copy that no peer can repair. The database must be closed.
pub(crate) fn is_sole_voters_copy(disk: &dyn Disk, options: &Options) -> bool {
    let paths = &options.paths;
    wal::copies::is_copy(disk, &paths.wal, &reference(paths))
        && is_sole_voter_in_database(disk, options) == Some(true)
}

/// Removes the newer side files of a sole voter's copy. Returns whether there were any.
pub(crate) fn discard_newer_files(disk: &dyn Disk, paths: &Paths) -> Result<bool, Error> {
    let newer = newer_files(disk, paths);
    for path in &newer {
        tracing::info!(path = %path.display(), "removing a side file that is newer than the copied data");
        let removed = disk.remove_file(path);
        let synced = removed.and_then(|()| disk.sync_dir(path.parent().unwrap_or(path)));
        synced.map_err(|source| Error::io("remove", path, source))?;
    }
    Ok(!newer.is_empty())
}

pub(crate) fn warn_of_missing_writes(last: Index) {
    tracing::warn!(
        "last-index" = last.get(),
        "the data directory was copied while the member ran; any writes that it acknowledged after \
         this index are missing"
    );
}

/// The side files that describe writes which the database or the WAL lacks. The one with the stamp
/// is last. A file that cannot be read is left out, because the start reports it later.
pub(crate) fn newer_files(disk: &dyn Disk, paths: &Paths) -> Vec<PathBuf> {
    let mut newer = Vec::new();
    if backend::checksums_are_newer(disk, &paths.database(), &paths.checksums()).unwrap_or(false) {
        newer.push(paths.checksums());
    }
    if wal::copies::offsets_are_newer(disk, &paths.wal).unwrap_or(false) {
        newer.push(paths.wal.join(wal::DURABLE_OFFSETS_FILE));
    }
    newer
}
