//! The real disk, with one injectable fault.
//!
//! A control file with one line, `<file> <operation> <error> <count>`, defines the fault. Counting
//! from when the control file appears, operation number `<count>` on such a file fails. `<file>` is
//! `wal`, `mark` (the record of the WAL's durable offset, which is allowed to fail), `db`, `copy`
//! (the output of a defragmentation) or `snap`. `<operation>` is `read`, `scan` (a read of more than
//! 64 KiB), `write`, `sync`, `resize`, `rename` or `sync_dir`. `<error>` is one of:
//!
//! - `EIO`: this operation fails and all others succeed, as on Linux. Unsynced writes stay in the
//!   file.
//! - `LOST`: like `EIO`, but the file's writes since its last sync are lost.
//! - `DEAD`: like `EIO`, and all later operations of this kind fail too.
//! - `ENOSPC`: this operation and all later ones of this kind fail.
//! - `SLOW`: nothing fails, but every operation of this kind takes 100 ms longer.
//!
//! A failed write has written its first half, rounded down to a sector boundary.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use env::{DirEntry, Disk, File, Lock, Metadata, OpenMode, RealDisk};

/// The size of an atomic disk write, in bytes.
const SECTOR: u64 = 512;

/// The value of [`Fault::left`] once the operation has failed.
const DONE: u64 = u64::MAX;

/// Linux error numbers.
const EIO: i32 = 5;
const ENOSPC: i32 = 28;

/// A [`RealDisk`] that injects the fault.
#[derive(Clone)]
pub struct FaultyDisk {
    faults: Arc<Faults>,
}

struct Faults {
    control: PathBuf,
    fault: Mutex<Option<Fault>>,
    /// The open files, which may be renamed.
    open: Mutex<Vec<Weak<OpenFile>>>,
}

/// The state of an open file.
struct OpenFile {
    /// The current path.
    path: Mutex<PathBuf>,
    /// The undo records of unsynced writes, newest last.
    undo: Mutex<Vec<UndoRecord>>,
}

/// The overwritten bytes and the file's length before a write.
struct UndoRecord {
    offset: u64,
    bytes: Vec<u8>,
    len: u64,
}

struct Fault {
    file: String,
    operation: String,
    error: Error,
    /// The number of matching operations that still succeed.
    left: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Error {
    Eio,
    Lost,
    Dead,
    Enospc,
    Slow,
}

impl Fault {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        let (file, operation) = (words.next()?.to_owned(), words.next()?.to_owned());
        let error = match words.next()? {
            "EIO" => Error::Eio,
            "LOST" => Error::Lost,
            "DEAD" => Error::Dead,
            "ENOSPC" => Error::Enospc,
            "SLOW" => Error::Slow,
            _ => return None,
        };
        let count: u64 = words.next()?.parse().ok()?;
        Some(Self { file, operation, error, left: count.checked_sub(1)? })
    }
}

impl FaultyDisk {
    /// Wraps the real disk. `control` is the path of the control file.
    pub fn new(control: PathBuf) -> Self {
        let (fault, open) = (Mutex::default(), Mutex::default());
        Self { faults: Arc::new(Faults { control, fault, open }) }
    }
}

fn locked<T>(part: &Mutex<T>) -> MutexGuard<'_, T> {
    part.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Faults {
    /// The error to inject, if this operation is the one that must fail.
    fn due(&self, operation: &str, path: &Path) -> Option<Error> {
        let mut fault = locked(&self.fault);
        if fault.is_none() {
            let line = std::fs::read_to_string(&self.control).ok()?;
            // The control file appears atomically.
            *fault =
                Some(Fault::parse(&line).expect("the control file has one line of four words"));
        }
        let fault = fault.as_mut()?;
        if fault.operation != operation || fault.file != kind(path) {
            return None;
        }
        if fault.error == Error::Slow {
            std::thread::sleep(std::time::Duration::from_millis(100));
            return None;
        }
        if fault.left == DONE {
            return matches!(fault.error, Error::Dead | Error::Enospc).then_some(fault.error);
        }
        if fault.left > 0 {
            fault.left -= 1;
            return None;
        }
        fault.left = DONE;
        Some(fault.error)
    }

    /// Updates the paths of open files after a rename.
    fn renamed(&self, from: &Path, to: &Path) {
        let mut open = locked(&self.open);
        open.retain(|opened| opened.strong_count() > 0);
        for opened in open.iter().filter_map(Weak::upgrade) {
            let mut path = locked(&opened.path);
            if let Ok(rest) = path.strip_prefix(from) {
                let new =
                    if rest.as_os_str().is_empty() { to.to_path_buf() } else { to.join(rest) };
                *path = new;
            }
        }
    }

    fn check(&self, operation: &str, path: &Path) -> io::Result<()> {
        self.due(operation, path).map_or(Ok(()), |error| Err(error.into()))
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        Self::from_raw_os_error(match error {
            Error::Eio | Error::Lost | Error::Dead | Error::Slow => EIO,
            Error::Enospc => ENOSPC,
        })
    }
}

