//! The data directory: its layout, its detection and its creation.

pub mod state_file;
pub mod stored_format;

use std::io;
use std::path::{Path, PathBuf};

use env::{Disk, OpenMode};
use types::Index;

use crate::state_file::StateFiles;

/// The subdirectory of a member.
const MEMBER: &str = "member";
/// The subdirectory of a v2 proxy.
const PROXY: &str = "proxy";
/// The subdirectory in which `etcdutl` builds a member.
const RESTORING: &str = "member.restoring";

/// The locations of a member's files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Paths {
    /// `--data-dir`.
    pub data: PathBuf,
    /// The WAL: `--wal-dir`, or else `member/wal`.
    pub wal: PathBuf,
    /// Snapshots and the database: `member/snap`.
    pub snap: PathBuf,
}

impl Paths {
    /// The layout under a data directory, with an optional separate WAL directory.
    #[must_use]
    pub fn new(data: &Path, wal: Option<&Path>) -> Self {
        let member = data.join(MEMBER);
        Self {
            data: data.to_path_buf(),
            wal: wal.map_or_else(|| member.join("wal"), Path::to_path_buf),
            snap: member.join("snap"),
        }
    }

    /// The small files in `member`.
    #[must_use]
    pub fn state_files<'a>(&'a self, disk: &'a dyn Disk) -> StateFiles<'a> {
        StateFiles::new(disk, self.member())
    }

    pub fn member(&self) -> &Path {
        self.snap.parent().unwrap_or(&self.data)
    }

    /// Where the database is kept that the one at `successor` replaces.
    pub fn kept_database(&self, successor: Index) -> PathBuf {
        self.snap.with_file_name(format!("db.replaced-{successor}"))
    }

    /// The file with the database's page checksums.
    #[must_use]
    pub fn checksums(&self) -> PathBuf {
        self.snap.with_file_name("db.sums")
    }

    /// The file from which a start loads the key index, the lease attachments and the free pages.
    #[must_use]
    pub fn index(&self) -> PathBuf {
        self.snap.with_file_name("db.index")
    }

    /// The database file.
    #[must_use]
    pub fn database(&self) -> PathBuf {
        self.snap.join("db")
    }
}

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

/// Detects what a data directory holds. A missing directory counts as empty.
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
    let has = |name| entries.iter().any(|entry| entry.is_dir && entry.name == name);
    for entry in &entries {
        // Auto-TLS keeps its certificates in `fixtures`.
        if ![MEMBER, PROXY, "fixtures"].contains(&&*entry.name) {
            tracing::warn!(filename = %entry.name, "data-dir" = %data.display(),
                "found invalid file under data directory");
        }
    }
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
        let is_own = parent == paths.data || Some(parent) == paths.snap.parent();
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

/// Stores the directory's format number. A failure is only logged, since a member must also start on
/// a full disk.
pub fn record_format(disk: &dyn Disk, paths: &Paths) {
    if let Err(error) = stored_format::record(disk, &paths.data.join(MEMBER)) {
        tracing::warn!(%error, "failed to store the format number; the next start tries again");
    }
}

/// Whether the member has no WAL yet, and will query its peers before it starts.
#[must_use]
pub fn is_first_start(disk: &dyn Disk, paths: &Paths) -> bool {
    matches!(wal::exists(disk, &paths.wal), Ok(false))
}

/// Creates missing directories, private to the owner, and checks that each is writable. Like Go
/// etcd, warns about a directory that other users can access.
///
/// # Errors
/// [`Error::Io`].
pub fn create(disk: &dyn Disk, paths: &Paths) -> Result<(), Error> {
    let member = paths.data.join(MEMBER);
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
