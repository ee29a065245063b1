//! Detects corrupt files and repairs them from peers.
//!
//! `scrub` looks for corruption while the member runs, `client` repairs it at the next start, and
//! `source` serves the data that a peer's repair needs.

mod client;
mod records;
mod scrub;
mod source;

pub(crate) use self::client::resync::resync_if_requested;
pub(crate) use self::client::with_repair;
pub(crate) use self::records::register_repair_counts;
pub(crate) use self::scrub::Scrubber;
pub(crate) use self::source::RepairSource;
