//! `--memory-mlock`: keeps the process's memory out of swap.
//!
//! Go etcd locks its mapping of the database. oxetcd has no mapping; the page cache and the key
//! index are on the heap, so it locks the whole process.

use std::io;

use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use server::go_error_text;

/// Locks each page once it is used. If that is not permitted, warns and leaves the memory unlocked.
pub fn lock_memory() {
    match lock_without_limit() {
        Ok(()) => tracing::info!("locked the process's memory"),
        Err(error) => tracing::warn!(
            error = go_error_text(&error),
            "failed to lock memory, which may be swapped; --memory-mlock needs CAP_IPC_LOCK or an \
             unlimited RLIMIT_MEMLOCK"
        ),
    }
}

/// Under a finite `RLIMIT_MEMLOCK`, a later allocation would fail and abort the process. So a finite
/// limit is lowered to zero, and locking then succeeds only if the process is exempt from it.
fn lock_without_limit() -> io::Result<()> {
    let maximum = getrlimit(Resource::Memlock).maximum;
    setrlimit(Resource::Memlock, Rlimit { current: maximum.map(|_| 0), maximum })?;
    Ok(mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT)?)
}
