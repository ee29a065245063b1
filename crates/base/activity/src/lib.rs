//! What a member's clients do: requests, bytes and latency by client, user and key prefix over the
//! last seconds, the latest slow requests with their waits and causes, and the clients that are
//! held back.
//!
//! A member has one [`Activity`]. A transport creates a [`Source`] for each connection, and counts
//! its calls and streams there. The member's threads mark their batches on the [`Timeline`], and
//! report their [`Stalls`].
//!
//! Invariants: memory is bounded whatever the number and length of keys, users and clients; once
//! the sketches are filled, counting allocates nothing and takes only the lock of the thread's
//! shard; no value, password or token is kept.

mod cluster;
mod counts;
mod cpu;
mod held;
mod message;
mod prefix;
mod report;
mod sketch;
mod slow;
mod source;
mod stalls;
mod stream;
mod tables;
mod timeline;
mod window;

pub use cluster::Examined;
pub use counts::Totals;
pub use cpu::{Counter, CpuSample, CpuSamples, THREADS};
pub use held::{Cause, HeldBack, Outcome};
pub use report::{is_main_writer, keep_main_writers};
pub use slow::describe;
pub use source::{Call, Source};
pub use stalls::{Recent, STALL_KINDS, Stalls};
pub use stream::StreamMeter;
pub use timeline::{Period, Role, Stage, Timeline};
pub use window::Activity;

use bytes::Bytes;

/// The most rows of each list in a report.
const ROWS_MAX: usize = 100;
/// The length at which a reported key is cut.
const KEY_BYTES_MAX: usize = 256;

/// The number of rows for the `limit` of a request, where zero means the maximum.
#[must_use]
pub fn row_limit(limit: u32) -> usize {
    if limit == 0 { ROWS_MAX } else { ROWS_MAX.min(limit as usize) }
}

/// The start of a key, for a report. It is a copy, so it does not keep a request's buffer alive.
#[must_use]
pub fn shortened(key: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&key[..key.len().min(KEY_BYTES_MAX)])
}
