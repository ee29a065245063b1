//! Stops a member whose directories are replaced while it runs, as by a restore.
//!
//! Its open files would go on accepting writes that the next start does not find. Only another
//! directory at the same path counts. A missing path or a failed lookup does not, so that a
//! snapshot of such a member can still be saved until the next purge fails it.
//!
//! Invariant: the check precedes every change by path, so the new directory stays as it is.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use data_dir::Paths;
use env::{DirEntry, Disk, File, Inode, Metadata, OpenMode, Volume};
use jobs::{Job, JobSpec};

use crate::handle::{Node, OnPanic};
use crate::state::Context;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A disk that refuses all changes by path once a pinned directory has been replaced.
pub(super) struct PinnedDisk {
    disk: Arc<dyn Disk>,
    dirs: OnceLock<Vec<PinnedDir>>,
}

struct PinnedDir {
    path: PathBuf,
    id: DirId,
    /// Keeps the file system from giving the inode number to a new directory.
    _handle: Arc<dyn File>,
}

#[derive(PartialEq, Eq)]
struct DirId {
    inode: u64,
    volume: u64,
}

impl PinnedDisk {
    pub(super) fn new(disk: Arc<dyn Disk>) -> Arc<Self> {
        Arc::new(Self { disk, dirs: OnceLock::new() })
    }

    /// Pins the directories of a member that has opened its files. Does nothing on a disk without
    /// inodes.
    pub(super) fn pin(&self, paths: &Paths) {
        let pin = |path: &Path| {
            // Some file systems keep an inode number only while the directory is open.
            let handle = self.disk.open(path, OpenMode::Read).ok()?;
            Some(PinnedDir { path: path.to_owned(), id: self.id(path)?, _handle: handle })
        };
        let dirs = [paths.member(), &paths.snap, &paths.wal];
        self.dirs.get_or_init(|| dirs.into_iter().filter_map(pin).collect());
    }

    /// Spawns the periodic check. Writes to open files involve no path, so they need it.
    pub(super) fn start_checks(self: Arc<Self>, node: &Node, context: Arc<Context>) {
        node.spawn_job(
            JobSpec::periodic("directory-check"),
            OnPanic::StopMember,
            move |node, job| {
                Arc::clone(&self).check_periodically(node.clone(), Arc::clone(&context), job)
            },
        );
    }

    async fn check_periodically(self: Arc<Self>, node: Node, context: Arc<Context>, job: Job) {
        loop {
            let disk = Arc::clone(&self);
            if let Some(Err(error)) = context.blocking(move || disk.check()).await {
                return node.fail(error.to_string());
            }
            job.succeeded();
            context.tick(CHECK_INTERVAL).await;
        }
    }

    fn check(&self) -> io::Result<()> {
        for dir in self.dirs.get().into_iter().flatten() {
            if self.id(&dir.path).is_some_and(|id| id != dir.id) {
                return Err(io::Error::other(format!(
                    "{} was replaced while the member ran, so further writes would be lost; start \
                     the member again to serve the new directory",
                    dir.path.display()
                )));
            }
        }
        Ok(())
    }

    /// Whether a pinned directory has been replaced or removed.
    pub(super) fn has_lost_directory(&self) -> bool {
        let is_lost = |dir: &PinnedDir| match self.id(&dir.path) {
            Some(id) => id != dir.id,
            // A copy by another user may be inaccessible until it is finished.
            None => self.disk.inode(&dir.path).is_err_and(|error| {
                matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied)
            }),
        };
        self.dirs.get().into_iter().flatten().any(is_lost)
    }

    fn id(&self, path: &Path) -> Option<DirId> {
        let inode = self.disk.inode(path).ok()?.number;
        Some(DirId { inode, volume: self.disk.volume(path).ok()?.id })
    }
}

// A default method would hide the wrapped disk's.
#[warn(clippy::missing_trait_methods)]
impl Disk for PinnedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if mode != OpenMode::Read {
            self.check()?;
        }
        self.disk.open(path, mode)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.check()?;
        self.disk.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.check()?;
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.check()?;
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.check()?;
        self.disk.remove_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.disk.metadata(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn sync_dir_if_permitted(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir_if_permitted(path)
    }

    fn available(&self, path: &Path) -> io::Result<u64> {
        self.disk.available(path)
    }

    fn available_inodes(&self, path: &Path) -> io::Result<u64> {
        self.disk.available_inodes(path)
    }

    fn volume(&self, path: &Path) -> io::Result<Volume> {
        self.disk.volume(path)
    }

    fn has_cheap_overwrites(&self, path: &Path) -> bool {
        self.disk.has_cheap_overwrites(path)
    }

    fn read_link(&self, path: &Path) -> io::Result<PathBuf> {
        self.disk.read_link(path)
    }

    fn inode(&self, path: &Path) -> io::Result<Inode> {
        self.disk.inode(path)
    }

    fn read_pipe(&self, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        self.disk.read_pipe(path, bytes_max)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }
}
