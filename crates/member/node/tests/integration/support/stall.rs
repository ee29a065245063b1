//! A disk on which syncs of the WAL or the database can be made to hang, slow down or fail.
//!
//! Syncs do not reach the device: these tests cut no power, and a busy device would add stalls of
//! its own, after which a leader steps down.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use env::{DirEntry, Disk, File, Lock, Metadata, OpenMode, RealDisk};

/// The faults injected into one kind of file.
#[derive(Default)]
pub struct Switch {
    stalled: Mutex<bool>,
    is_holding: AtomicBool,
    /// Every sync fails.
    broken: AtomicBool,
    slowness: Mutex<Duration>,
    changed: Condvar,
    /// The number of syncs on the commit thread.
    by_commits: AtomicUsize,
    /// Unreadable byte ranges, by inode number.
    lost: Mutex<Vec<(u64, Range<u64>)>>,
    /// The next read by a background job panics.
    must_panic: AtomicBool,
    /// The number of reads by background jobs.
    job_reads: AtomicUsize,
}

impl Switch {
    pub fn set(&self, stalled: bool) {
        *self.stalled.lock().unwrap() = stalled;
        self.changed.notify_all();
    }

    pub fn break_off(&self) {
        self.broken.store(true, Ordering::Relaxed);
        self.set(false);
    }

    pub fn slow(&self, slowness: Duration) {
        *self.slowness.lock().unwrap() = slowness;
    }

    /// Whether a sync is blocked now.
    pub fn holds(&self) -> bool {
        self.is_holding.load(Ordering::Relaxed)
    }

    /// Makes the 4 KiB block around an offset unreadable.
    pub fn lose(&self, file: &Path, at: u64) {
        let number = std::fs::metadata(file).unwrap().ino();
        self.lost.lock().unwrap().push((number, at / 4096 * 4096..at / 4096 * 4096 + 4096));
    }

    /// Makes the next read by a background job panic.
    pub fn panic_in_job(&self) {
        self.must_panic.store(true, Ordering::Relaxed);
    }

    pub fn job_reads(&self) -> usize {
        self.job_reads.load(Ordering::Relaxed)
    }

    fn check_read(&self, number: u64, bytes: Range<u64>) -> io::Result<()> {
        if std::thread::current().name().is_some_and(|name| name.starts_with("tokio")) {
            assert!(!self.must_panic.swap(false, Ordering::Relaxed), "a bug in a read");
            self.job_reads.fetch_add(1, Ordering::Relaxed);
        }
        let lost = self.lost.lock().unwrap();
        let is_lost = lost.iter().any(|(file, lost)| {
            *file == number && bytes.start < lost.end && lost.start < bytes.end
        });
        // EIO.
        if is_lost { Err(io::Error::from_raw_os_error(5)) } else { Ok(()) }
    }

    /// How many syncs the commit thread has made.
    pub fn by_commits(&self) -> usize {
        self.by_commits.load(Ordering::Relaxed)
    }

    fn wait(&self) {
        let is_commit = std::thread::current().name() == Some("commit");
        self.by_commits.fetch_add(usize::from(is_commit), Ordering::Relaxed);
        std::thread::sleep(*self.slowness.lock().unwrap());
        let stalled = self.stalled.lock().unwrap();
        self.is_holding.store(*stalled, Ordering::Relaxed);
        drop(self.changed.wait_while(stalled, |stalled| *stalled).unwrap());
    }
}

/// The real disk with fault switches.
#[derive(Default)]
pub struct StallingDisk {
    pub log: Arc<Switch>,
    pub database: Arc<Switch>,
    /// The switch for a defragmentation's copy.
    pub copy: Arc<Switch>,
}

struct SwitchedFile {
    file: Arc<dyn File>,
    number: u64,
    switch: Arc<Switch>,
}

impl Disk for StallingDisk {
    simenv::lacks!(available, available_inodes, volume, has_cheap_overwrites);
    simenv::lacks!(read_link, inode, read_pipe);

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let file = RealDisk.open(path, mode)?;
        let number = std::fs::metadata(path)?.ino();
        let is_log = |name: &std::ffi::OsStr| name.to_string_lossy().starts_with("wal");
        if path.parent().and_then(Path::file_name).is_some_and(is_log) {
            return Ok(Arc::new(SwitchedFile { file, number, switch: Arc::clone(&self.log) }));
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_copy = name.starts_with("db.tmp") && name.contains(".copy");
        if name.starts_with("db") {
            let switch = if is_copy { &self.copy } else { &self.database };
            return Ok(Arc::new(SwitchedFile { file, number, switch: Arc::clone(switch) }));
        }
        Ok(Arc::new(SwitchedFile { file, number, switch: Arc::default() }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove_dir_all(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        RealDisk.list(dir)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        RealDisk.metadata(path)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

impl File for SwitchedFile {
    simenv::lacks!(punch_hole, is_ofd_locked, forget_cached, read_ahead);
    simenv::lacks!(reports_cache_misses, free_gradually, watch_readers, is_unreachable);

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.switch.check_read(self.number, offset..offset + buffer.len() as u64)?;
        self.file.read_at(buffer, offset)
    }

    fn write_vectored_at(&self, buffers: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.file.write_vectored_at(buffers, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.switch.wait();
        if self.switch.broken.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.file.allocate(len)
    }

    fn try_lock(&self, lock: Lock) -> io::Result<bool> {
        self.file.try_lock(lock)
    }
}
