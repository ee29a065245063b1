//! Moves a removed member's files aside, and a restored member's files into place.
//!
//! Any directory may be a mount point, so only files are renamed. The record says that a move is
//! due, and a start after a crash repeats it.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use data_dir::Paths;
use data_dir::state_file::StateFile;
use env::Disk;
use types::MemberId;

/// Removes a restore that was not installed, or what its installation left.
pub fn discard_staged(disk: &dyn Disk, paths: &Paths) -> io::Result<()> {
    for dir in paths.staged_dirs() {
        if disk.exists(&dir)? {
            disk.remove_dir_all(&dir)?;
        }
    }
    Ok(())
}

/// Moves the staged restore into place, its WAL last.
pub fn install_staged(disk: &dyn Disk, paths: &Paths) -> io::Result<()> {
    for (from, to) in directories(&paths.staged()).into_iter().zip(directories(paths)) {
        move_files(disk, from, to)?;
    }
    discard_staged(disk, paths)
}

/// Moves the files of `member` to a data directory of their own, and returns it. Files on another
/// file system go to a subdirectory of the same name there.
pub fn set_aside(disk: &dyn Disk, paths: &Paths, member: MemberId) -> io::Result<PathBuf> {
    let name = Paths::removed_name(member);
    let aside = paths.removed(member);
    for (from, to) in directories(paths).into_iter().zip(directories(&aside)) {
        match move_files(disk, from, to) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {
                move_files(disk, from, &from.join(&name))?;
            }
            moved => moved?,
        }
    }
    Ok(aside.data)
}

fn directories(paths: &Paths) -> [&Path; 3] {
    [paths.member(), &paths.snap, &paths.wal]
}

/// Durably moves all files but the record.
fn move_files(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    if !disk.exists(from)? {
        return Ok(());
    }

    disk.create_dir_all(to)?;
    // The new directories' names must be durable before files move in. At most two are new.
    for parent in to.ancestors().skip(1).take(2).filter(|it| !it.as_os_str().is_empty()) {
        disk.sync_dir_if_permitted(parent)?;
    }

    for entry in disk.list(from)? {
        let path = from.join(&entry.name);
        // A link to a directory stays too. The listing shows it as a file, but it can be listed.
        if !entry.is_dir && entry.name != StateFile::Join.name() && disk.list(&path).is_err() {
            disk.rename(&path, &to.join(&entry.name))?;
        }
    }

    disk.sync_dir(to)?;
    disk.sync_dir(from)
}

#[cfg(test)]
mod tests {
    use data_dir::sync_names;
    use env::OpenMode;
    use simenv::{Fault, Operation, SimDisk};

    use super::*;

    fn files(paths: &Paths) -> [PathBuf; 3] {
        [paths.checksums(), paths.database(), paths.wal.join("0.wal")]
    }

    fn assert_moves(from: &Paths, to: &Paths, run: impl Fn(&SimDisk)) {
        let disk = SimDisk::new();
        for (file, dir) in files(from).iter().zip(directories(from)) {
            disk.create_dir_all(dir).unwrap();
            disk.open(file, OpenMode::Truncate).unwrap().sync_all().unwrap();
            dir.ancestors().take(2).for_each(|dir| disk.sync_dir(dir).unwrap());
        }
        sync_names(&disk, from).unwrap();
        let start = disk.operations();
        run(&disk);
        for operation in start..=disk.operations() {
            let restarted = disk.crash(operation).nothing();
            run(&restarted);
            let exist = |paths| files(paths).map(|file| restarted.exists(&file).unwrap());
            assert_eq!((exist(from), exist(to)), ([false; 3], [true; 3]), "{operation}");
        }
    }

    #[test]
    fn a_wal_on_another_file_system_is_set_aside_there() {
        let paths = Paths::new(Path::new("/data"), Some(Path::new("/wal")));
        let aside = Paths::new(Path::new("/data/removed-a"), Some(Path::new("/wal/removed-a")));
        assert_moves(&paths, &aside, |disk| {
            disk.set_fault(|operation, target| match operation {
                Operation::Rename if target.starts_with("/data/removed-a/member/wal") => {
                    Some(Fault::Error(ErrorKind::CrossesDevices))
                }
                _ => None,
            });
            set_aside(disk, &paths, MemberId(10)).unwrap();
        });
    }

    #[test]
    fn a_move_is_finished_after_a_power_loss_at_any_point() {
        for wal in [None, Some(Path::new("/wal"))] {
            let paths = Paths::new(Path::new("/data"), wal);
            let aside = Paths::new(Path::new("/data/removed-a"), None);
            assert_moves(&paths, &aside, |it| drop(set_aside(it, &paths, MemberId(10)).unwrap()));
            assert_moves(&paths.staged(), &paths, |it| install_staged(it, &paths).unwrap());
        }
    }
}
