//! Linux's calls. Those for the process and its sockets are in this file.

mod default_host;
mod file;
mod gradual_free;
mod readers;
mod reserved_blocks;

pub use default_host::default_host;
pub use file::*;
pub(crate) use gradual_free::GradualFree;
pub(crate) use readers::{is_unreachable, open_unnoticed, watch_readers};
pub(crate) use reserved_blocks::usable_blocks;

use std::io;
use std::ops::RangeInclusive;
use std::os::fd::BorrowedFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::SocketAddr;
use std::path::Path;

use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};

/// Whether the fallbacks are in use.
pub const IS_PORTABLE: bool = false;
/// The directory that lists the process's open file descriptors.
pub const DESCRIPTORS: &str = "/proc/self/fd";
/// The real-time signals that are free to use (signal(7)).
const REAL_TIME: RangeInclusive<i32> = 34..=64;

/// Reads a file of `/proc` or of a cgroup.
pub fn read_kernel_file(path: impl AsRef<Path>) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

/// The signals that only this system has, and that Go programs ignore.
pub fn harmless_signals() -> impl Iterator<Item = i32> {
    REAL_TIME.chain([Signal::POWER.as_raw()])
}

/// Turns transparent huge pages off for the process, if the kernel allows it.
pub fn disable_huge_pages() {
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// Adds to the niceness of the calling thread only.
pub fn lower_thread_priority(niceness: i32) {
    let _ = rustix::process::nice(niceness);
}

/// Keeps each page of the process out of swap, once it is used.
///
/// Under a finite `RLIMIT_MEMLOCK`, a later allocation would fail and abort the process. So a finite
/// limit is lowered to zero, and locking then succeeds only if the process is exempt from it.
pub fn lock_memory() -> io::Result<()> {
    let maximum = getrlimit(Resource::Memlock).maximum;
    setrlimit(Resource::Memlock, Rlimit { current: maximum.map(|_| 0), maximum })?;
    Ok(mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT)?)
}

/// The address of a Unix socket that has no file.
pub fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Bounds the kernel's queue of a TCP socket's unsent data, if the kernel has the option.
pub fn limit_unsent_bytes(socket: BorrowedFd<'_>, bytes: u32) {
    let _ = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(bytes);
}
