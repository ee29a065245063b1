//! Finds out whether a removed file may still have a reader, such as an operator's `cp`.
//!
//! An inotify watch notices any process that opens the file, also in another container. `/proc`
//! shows those that opened it earlier, and this process's own descriptors.
//!
//! Invariant: in any doubt, the file counts as having a reader.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex};
use std::time::SystemTime;

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use types::locked;

/// The most files in [`WATCHED`]. Beyond that, the oldest is forgotten.
const WATCHED_MAX: usize = 512;

/// Shared, because a user may have only few. Its bounded queue of events is never read.
static INOTIFY: LazyLock<Option<OwnedFd>> =
    LazyLock::new(|| inotify::init(CreateFlags::CLOEXEC).ok());

/// The files whose watch outlasts their descriptors; `None` once another process has opened one.
static WATCHED: Mutex<BTreeMap<FileId, Option<Watch>>> = Mutex::new(BTreeMap::new());

/// A file's time of creation, device and inode number. The number alone is soon reused.
type FileId = (Option<SystemTime>, u64, u64);

fn id_of(stat: fs::Metadata) -> FileId {
    (stat.created().ok(), stat.dev(), stat.ino())
}

/// A watch that the kernel removes when the file is opened.
pub(super) struct Watch(i32);

impl Watch {
    pub(super) fn start(file: &File) -> Option<Self> {
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        let flags = WatchFlags::OPEN | WatchFlags::ONESHOT;
        inotify::add_watch(INOTIFY.as_ref()?, path, flags).ok().map(Self)
    }

    /// Returns whether it is certain that the file was not opened since the start.
    pub(super) fn finish(self) -> bool {
        INOTIFY.as_ref().is_some_and(|inotify| inotify::remove_watch(inotify, self.0).is_ok())
    }
}

pub(crate) fn watch_readers(file: &File) {
    let Ok(id) = file.metadata().map(id_of) else { return };
    let mut watched = locked(&WATCHED);
    watched.entry(id).or_insert_with(|| Watch::start(file));

    if watched.len() <= WATCHED_MAX {
        return;
    }
    if let Some((_, Some(oldest))) = watched.pop_first() {
        oldest.finish();
    }
}

/// Opens a file. Its watch pauses meanwhile, because an inotify event does not name the process.
pub(crate) fn open_unnoticed(path: &Path, options: &OpenOptions) -> io::Result<File> {
    if locked(&WATCHED).is_empty() {
        return options.open(path);
    }
    let id = fs::metadata(path).map(id_of).ok();
    let mut watched = locked(&WATCHED);
    let Some(watch) = id.and_then(|id| watched.get_mut(&id)) else {
        // An open can block, and this file has no watch to protect.
        drop(watched);
        return options.open(path);
    };

    // The lock stays held, so that `is_unreachable` finds the new descriptor.
    let was_unopened = watch.take().is_some_and(Watch::finish);
    let file = options.open(path)?;
    if was_unopened {
        *watch = Watch::start(&file);
    }
    Ok(file)
}

/// Ends the file's watch. Returns whether no other process has opened the file meanwhile, and this
/// is its last descriptor.
pub(crate) fn is_unreachable(file: &File) -> bool {
    let Ok(id) = file.metadata().map(id_of) else { return false };
    let watch = locked(&WATCHED).remove(&id).flatten();
    let was_unopened = watch.is_some_and(Watch::finish);
    was_unopened && is_last_descriptor(file)
}

/// Whether the file has no name, and `/proc` shows no other descriptor of it.
pub(super) fn is_last_descriptor(file: &File) -> bool {
    // A hard link, such as an operator's backup, keeps the content.
    file.metadata().is_ok_and(|stat| stat.nlink() == 0 && count_descriptors(&stat) == 1)
}

/// The descriptors of a removed file in the processes that this one may inspect.
fn count_descriptors(file: &fs::Metadata) -> usize {
    let list = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten();
    let is_process = |entry: &fs::DirEntry| entry.file_type().is_ok_and(|kind| kind.is_dir());
    let is_file = |link: &PathBuf| {
        // The name first, because `stat` can hang on another program's network file system.
        fs::read_link(link).is_ok_and(|name| name.to_string_lossy().ends_with(" (deleted)"))
            && fs::metadata(link).is_ok_and(|it| (it.dev(), it.ino()) == (file.dev(), file.ino()))
    };
    let links = list("/proc".into()).filter(is_process).flat_map(|it| list(it.path().join("fd")));
    links.map(|link| link.path()).filter(is_file).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Disk, OpenMode, RealDisk};

    /// Watches and closes a file, calls `access`, and then opens and removes the file as a purge does.
    fn is_unreachable_after<T>(name: &str, access: impl Fn(&Path) -> T) -> bool {
        let path = std::env::temp_dir().join(format!("oxetcd-env-{}-{name}", std::process::id()));
        RealDisk.open(&path, OpenMode::Create).unwrap().watch_readers();
        let _reader = access(&path);

        let file = RealDisk.open(&path, OpenMode::Write).unwrap();
        fs::remove_file(path).unwrap();
        file.is_unreachable()
    }

    #[test]
    fn reader_in_this_process_counts_only_while_it_is_open() {
        let open = |path: &Path| RealDisk.open(path, OpenMode::Read).unwrap();
        assert!(!is_unreachable_after("own-open", open));

        // Another test's child process may have the descriptor until it executes its program.
        harness::poll::until("the file is unreachable", || {
            is_unreachable_after("own-closed", |path| drop(open(path)))
        });
    }

    /// `/proc` shows a closed descriptor no more than one in another container.
    #[test]
    fn other_reader_counts_although_proc_does_not_show_it() {
        assert!(!is_unreachable_after("foreign", |path| drop(File::open(path).unwrap())));
    }
}
