//! The disk of a dry run. It refuses writes, and also pipes: a read would block, or would take the
//! content from the start that it is meant for.
//!
//! It grants each lock without taking it, so that it can read the files of a running member, and never
//! obstructs a starting one. Such a read can meet a concurrent write, and then fails like a corrupt file.

use std::io::{self, ErrorKind, IoSlice};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use env::{DirEntry, Disk, File, Inode, Lock, Metadata, OpenMode, Volume};
use types::locked;

/// A read-only view of a disk, without its pipes.
pub struct DryDisk {
    disk: Arc<dyn Disk>,
    refused_pipes: Mutex<Vec<String>>,
}

impl DryDisk {
    /// Wraps `disk`.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, refused_pipes: Mutex::default() }
    }

    /// One path for each refusal so far.
    pub(super) fn refused_pipes(&self) -> Vec<String> {
        locked(&self.refused_pipes).clone()
    }

    fn refuse_pipe(&self, path: &Path) -> io::Result<()> {
        if std::fs::metadata(path).is_ok_and(|it| it.file_type().is_fifo()) {
            locked(&self.refused_pipes).push(path.display().to_string());
            return Err(io::Error::other("only a start reads a pipe"));
        }
        Ok(())
    }
}

fn refuse_write<T>() -> io::Result<T> {
    Err(ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for DryDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if mode != OpenMode::Read {
            return refuse_write();
        }
        self.refuse_pipe(path)?;
        Ok(Arc::new(DryFile(self.disk.open(path, mode)?)))
    }

    fn read_pipe(&self, path: &Path, _: u64) -> io::Result<Option<Vec<u8>>> {
        self.refuse_pipe(path).map(|()| None)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.disk.metadata(path)
    }

    fn read_link(&self, path: &Path) -> io::Result<PathBuf> {
        self.disk.read_link(path)
    }

    fn inode(&self, path: &Path) -> io::Result<Inode> {
        self.disk.inode(path)
    }

    fn volume(&self, path: &Path) -> io::Result<Volume> {
        self.disk.volume(path)
    }

    fn available(&self, path: &Path) -> io::Result<u64> {
        self.disk.available(path)
    }

    fn available_inodes(&self, path: &Path) -> io::Result<u64> {
        self.disk.available_inodes(path)
    }

    fn has_cheap_overwrites(&self, path: &Path) -> bool {
        self.disk.has_cheap_overwrites(path)
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        refuse_write()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        refuse_write()
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        refuse_write()
    }

    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        refuse_write()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        refuse_write()
    }
}

struct DryFile(Arc<dyn File>);

impl File for DryFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn try_lock(&self, _: Lock) -> io::Result<bool> {
        Ok(true)
    }

    fn is_ofd_locked(&self) -> io::Result<bool> {
        self.0.is_ofd_locked()
    }

    fn write_vectored_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        refuse_write()
    }

    fn sync_data(&self) -> io::Result<()> {
        refuse_write()
    }

    fn sync_all(&self) -> io::Result<()> {
        refuse_write()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        refuse_write()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        refuse_write()
    }

    fn punch_hole(&self, _: u64, _: u64) -> io::Result<()> {
        refuse_write()
    }

    // A running member may be using the file, so its cached pages and its space are left alone.
    fn forget_cached(&self, _: u64, _: u64) {}
    fn read_ahead(&self, _: u64, _: u64) {}
    fn free_gradually(&self) {}
    fn watch_readers(&self) {}

    fn reports_cache_misses(&self) -> bool {
        false
    }

    fn is_unreachable(&self) -> bool {
        false
    }
}
