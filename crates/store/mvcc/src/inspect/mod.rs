//! Reads that show operators what the store holds: space by prefix, a tree of keys, and the
//! revisions of one key. Prefixes end at a `/`.
//!
//! Invariant: the time and memory of one call are bounded, whatever the number of keys.

mod children;
mod counter;
mod history;
mod usage;

pub use self::counter::{Prefixes, Urgency, UsageCounter};
pub use self::usage::UsageScan;

/// The byte that ends a prefix.
const SEPARATOR: u8 = b'/';
