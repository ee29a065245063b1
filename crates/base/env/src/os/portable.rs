//! The fallbacks for systems other than Linux. The module `linux` describes each item.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::num::NonZeroU64;
use std::os::fd::BorrowedFd;
use std::os::unix::net::SocketAddr;
use std::path::Path;

use rustix::fs::{FlockOperation, StatVfs};

use super::unix::{extend, try_flock};

pub const IS_PORTABLE: bool = true;
pub const DESCRIPTORS: &str = "/dev/fd";

/// Other readers of a removed file cannot be found, so it is merely closed.
#[derive(Default)]
pub(crate) struct GradualFree {}

impl GradualFree {
    pub(crate) fn watch(&self, _: &File, _len: u64) {}

    pub(crate) fn arm(&self, _: &File) {}
}

pub(crate) fn open_unnoticed(path: &Path, options: &std::fs::OpenOptions) -> io::Result<File> {
    options.open(path)
}

pub(crate) fn watch_readers(_: &File) {}

pub(crate) fn is_unreachable(_: &File) -> bool {
    false
}

pub(crate) fn usable_blocks(_: &Path, stat: &StatVfs) -> u64 {
    stat.f_bavail
}

pub(crate) fn counts_inodes(_: &Path) -> io::Result<bool> {
    Ok(false)
}

pub(crate) fn allocate(file: &File, len: u64) -> io::Result<()> {
    extend(file, len)
}

pub(crate) fn has_cheap_overwrites(_: &Path) -> bool {
    false
}

pub(crate) fn punch_hole(_: &File, _offset: u64, _len: u64) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

/// Outside Linux, Go etcd also locks WAL segments with `flock`.
pub(crate) fn try_lock_segment(file: &File) -> io::Result<bool> {
    try_flock(file, FlockOperation::NonBlockingLockExclusive)
}

pub(crate) fn is_ofd_locked(_: &File) -> io::Result<bool> {
    Err(ErrorKind::Unsupported.into())
}

pub fn forget_cached(_: &File, _offset: u64, _len: Option<NonZeroU64>) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

pub(crate) fn read_ahead(_: &File, _offset: u64, _len: u64) {}

pub(crate) fn read_cached(_: &File, _buffer: &mut [u8], _offset: u64) -> io::Result<usize> {
    Err(ErrorKind::Unsupported.into())
}

/// Go etcd, too, finds the default host only on Linux.
pub fn default_host() -> Option<String> {
    None
}

pub fn read_kernel_file(_: impl AsRef<Path>) -> Option<String> {
    None
}

pub fn harmless_signals() -> impl Iterator<Item = i32> {
    std::iter::empty()
}

pub fn disable_huge_pages() {}

/// `nice` would slow the whole process down.
pub fn lower_thread_priority(_niceness: i32) {}

pub fn lock_memory() -> io::Result<()> {
    Err(io::Error::new(ErrorKind::Unsupported, "locking memory needs Linux"))
}

pub fn abstract_socket(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::Error::new(ErrorKind::Unsupported, "abstract sockets need Linux"))
}

pub fn limit_unsent_bytes(_: BorrowedFd<'_>, _bytes: u32) {}
