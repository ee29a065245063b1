//! A resync from a peer of another history, in which the member's own WAL means nothing.
//!
//! Invariants: every attempt moves the files to a new directory, so none is overwritten; the old
//! database leaves first and the new one arrives last, so neither meets the other history's WAL.

use std::io;
use std::path::{Path, PathBuf};

use data_dir::Paths;
use data_dir::state_file::StateFile;
use env::Disk;
use member_base::Error;
use types::{ClusterId, MemberId};

use super::{LocalCopy, RepairClient};

/// What `wal::replace` appends to the names of the old segments.
const REPLACED: &str = ".damaged";

impl RepairClient<'_> {
    /// Installs the copy with a new WAL and the source's `record`. Returns the former database.
    pub(super) fn change_history(
        &self,
        me: (ClusterId, MemberId),
        copy: LocalCopy,
        record: &str,
    ) -> Result<PathBuf, Error> {
        let disk = &*self.boot.env.disk;
        let paths = &self.boot.options.paths;
        let failed = |source| Error::io("set aside the files of", &paths.data, source);

        let kept = unused_paths(disk, paths).map_err(failed)?;
        disk.create_dir_all(&kept.snap)
            .and_then(|()| disk.create_dir_all(&kept.wal))
            .map_err(failed)?;
        data_dir::sync_names(disk, &kept)?;
        disk.sync_dir(kept.wal.parent().unwrap_or(&kept.wal)).map_err(failed)?;

        let is_replaced = |name: &str| name.ends_with(REPLACED);
        let is_database = |name: &str| name == data_dir::DATABASE_FILE;
        let is_snapshot = |name: &str| name.ends_with(".snap");
        // `install` would remove the segments that an interrupted attempt has replaced.
        move_files(disk, &paths.wal, &kept.wal, is_replaced, "").map_err(failed)?;
        move_files(disk, &paths.snap, &kept.snap, is_database, "").map_err(failed)?;
        move_files(disk, &paths.snap, &kept.snap, is_snapshot, "").map_err(failed)?;

        // The state files describe the new history before its data arrives.
        let files = paths.state_files(disk);
        files.write(StateFile::Unconfirmed, "")?;
        files.write(StateFile::History, record)?;
        for outdated in [
            StateFile::Resynced,
            StateFile::DiskAlarm,
            StateFile::RestoredAlarms,
            StateFile::RestoredFrom,
            StateFile::Origin,
        ] {
            files.remove(outdated)?;
        }

        self.install(None, me, copy)?;
        move_files(disk, &paths.wal, &kept.wal, is_replaced, REPLACED).map_err(failed)?;
        Ok(kept.database())
    }
}

/// The layout of the next `member/replaced-N`. A separate WAL stays on its own file system.
fn unused_paths(disk: &dyn Disk, paths: &Paths) -> io::Result<Paths> {
    let mut number = 0;
    loop {
        number += 1;
        let [data, wal] = paths.replaced_dirs(number);
        if !disk.exists(&data)? && !disk.exists(&wal)? {
            return Ok(Paths::new(&data, paths.has_separate_wal().then_some(&*wal)));
        }
    }
}

/// Durably moves the files that `is_moved` selects, and removes `suffix` from their names.
fn move_files(
    disk: &dyn Disk,
    from: &Path,
    to: &Path,
    is_moved: fn(&str) -> bool,
    suffix: &str,
) -> io::Result<()> {
    for entry in disk.list(from)? {
        if is_moved(&entry.name) {
            let name = entry.name.strip_suffix(suffix).unwrap_or(&entry.name);
            disk.rename(&from.join(&entry.name), &to.join(name))?;
        }
    }
    disk.sync_dir(to)?;
    disk.sync_dir(from)
}
