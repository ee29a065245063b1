//! The data directory: its layout, its detection and its creation.
//!
//! `paths` names everything in it, [`state_file`] reads and writes the small files in `member`, and
//! [`stored_format`] guards the format number. The crates `wal`, `snap` and `backend` own the
//! contents of the large files, and number their own segments, snapshots and temporary files.
//!
//! Invariant: no other product crate spells out the layout.

mod paths;
pub mod state_file;
pub mod stored_format;

pub use paths::{
    DATABASE_FILE, MemberDir, Paths, RESTORING_EXTENSION, auto_tls_dir, proxy_cluster_file,
    proxy_dir, swapped_wal_dirs,
};

use std::io;
use std::path::{Path, PathBuf};

use env::{Disk, OpenMode};

use crate::paths::{FIXTURES, MEMBER, PROXY, RESTORING};

/// What a data directory holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Nothing yet.
    Empty,
    /// A member's data.
    Member,
    /// A v2 proxy's data.
    Proxy,
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file system operation failed.
    #[error("{action} {}: {source}", path.display())]
    Io {
        /// The operation.
        action: &'static str,
        /// The path it was applied to.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The directory has both a member's and a proxy's data.
    #[error("invalid datadir; both member and proxy directories exist")]
    Both,
    /// The directory has only an unfinished restore, so a start would bootstrap an empty cluster.
    #[error(
        "{} is an unfinished restore, and there is no member data; wait for etcdutl if it is still \
         running, or else remove that directory and restore again",
        .0.display()
    )]
    Restoring(PathBuf),
    /// The stored format is newer than this release's, or cannot be read.
    #[error(transparent)]
    Format(#[from] stored_format::Error),
}

/// Detects what a data directory holds, like Go's `identifyDataDirOrDie`. A missing directory
/// counts as empty.
///
/// # Errors
/// If it cannot be listed, holds both kinds of data, a newer format or only an unfinished restore.
pub fn identify(disk: &dyn Disk, data: &Path) -> Result<Kind, Error> {
    stored_format::check(disk, &data.join(MEMBER))?;
    let entries = match disk.list(data) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Kind::Empty),
        Err(source) => {
            return Err(Error::Io { action: "list", path: data.to_path_buf(), source });
        }
    };

    for entry in &entries {
        if ![MEMBER, PROXY, FIXTURES].contains(&&*entry.name) {
            tracing::warn!(filename = %entry.name, "data-dir" = %data.display(),
                "found invalid file under data directory");
        }
    }

    let has = |name| entries.iter().any(|entry| entry.is_dir && entry.name == name);
    match (has(MEMBER), has(PROXY)) {
        (true, true) => Err(Error::Both),
        (true, false) => Ok(Kind::Member),
        (false, true) => Ok(Kind::Proxy),
        (false, false) if has(RESTORING) => Err(Error::Restoring(data.join(RESTORING))),
        (false, false) => Ok(Kind::Empty),
    }
}

/// Creates the WAL's parent directory and syncs the directory entries of all of a first start's
/// directories, before anything stored in them is acknowledged. Existing directories are synced
/// too, since an earlier start may have crashed before syncing them.
///
/// # Errors
/// [`Error::Io`].
pub fn sync_names(disk: &dyn Disk, paths: &Paths) -> Result<(), Error> {
    let folders = [Some(paths.snap.as_path()), paths.wal.parent()];
    if let Some(parent) = paths.wal.parent() {
        let failed = |source| Error::Io { action: "create", path: parent.to_path_buf(), source };
        disk.create_dir_all(parent).map_err(failed)?;
    }

    let mut names: Vec<&Path> = folders.into_iter().flatten().flat_map(Path::ancestors).collect();
    // Outermost first.
    names.sort_by_key(|path| (path.components().count(), *path));
    names.dedup();

    for name in names {
        let Some(parent) = name.parent() else { continue };
        // A directory above the member's own belongs to the operator, and may not be readable.
        let is_own = parent == paths.data || parent == paths.member();
        let synced =
            if is_own { disk.sync_dir(parent) } else { disk.sync_dir_if_permitted(parent) };
        synced.map_err(|source| Error::Io {
            action: "sync",
            path: parent.to_path_buf(),
            source,
        })?;
    }
    Ok(())
}

