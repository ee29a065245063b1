//! The calls that differ between operating systems.
//!
//! `linux` and `portable` have the same items. The second uses only what both macOS and Linux have,
//! so the feature `portable` can select it on Linux, for tests.
//!
//! Invariant: a fallback may cost speed, disk space or a metric, but never durability. Syncs need
//! none: on macOS, the standard library's `sync_all` and `sync_data` use `F_FULLFSYNC`.

mod unix;

pub use unix::raise_descriptor_limit;
pub(crate) use unix::{file_len, try_flock};

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::*;
