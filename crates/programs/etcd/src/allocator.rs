//! How soon the allocator returns freed memory to the system.
//!
//! Returning it costs page faults when it is used again. But until then the allocator also builds
//! new, mostly empty pages from it, which stay resident. Under a mixed load that adds up to about
//! 200 MiB, which no budget counts.

use std::ffi::c_long;

use mimalloc::sys::mi_option_arena_purge_mult;

/// With less memory, those 200 MiB could take the process above its limit.
const DELAY_MEMORY_BYTES_MIN: u64 = 1 << 30;

/// Configures the allocator for a process that may use `memory_bytes`.
pub fn configure(memory_bytes: u64) {
    // The option multiplies a delay of one second.
    let delay_seconds = c_long::from(memory_bytes >= DELAY_MEMORY_BYTES_MIN);
    mimalloc::option_set(mi_option_arena_purge_mult, delay_seconds);
}
