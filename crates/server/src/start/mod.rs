//! From a configuration to a running member, and from there to its exit or its restart.
//!
//! `supervisor` runs one `instance` after another. `Instance::start` lists the `steps` of a start, and
//! the optional `features` hang off those steps. `member` opens the member, after `joining` if it has
//! `--join` or restores itself. `unopened` serves the listeners during a join or a repair, and
//! while `replaced_directory` delays an exit.

mod bootstrap_defrag;
mod deleted_mount;
pub mod features;
pub mod instance;
pub mod joining;
mod member;
mod replaced_directory;
pub mod root_password;
pub mod runtimes;
pub mod startup_log;
mod steps;
pub mod supervisor;
mod takeover_flags;
pub mod unopened;
