//! [`Disk`] implemented on the operating system's file system.
//!
//! Invariant: an interrupted call is repeated. Network and FUSE file systems return `EINTR` despite
//! `SA_RESTART`, and the standard library repeats only opens, syncs, truncations and whole writes.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, IoSlice, Read};
use std::num::NonZeroU64;
use std::os::unix::fs::{DirBuilderExt, FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use rustix::buffer::spare_capacity;
use rustix::fs::FlockOperation;
use rustix::io::pread;
use types::locked;

use crate::WallTime;
use crate::disk::{DirEntry, Disk, File, Inode, Lock, Metadata, OpenMode, Volume};
use crate::no_wait::assert_may_wait;
use crate::os::{self, GradualFree};

/// The maximum number of buffers per system call (`IOV_MAX` is 1024 on Linux and macOS).
const BUFFERS_PER_CALL_MAX: usize = 1024;

/// For [`assert_may_wait`]. Most calls reach that through [`retry_on_interrupt`].
const FILE_IO: &str = "file I/O";

/// The operating system's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        assert_may_wait(FILE_IO);
        let mut options = OpenOptions::new();
        options.read(true).mode(0o600);
        match mode {
            OpenMode::Read => &mut options,
            OpenMode::Write => options.write(true),
            OpenMode::Create => options.write(true).create(true),
            OpenMode::CreateNew => options.write(true).create_new(true),
            OpenMode::Truncate => options.write(true).create(true).truncate(true),
        };

        let file = os::open_unnoticed(path, &options)?;
        Ok(Arc::new(RealFile {
            file,
            gradual_free: GradualFree::default(),
            reports_cache_misses: AtomicBool::new(true),
        }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        // `DirBuilder` fails on a missing directory that is spelled with a trailing `/.`.
        let path: PathBuf = path.components().collect();
        retry_on_interrupt(|| DirBuilder::new().recursive(true).mode(0o700).create(&path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        retry_on_interrupt(|| fs::rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        retry_on_interrupt(|| fs::remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        retry_on_interrupt(|| fs::remove_dir_all(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        retry_on_interrupt(|| list_sorted(dir))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let stat = retry_on_interrupt(|| fs::metadata(path))?;
        Ok(Metadata { len: stat.len(), is_dir: stat.is_dir(), mode: stat.mode() & 0o777 })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        assert_may_wait(FILE_IO);
        let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        fs::File::open(path)?.sync_all()
    }

    fn read_link(&self, path: &Path) -> io::Result<PathBuf> {
        retry_on_interrupt(|| fs::read_link(path))
    }

    fn inode(&self, path: &Path) -> io::Result<Inode> {
        let stat = retry_on_interrupt(|| fs::metadata(path))?;
        let wall = |time: io::Result<SystemTime>| {
            let since = time.ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
            since.as_nanos().try_into().ok().map(WallTime)
        };
        Ok(Inode {
            number: stat.ino(),
            created: wall(stat.created()),
            modified: wall(stat.modified()),
        })
    }

    fn read_pipe(&self, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        /// By path and inode, because a path such as `/dev/fd/63` can be reused.
        static CONTENTS: Mutex<BTreeMap<(PathBuf, u64), Vec<u8>>> = Mutex::new(BTreeMap::new());
        let key = match retry_on_interrupt(|| fs::metadata(path)) {
            Ok(stat) if stat.file_type().is_fifo() => (path.to_owned(), stat.ino()),
            _ => return Ok(None),
        };

        // A pipe can be read only once, so later calls get the remembered content.
        let mut contents = locked(&CONTENTS);
        if let Some(bytes) = contents.get(&key) {
            return Ok(Some(bytes.clone()));
        }

        let mut bytes = Vec::new();
        fs::File::open(path)?.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        contents.insert(key, bytes.clone());
        Ok(Some(bytes))
    }

    fn available(&self, path: &Path) -> io::Result<u64> {
        let stat = retry_on_interrupt(|| rustix::fs::statvfs(path))?;
        // File systems without a size limit report zero blocks.
        if stat.f_blocks == 0 {
            return Ok(u64::MAX);
        }
        Ok(os::usable_blocks(path, &stat).saturating_mul(stat.f_frsize))
    }

    fn available_inodes(&self, path: &Path) -> io::Result<u64> {
        let stat = retry_on_interrupt(|| rustix::fs::statvfs(path))?;
        // File systems without a limit report no inodes.
        let is_known = stat.f_files > 0 && retry_on_interrupt(|| os::counts_inodes(path))?;
        Ok(if is_known { stat.f_favail } else { u64::MAX })
    }

    fn has_cheap_overwrites(&self, path: &Path) -> bool {
        assert_may_wait(FILE_IO);
        os::has_cheap_overwrites(path)
    }

    fn volume(&self, path: &Path) -> io::Result<Volume> {
        let stat = retry_on_interrupt(|| rustix::fs::statvfs(path))?;
        let size = Some(stat.f_blocks.saturating_mul(stat.f_frsize)).filter(|size| *size > 0);
        Ok(Volume {
            id: retry_on_interrupt(|| fs::metadata(path))?.dev(),
            size: size.unwrap_or(u64::MAX),
            reserved: stat.f_bfree.saturating_sub(stat.f_bavail).saturating_mul(stat.f_frsize),
        })
    }
}

/// An open file. Fields are dropped in order, and `gradual_free` needs `file` to be closed first.
struct RealFile {
    file: fs::File,
    gradual_free: GradualFree,
    reports_cache_misses: AtomicBool,
}

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            let at = offset + filled as u64;
            match retry_on_interrupt(|| self.file.read_at(&mut buffer[filled..], at))? {
                0 => break,
                count => filled += count,
            }
        }
        Ok(filled)
    }

    fn read_to_vec_at(&self, buffer: &mut Vec<u8>, len: usize, offset: u64) -> io::Result<usize> {
        let start = buffer.len();
        buffer.reserve_exact(len);
        while buffer.len() < start + len {
            let at = offset + (buffer.len() - start) as u64;
            if retry_on_interrupt(|| pread(&self.file, spare_capacity(buffer), at))? == 0 {
                break;
            }
        }
        // The capacity may have been larger.
        buffer.truncate(start + len);
        Ok(buffer.len() - start)
    }

    fn write_vectored_at(&self, buffers: &[IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        for group in buffers.chunks(BUFFERS_PER_CALL_MAX) {
            offset = write_group(&self.file, group, offset)?;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        assert_may_wait(FILE_IO);
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        assert_may_wait(FILE_IO);
        self.file.sync_all()
    }

    fn len(&self) -> io::Result<u64> {
        retry_on_interrupt(|| os::file_len(&self.file))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        assert_may_wait(FILE_IO);
        self.gradual_free.watch(&self.file, len);
        self.file.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        assert_may_wait(FILE_IO);
        os::allocate(&self.file, len)
    }

    fn punch_hole(&self, offset: u64, len: u64) -> io::Result<()> {
        assert_may_wait(FILE_IO);
        os::punch_hole(&self.file, offset, len)
    }

    fn try_lock(&self, lock: Lock) -> io::Result<bool> {
        retry_on_interrupt(|| match lock {
            Lock::FlockExclusive => {
                self.gradual_free.watch(&self.file, self.len()?);
                os::try_flock(&self.file, FlockOperation::NonBlockingLockExclusive)
            }
            Lock::FlockShared => os::try_flock(&self.file, FlockOperation::NonBlockingLockShared),
            Lock::OfdExclusive => os::try_lock_segment(&self.file),
        })
    }

    fn is_ofd_locked(&self) -> io::Result<bool> {
        os::is_ofd_locked(&self.file)
    }

    fn forget_cached(&self, offset: u64, len: u64) {
        assert_may_wait(FILE_IO);
        let Some(len) = NonZeroU64::new(len) else { return };
        // This is only advice, so a failure is harmless.
        let _ = os::forget_cached(&self.file, offset, Some(len));
    }

    fn read_ahead(&self, offset: u64, len: u64) {
        assert_may_wait(FILE_IO);
        os::read_ahead(&self.file, offset, len);
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        match retry_on_interrupt(|| os::read_cached(&self.file, buffer, offset)) {
            Ok(count) if count == buffer.len() || offset + count as u64 >= self.len()? => Ok(count),
            Ok(_) => Err(io::ErrorKind::WouldBlock.into()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(error),
            // Not every file system supports such reads. Fall back to a plain read, which also
            // reports any other error.
            Err(_) => {
                self.reports_cache_misses.store(false, Ordering::Relaxed);
                self.read_at(buffer, offset)
            }
        }
    }

    fn reports_cache_misses(&self) -> bool {
        self.reports_cache_misses.load(Ordering::Relaxed)
    }

    fn free_gradually(&self) {
        self.gradual_free.arm(&self.file);
    }

    fn watch_readers(&self) {
        os::watch_readers(&self.file);
    }

    fn is_unreachable(&self) -> bool {
        os::is_unreachable(&self.file)
    }
}

fn retry_on_interrupt<T, E: Into<io::Error>>(
    mut call: impl FnMut() -> Result<T, E>,
) -> io::Result<T> {
    assert_may_wait(FILE_IO);
    loop {
        match call().map_err(E::into) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

fn list_sorted(dir: &Path) -> io::Result<Vec<DirEntry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        entries.push(DirEntry { name, is_dir: entry.file_type()?.is_dir() });
    }
    entries.sort();
    Ok(entries)
}

/// Writes as many buffers as fit in one system call; returns the offset after them.
fn write_group(file: &fs::File, group: &[IoSlice<'_>], mut offset: u64) -> io::Result<u64> {
    let total: usize = group.iter().map(|buffer| buffer.len()).sum();
    let end = offset + total as u64;
    let mut written = retry_on_interrupt(|| rustix::io::pwritev(file, group, offset))?;
    offset += written as u64;

    // A short write is rare, so the remainder is written one buffer at a time.
    for buffer in group {
        if written >= buffer.len() {
            written -= buffer.len();
            continue;
        }
        file.write_all_at(&buffer[written..], offset)?;
        offset += (buffer.len() - written) as u64;
        written = 0;
    }
    debug_assert_eq!(offset, end);
    Ok(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scratch(name: &str) -> PathBuf {
        let dir = std::env::temp_dir().join(format!("oxetcd-env-{}-{name}", std::process::id()));
        let _ = fs::remove_dir_all(&dir);
        RealDisk.create_dir_all(&dir).expect("make the scratch directory");
        dir
    }

    #[test]
    fn vectored_write_beyond_iov_max_keeps_buffer_order() {
        let dir = scratch("buffers");
        let file = RealDisk.open(&dir.join("file"), OpenMode::CreateNew).expect("open");
        let parts: Vec<Vec<u8>> = (0..2500u32).map(|n| n.to_le_bytes().to_vec()).collect();
        let slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        file.write_vectored_at(&slices, 3).expect("write");
        let mut back = vec![0; 10_000];
        file.read_exact_at(&mut back, 3).expect("read");
        assert_eq!(back, parts.concat());
        assert_eq!(file.read_at(&mut back, 10_000).expect("read the tail"), 3);
        fs::remove_dir_all(dir).expect("clean up");
    }

    #[test]
    fn lock_is_exclusive_until_its_file_is_closed() {
        let dir = scratch("locks");
        for lock in [Lock::FlockExclusive, Lock::OfdExclusive] {
            let path = dir.join(format!("{lock:?}"));
            let first = RealDisk.open(&path, OpenMode::Create).expect("open");
            let second = RealDisk.open(&path, OpenMode::Create).expect("open again");
            assert!(first.try_lock(lock).expect("lock"));
            assert!(!second.try_lock(lock).expect("try"));
            drop(first);
            assert!(second.try_lock(lock).expect("lock after release"));
        }
        fs::remove_dir_all(dir).expect("clean up");
    }

    #[test]
    fn read_to_a_vector_appends_at_most_the_requested_bytes() {
        let dir = scratch("vector");
        let file = RealDisk.open(&dir.join("file"), OpenMode::CreateNew).expect("open");
        file.write_at(b"abcdef", 0).expect("write");
        let mut back = Vec::with_capacity(100);
        assert_eq!(file.read_to_vec_at(&mut back, 3, 1).expect("read"), 3);
        assert_eq!(file.read_to_vec_at(&mut back, 500, 4).expect("read the tail"), 2);
        assert_eq!(back, b"bcdef");
        fs::remove_dir_all(dir).expect("clean up");
    }

    #[test]
    fn cached_read_returns_written_bytes_and_is_short_at_the_end() {
        let dir = scratch("cached");
        let file = RealDisk.open(&dir.join("file"), OpenMode::CreateNew).expect("open");
        file.write_at(b"abcdef", 0).expect("write");
        let mut back = [0; 4];
        assert_eq!((file.read_cached_at(&mut back, 1).expect("read"), &back), (4, b"bcde"));
        assert_eq!(file.read_cached_at(&mut back, 4).expect("read the tail"), 2);
        fs::remove_dir_all(dir).expect("clean up");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn file_system_without_non_blocking_reads_reports_no_cache_misses() {
        let file = RealDisk.open(Path::new("/proc/self/comm"), OpenMode::Read).expect("open");
        assert_eq!(file.read_cached_at(&mut [0], 0).expect("read"), 1);
        assert!(!file.reports_cache_misses());
    }

    #[test]
    fn allocation_extends_with_zeros_and_never_truncates() {
        let dir = scratch("allocate");
        let file = RealDisk.open(&dir.join("file"), OpenMode::CreateNew).expect("open");
        file.write_at(b"abc", 0).expect("write");
        file.allocate(5).and_then(|()| file.allocate(1)).expect("allocate");
        assert_eq!(fs::read(dir.join("file")).expect("read"), b"abc\0\0");
        fs::remove_dir_all(dir).expect("clean up");
    }

    #[test]
    fn the_parent_of_a_bare_name_can_be_synced() {
        let parent = Path::new("default.etcd").parent().unwrap();
        RealDisk.sync_dir(parent).unwrap();
    }

    #[test]
    fn new_directories_are_private() {
        let dir = scratch("mode");
        assert_eq!(RealDisk.metadata(&dir).expect("stat").mode, 0o700);
        fs::remove_dir_all(dir).expect("clean up");
    }
}
