//! Delays the exit of a member whose directory was replaced or removed. A service manager restarts
//! the member at once, and inside an unfinished copy it would bootstrap an empty store.
//!
//! Invariant: no file is changed or locked.

use std::path::{Path, PathBuf};
use std::time::Duration;

use data_dir::Paths;
use env::{Disk, Inode, Metadata};
use tokio::task::block_in_place;

use crate::go_error_text;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of consecutive checks without a change after which a copy counts as finished.
const UNCHANGED_CHECKS_MIN: u32 = 10;

/// Waits until the directories have a database and a WAL, and have stopped changing.
pub async fn wait_until_complete(disk: &dyn Disk, paths: &Paths) {
    let mut progress = CopyProgress::default();
    let mut logged = String::new();
    while let Err(reason) = block_in_place(|| progress.check(disk, paths)) {
        if reason != logged {
            tracing::warn!(reason, "waiting for the new data directory");
            logged = reason;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// What the previous checks have found.
#[derive(Default)]
struct CopyProgress {
    files: Vec<FileState>,
    unchanged_checks: u32,
}

/// The attributes that change while a file is copied.
#[derive(PartialEq, Eq)]
struct FileState {
    path: PathBuf,
    metadata: Metadata,
    inode: Option<Inode>,
}

impl CopyProgress {
    /// Fails with the reason to wait.
    fn check(&mut self, disk: &dyn Disk, paths: &Paths) -> Result<(), String> {
        let previous = std::mem::take(self);
        let mut files = Vec::new();
        for dir in [paths.member(), &paths.snap, &paths.wal] {
            files.extend(file_states(disk, dir)?);
        }

        let database = paths.database();
        let mut missing = Vec::new();
        if !files.iter().any(|file| file.path == database && file.metadata.len > 0) {
            missing.push(format!("there is no database at {}", database.display()));
        }
        if node::is_first_start(disk, paths) {
            missing.push(format!("there is no WAL in {}", paths.wal.display()));
        }
        if !missing.is_empty() {
            return Err(missing.join(", and "));
        }

        if files == previous.files {
            self.unchanged_checks = previous.unchanged_checks + 1;
        }
        self.files = files;
        if self.unchanged_checks < UNCHANGED_CHECKS_MIN {
            return Err("its files may still be changing".to_owned());
        }
        Ok(())
    }
}

fn file_states(disk: &dyn Disk, dir: &Path) -> Result<Vec<FileState>, String> {
    let unreadable = |error| format!("cannot list {}: {}", dir.display(), go_error_text(&error));
    let mut states = Vec::new();
    for entry in disk.list(dir).map_err(unreadable)? {
        let path = dir.join(entry.name);
        // The copy may have renamed the file meanwhile.
        if let Ok(metadata) = disk.metadata(&path) {
            states.push(FileState { metadata, inode: disk.inode(&path).ok(), path });
        }
    }
    Ok(states)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use env::RealDisk;

    use super::*;

    #[test]
    fn copy_is_complete_only_with_a_database_a_wal_and_no_recent_change() {
        let folder = harness::Folder::new("slow-copy").unwrap();
        let paths = Paths::new(folder.path(), None);
        let mut progress = CopyProgress::default();
        let mut assert_waits = |expected: &str| {
            for _ in 0..UNCHANGED_CHECKS_MIN {
                let reason = progress.check(&RealDisk, &paths).unwrap_err();
                assert!(reason.contains(expected), "{reason}");
            }
        };
        assert_waits("cannot list");

        fs::create_dir_all(&paths.snap).unwrap();
        fs::create_dir_all(&paths.wal).unwrap();
        fs::write(paths.database(), "").unwrap();
        assert_waits("no database");

        fs::write(paths.database(), "pages").unwrap();
        assert_waits("no WAL");

        fs::write(paths.wal.join("0000000000000000-0000000000000000.wal"), "records").unwrap();
        assert_waits("changing");
        for content in ["records", "more records"] {
            fs::write(paths.wal.join(".partial"), content).unwrap();
            assert_waits("changing");
        }
        assert_eq!(progress.check(&RealDisk, &paths), Ok(()));
    }
}
