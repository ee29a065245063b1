//! Shared by the cluster tests: a cluster under load, leader and membership queries, downgrades,
//! and the outages that excuse client errors.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]
#![allow(dead_code, unused_imports, reason = "each test program uses a part of this")]

mod leader;
mod membership;
mod outages;
mod scenario;
mod versions;

pub use leader::{leader, wait_for_leader};
pub use membership::{Listed, Membership};
pub use outages::{Outages, kinds};
pub use scenario::{RunResult, Scenario, StopMode, Stopped};
pub use versions::{enable_downgrade, wait_for_downgrade_to_finish, wait_for_version};