/// Classifies a path as the control file's `<file>` does.
fn kind(path: &Path) -> &'static str {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let is_in = |dir: &str| path.components().any(|part| part.as_os_str() == dir);
    if name.starts_with("db.tmp.") {
        "copy"
    } else if matches!(name, "end.tmp" | "closed.tmp") {
        "mark"
    } else if name == "db" {
        "db"
    } else if is_in("wal") || is_in("wal.tmp") {
        "wal"
    } else if is_in("snap") {
        "snap"
    } else {
        "other"
    }
}

impl Disk for FaultyDisk {
    simenv::lacks!(available_inodes, volume, has_cheap_overwrites, inode, read_pipe);

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let file = RealDisk.open(path, mode)?;
        let path = Mutex::new(path.to_path_buf());
        let opened = Arc::new(OpenFile { path, undo: Mutex::default() });
        locked(&self.faults.open).push(Arc::downgrade(&opened));
        Ok(Arc::new(FaultyFile { file, opened, faults: Arc::clone(&self.faults) }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.faults.check("rename", from)?;
        RealDisk.rename(from, to)?;
        self.faults.renamed(from, to);
        Ok(())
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

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.faults.check("sync_dir", path)?;
        RealDisk.sync_dir(path)
    }

    fn read_link(&self, path: &Path) -> io::Result<PathBuf> {
        RealDisk.read_link(path)
    }

    fn available(&self, path: &Path) -> io::Result<u64> {
        RealDisk.available(path)
    }
}

struct FaultyFile {
    file: Arc<dyn File>,
    opened: Arc<OpenFile>,
    faults: Arc<Faults>,
}

impl FaultyFile {
    fn due(&self, operation: &str) -> Option<Error> {
        let path = locked(&self.opened.path).clone();
        self.faults.due(operation, &path)
    }

    fn check(&self, operation: &str) -> io::Result<()> {
        self.due(operation).map_or(Ok(()), |error| Err(error.into()))
    }

    fn sync(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let due = self.due("sync");
        let undo = std::mem::take(&mut *locked(&self.opened.undo));
        let Some(error) = due else { return sync() };
        if error == Error::Lost {
            for undo in undo.iter().rev() {
                self.file.write_at(&undo.bytes, undo.offset)?;
                self.file.set_len(undo.len)?;
            }
        }
        Err(error.into())
    }

    fn remember(&self, offset: u64, len: usize) -> io::Result<()> {
        let mut bytes = vec![0; len];
        let filled = self.file.read_at(&mut bytes, offset)?;
        bytes.truncate(filled);
        locked(&self.opened.undo).push(UndoRecord { offset, bytes, len: self.file.len()? });
        Ok(())
    }
}

impl File for FaultyFile {
    simenv::lacks!(punch_hole, is_ofd_locked, read_ahead, reports_cache_misses);
    simenv::lacks!(free_gradually, watch_readers, is_unreachable);

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.check("read")?;
        if buffer.len() > 64 << 10 {
            self.check("scan")?;
        }
        self.file.read_at(buffer, offset)
    }

    fn write_vectored_at(&self, buffers: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let len: usize = buffers.iter().map(|buffer| buffer.len()).sum();
        self.remember(offset, len)?;
        let Some(error) = self.due("write") else {
            return self.file.write_vectored_at(buffers, offset);
        };
        let mut bytes = Vec::with_capacity(len);
        buffers.iter().for_each(|buffer| bytes.extend_from_slice(buffer));
        let half = (offset + len as u64 / 2) / SECTOR * SECTOR;
        bytes.truncate(half.saturating_sub(offset) as usize);
        self.file.write_at(&bytes, offset)?;
        Err(error.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync(|| self.file.sync_data())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync(|| self.file.sync_all())
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check("resize")?;
        self.file.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.check("resize")?;
        self.file.allocate(len)
    }

    fn try_lock(&self, lock: Lock) -> io::Result<bool> {
        self.file.try_lock(lock)
    }

    fn forget_cached(&self, offset: u64, len: u64) {
        self.file.forget_cached(offset, len);
    }
}
