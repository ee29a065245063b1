//! `--memory-mlock`: keeps the process's memory out of swap.
//!
//! Go etcd locks its mapping of the database. oxetcd has no mapping; the page cache and the key
//! index are on the heap, so it locks the whole process.

use server::go_error_text;

/// Locks each page once it is used. If that is not permitted, warns and leaves the memory unlocked.
pub fn lock_memory() {
    match env::os::lock_memory() {
        Ok(()) => tracing::info!("locked the process's memory"),
        Err(error) => tracing::warn!(
            error = go_error_text(&error),
            "failed to lock memory, which may be swapped; --memory-mlock needs CAP_IPC_LOCK or an \
             unlimited RLIMIT_MEMLOCK"
        ),
    }
}
