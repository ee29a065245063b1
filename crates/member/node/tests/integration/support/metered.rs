//! A simulated disk that accounts for space as a file system does: a hole takes none, and a removed
//! file keeps its blocks until it is closed. Preallocation is not counted.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use env::{DirEntry, Disk, File, Lock, Metadata, OpenMode};
use simenv::SimDisk;
use types::locked;

const BLOCK: u64 = 4096;

/// The disk's counters, in bytes.
#[derive(Default)]
pub struct Meter {
    pub available: u64,
    pub written: u64,
    /// The most that one call has freed.
    pub freed_max: u64,
}

/// The blocks of one file, shared by its name and its handles.
struct Inode {
    blocks: Mutex<BTreeSet<u64>>,
    is_watched: AtomicBool,
    meter: Arc<Mutex<Meter>>,
}

impl Inode {
    fn new(blocks: BTreeSet<u64>, meter: &Arc<Mutex<Meter>>) -> Arc<Self> {
        Arc::new(Self {
            blocks: Mutex::new(blocks),
            is_watched: false.into(),
            meter: Arc::clone(meter),
        })
    }

    /// Frees the whole blocks between two offsets.
    fn free(&self, start: u64, end: u64) {
        let range = start.div_ceil(BLOCK)..end / BLOCK;
        let mut blocks = locked(&self.blocks);
        let freed = Vec::from_iter(blocks.range(range).copied());
        for block in &freed {
            blocks.remove(block);
        }

        let bytes = freed.len() as u64 * BLOCK;
        let mut meter = locked(&self.meter);
        meter.available += bytes;
        meter.freed_max = meter.freed_max.max(bytes);
    }
}

impl Drop for Inode {
    fn drop(&mut self) {
        self.free(0, u64::MAX);
    }
}

pub struct MeteredDisk {
    pub files: SimDisk,
    names: Mutex<BTreeMap<PathBuf, Arc<Inode>>>,
    meter: Arc<Mutex<Meter>>,
}

impl MeteredDisk {
    pub fn new(available: u64) -> Arc<Self> {
        let meter = Arc::new(Mutex::new(Meter { available, ..Meter::default() }));
        Arc::new(Self { files: SimDisk::new(), names: Mutex::default(), meter })
    }

    /// An independent disk with the same files.
    pub fn copy(&self, available: u64) -> Arc<Self> {
        let meter = Arc::new(Mutex::new(Meter { available, ..Meter::default() }));
        let mut names = locked(&self.names).clone();
        for inode in names.values_mut() {
            let blocks = locked(&inode.blocks).clone();
            *inode = Inode::new(blocks, &meter);
        }

        self.files.forget_before(self.files.time());
        let files = self.files.killed(self.files.operations());
        Arc::new(Self { files, names: Mutex::new(names), meter })
    }

    pub fn meter(&self) -> MutexGuard<'_, Meter> {
        locked(&self.meter)
    }

    /// The WAL's segments, from the oldest.
    pub fn segments(&self) -> Vec<PathBuf> {
        let is_segment = |path: &&PathBuf| path.extension().is_some_and(|it| it == "wal");
        locked(&self.names).keys().filter(is_segment).cloned().collect()
    }
}

impl Disk for MeteredDisk {
    simenv::lacks!(available_inodes, volume, has_cheap_overwrites, read_link, inode, read_pipe);

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let file = self.files.open(path, mode)?;
        let new = || Inode::new(BTreeSet::new(), &self.meter);
        let inode = Arc::clone(locked(&self.names).entry(path.to_owned()).or_insert_with(new));
        inode.free(file.len()?, u64::MAX);
        Ok(Arc::new(MeteredFile { file, inode }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.files.rename(from, to)?;
        let mut names = locked(&self.names);
        for (path, inode) in names.clone() {
            if let Ok(rest) = path.strip_prefix(from) {
                names.remove(&path);
                names.insert(to.iter().chain(rest).collect(), inode);
            }
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        locked(&self.names).remove(path);
        self.files.remove_file(path)
    }

    fn remove_dir_all(&self, directory: &Path) -> io::Result<()> {
        locked(&self.names).retain(|path, _| !path.starts_with(directory));
        self.files.remove_dir_all(directory)
    }

    fn available(&self, _: &Path) -> io::Result<u64> {
        Ok(self.meter().available)
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        self.files.sync_dir(directory)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.files.metadata(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<DirEntry>> {
        self.files.list(directory)
    }

    fn create_dir_all(&self, directory: &Path) -> io::Result<()> {
        self.files.create_dir_all(directory)
    }
}

struct MeteredFile {
    file: Arc<dyn File>,
    inode: Arc<Inode>,
}

impl File for MeteredFile {
    simenv::lacks!(is_ofd_locked, forget_cached, read_ahead);
    simenv::lacks!(reports_cache_misses, free_gradually);

    fn write_vectored_at(&self, buffers: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let len: u64 = buffers.iter().map(|buffer| buffer.len() as u64).sum();
        let mut blocks = locked(&self.inode.blocks);
        let mut meter = locked(&self.inode.meter);
        for block in offset / BLOCK..(offset + len).div_ceil(BLOCK) {
            if blocks.insert(block) {
                meter.available =
                    meter.available.checked_sub(BLOCK).ok_or(io::ErrorKind::StorageFull)?;
            }
        }
        meter.written += len;
        self.file.write_vectored_at(buffers, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inode.free(len, u64::MAX);
        self.file.set_len(len)
    }

    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        self.inode.free(offset, offset + len);
        self.file.write_at(&vec![0; len as usize], offset)
    }

    fn watch_readers(&self) {
        self.inode.is_watched.store(true, Ordering::Relaxed);
    }

    fn is_unreachable(&self) -> bool {
        self.inode.is_watched.load(Ordering::Relaxed) && Arc::strong_count(&self.inode) == 1
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.file.allocate(len)
    }

    fn try_lock(&self, lock: Lock) -> io::Result<bool> {
        self.file.try_lock(lock)
    }
}
