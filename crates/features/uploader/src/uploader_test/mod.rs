//! Tests of the uploader's decisions, round by round, on one member and a store in memory.
//!
//! A test edits the store to play other uploaders. The simulator's `backup_test` runs whole clusters.

mod checks;
mod encryption;
pub mod fixture;
mod forks;
mod handover;
mod jobs;
mod listings;
mod log_checks;
mod logins;
mod lost_store;
pub mod member;
mod month;
mod newest;
mod retention;
mod rounds;
mod slow_store;
mod status;
mod store;
mod timelines;
