//! `etcdserverpb.Watch`: coalesces the watchers of one range into one upstream watch.
//!
//! Watchers with the same token, range, filters and `prev_kv` form a *group*. A [`feed`] is one
//! upstream watch of a group, with a short [`history`]. Each watcher reads a feed through a
//! [`cursor`], at its own speed. A watcher that starts earlier than any feed, or lags beyond its
//! feed's history, opens another feed, and moves to an older one when it has caught up. [`stream`]
//! serves the watchers of one gRPC stream.
//!
//! Invariants: a watcher gets every event from its start revision on, once and in order, or is
//! canceled. A slow watcher delays no watcher of another stream.

mod cursor;
mod feed;
mod history;
mod stream;

pub use cursor::{Cursor, Watches};
pub use stream::open;

/// The watch ID of responses that are for no single watcher.
const NO_WATCH_ID: i64 = -1;
