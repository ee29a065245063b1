//! Everything that runs before a member's threads do.
//!
//! [`assemble`] is the sequence. It has `bootstrap` open or create the files, and `repair` replace
//! those that are corrupt or that an operator wants resynced.

mod assemble;
mod bootstrap;
mod first_start_check;
mod repair;

pub(crate) use self::assemble::{Assembled, assemble};
pub use self::bootstrap::{Remedy, check_join_version, has_stale_takeover_flags, is_first_start};
pub(crate) use self::bootstrap::{copied, log_remedy};
pub use self::first_start_check::check_first_start;
