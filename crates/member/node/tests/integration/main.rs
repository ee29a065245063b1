//! Members and clusters in one process, on simulated disks and an in-memory network.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod admission;
mod agreement;
mod auditing;
mod bootstrap;
mod causes;
mod claims;
mod cluster;
mod digests;
mod durability;
mod expiry;
mod follower;
mod forwarded_renewals;
#[cfg(debug_assertions)]
mod jobs;
mod learner_limits;
mod lease_clock;
mod limits;
mod member;
mod old_database;
mod overlap;
mod purge;
mod quorum;
mod received;
mod reconfiguration;
mod removal;
mod renewals;
mod repair;
mod replaced_directory;
mod start_checks;
mod start_verdicts;
mod support;
mod tokens;
mod unfit_copies;
mod unused_snapshots;
mod waits;
mod watch_feed;
mod watch_lag;
mod watches;
mod wiped;