/// Stores the directory's format number. A failure is only logged, since a member must also start
/// on a full disk.
pub fn record_format(disk: &dyn Disk, paths: &Paths) {
    if let Err(error) = stored_format::record(disk, paths.member()) {
        tracing::warn!(%error, "failed to store the format number; the next start tries again");
    }
}

/// Creates missing directories, private to the owner, and checks that each is writable. Like Go
/// etcd, warns about a directory that other users can access.
///
/// # Errors
/// [`Error::Io`].
pub fn create(disk: &dyn Disk, paths: &Paths) -> Result<(), Error> {
    let member = paths.member().to_path_buf();
    let folders = [
        (&paths.data, "cannot access data directory: open"),
        (&paths.snap, "cannot write to snapshot directory: open"),
        (&member, "cannot write to member directory: open"),
    ];

    for (path, refusal) in folders {
        let context = |action| {
            let path = path.clone();
            move |source| Error::Io { action, path, source }
        };
        disk.create_dir_all(path).map_err(context("create"))?;
        touch(disk, path, refusal)?;

        let mode = disk.metadata(path).map_err(context("look at"))?.mode;
        if mode & 0o077 != 0 {
            tracing::warn!(dir = %path.display(), mode = %format!("{mode:o}"),
                "directory exists without the recommended permission 700");
        }
    }
    Ok(())
}

/// Creates only the data directory itself, which leaves its kind open, and checks that it is
/// writable.
///
/// # Errors
/// [`Error::Io`].
pub fn create_root(disk: &dyn Disk, data: &Path) -> Result<(), Error> {
    let failed = |source| Error::Io { action: "create", path: data.to_path_buf(), source };
    disk.create_dir_all(data).map_err(failed)?;
    touch(disk, data, "cannot access data directory: open")
}

/// Checks that an existing WAL directory is writable. Otherwise the member would only fail when it
/// cuts the next segment.
///
/// # Errors
/// [`Error::Io`].
pub fn check_log(disk: &dyn Disk, paths: &Paths) -> Result<(), Error> {
    touch(disk, &paths.wal, "cannot write to WAL directory: open")
}

/// Checks that a directory is writable as etcd does, by creating and removing `.touch`.
fn touch(disk: &dyn Disk, directory: &Path, action: &'static str) -> Result<(), Error> {
    let file = directory.join(".touch");
    let made = disk.open(&file, OpenMode::Truncate).and_then(|_| disk.remove_file(&file));
    made.map_err(|source| Error::Io { action, path: file, source })
}

#[cfg(test)]
mod tests {
    use simenv::{Fault, Operation, SimDisk};

    use super::*;

    #[test]
    fn unwritable_directories_are_reported_at_start() {
        let disk = SimDisk::new();
        let paths = Paths::new(Path::new("/data"), None);
        create(&disk, &paths).expect("create");
        disk.create_dir_all(&paths.wal).expect("create");
        check_log(&disk, &paths).expect("all can be written");
        for (folder, words) in [
            ("/data", "cannot access data directory: open /data/.touch"),
            ("/data/member", "cannot write to member directory: open /data/member/.touch"),
            ("/data/member/wal", "cannot write to WAL directory: open /data/member/wal/.touch"),
        ] {
            disk.set_fault(move |operation, path| {
                let fails =
                    operation == Operation::Create && path.parent() == Some(Path::new(folder));
                fails.then_some(Fault::Error(io::ErrorKind::PermissionDenied))
            });
            let checked = create(&disk, &paths).and_then(|()| check_log(&disk, &paths));
            let words_here = checked.expect_err("it cannot be written").to_string();
            assert!(words_here.starts_with(words), "{words_here}");
        }
    }

    #[test]
    fn first_start_directories_survive_power_loss() {
        for data in ["/data", "/var/lib/etcd"] {
            let disk = SimDisk::new();
            let wal = Path::new("/log/of/wal");
            let paths = Paths::new(Path::new(data), Some(wal));
            create(&disk, &paths).expect("create");
            let before = disk.crash(disk.operations()).nothing();
            assert!(!before.exists(&paths.data).expect("look"));
            sync_names(&disk, &paths).expect("sync");
            let after = disk.crash(disk.operations()).nothing();
            for path in [&paths.data, &paths.snap, Path::new("/log/of")] {
                assert!(after.exists(path).expect("look"), "{}", path.display());
            }
        }
    }
}
