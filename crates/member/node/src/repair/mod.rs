//! A running member's part in repairs.
//!
//! `scrub` looks for corruption, which the next start repairs (`startup/src/repair`). `source` serves
//! the data that a peer's repair needs.

mod scrub;
mod source;

pub(crate) use self::scrub::Scrubber;
pub(crate) use self::source::RepairSource;
