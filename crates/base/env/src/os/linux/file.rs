//! Linux's calls on files: space, locks and the page cache.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::path::Path;

use nix::libc;
use rustix::fs::{Advice, FallocateFlags, FlockOperation, FsWord, fadvise, fallocate};
use rustix::io::{Errno, ReadWriteFlags, preadv2, retry_on_intr};

use crate::os::unix::{extend, try_flock};

/// The most bytes in one request to read ahead. Linux ignores what exceeds the device's limit, which
/// is at least this by default.
const READ_AHEAD_BYTES_MAX: u64 = 128 << 10;
/// File system types, from `statfs(2)`.
const EXT4: FsWord = 0xef53;
const XFS: FsWord = 0x5846_5342;
const TMPFS: FsWord = 0x0102_1994;
const OVERLAY: FsWord = 0x794c_7630;

const WHOLE_FILE_LOCK: libc::flock = libc::flock {
    l_type: libc::F_WRLCK as libc::c_short,
    l_whence: libc::SEEK_SET as libc::c_short,
    l_start: 0,
    l_len: 0,
    l_pid: 0,
};

/// Whether the file system is known to count its free inodes. Some network and FUSE file systems
/// report none as free.
pub(crate) fn counts_inodes(path: &Path) -> io::Result<bool> {
    Ok(matches!(rustix::fs::statfs(path)?.f_type, EXT4 | XFS | TMPFS | OVERLAY))
}

pub(crate) fn has_cheap_overwrites(path: &Path) -> bool {
    retry_on_intr(|| rustix::fs::statfs(path)).is_ok_and(|stat| matches!(stat.f_type, EXT4 | XFS))
}

pub(crate) fn allocate(file: &File, len: u64) -> io::Result<()> {
    match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, len)) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => extend(file, len),
        result => Ok(result?),
    }
}

pub(crate) fn punch_hole(file: &File, offset: u64, len: u64) -> io::Result<()> {
    let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(retry_on_intr(|| fallocate(file, mode, offset, len))?)
}

/// An open-file-description lock on the whole file, as etcd takes it on WAL segments. Like Go
/// etcd, it falls back to `flock` if the kernel or a sandbox does not offer such locks.
pub(crate) fn try_lock_segment(file: &File) -> io::Result<bool> {
    use nix::errno::Errno;
    match nix::fcntl::fcntl(file, nix::fcntl::FcntlArg::F_OFD_SETLK(&WHOLE_FILE_LOCK)) {
        Ok(_) => Ok(true),
        Err(Errno::EAGAIN | Errno::EACCES) => Ok(false),
        Err(Errno::EINVAL | Errno::ENOSYS | Errno::EOPNOTSUPP | Errno::EPERM) => {
            try_flock(file, FlockOperation::NonBlockingLockExclusive)
        }
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn is_ofd_locked(file: &File) -> io::Result<bool> {
    let mut lock = WHOLE_FILE_LOCK;
    nix::fcntl::fcntl(file, nix::fcntl::FcntlArg::F_OFD_GETLK(&mut lock))?;
    Ok(lock.l_type != libc::F_UNLCK as libc::c_short)
}

/// Advises the kernel to drop a range from its page cache. Without `len`, up to the file's end.
pub fn forget_cached(file: &File, offset: u64, len: Option<NonZeroU64>) -> io::Result<()> {
    Ok(fadvise(file, offset, len, Advice::DontNeed)?)
}

pub(crate) fn read_ahead(file: &File, offset: u64, len: u64) {
    for done in (0..len).step_by(READ_AHEAD_BYTES_MAX as usize) {
        let part = NonZeroU64::new((len - done).min(READ_AHEAD_BYTES_MAX));
        let _ = fadvise(file, offset + done, part, Advice::WillNeed);
    }
}

/// Reads what is in the page cache. Fails with `WouldBlock` if that is nothing.
pub(crate) fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    Ok(preadv2(file, &mut [IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT)?)
}
