//! Shared by the cluster tests: a cluster under load, leader and membership queries, downgrades,
//! and the outages that excuse client errors.

mod leader;
mod loopback;
mod membership;
mod outages;
mod scenario;
mod unhealthy;
mod versions;

pub use leader::{leader, wait_for_leader};
pub use loopback::{started, stopped};
pub use membership::{Listed, Membership};
pub use outages::{Outages, kinds};
pub use scenario::{RunResult, Scenario, StopMode, Stopped, assert_no_mismatch, wait_for_calls};
pub use unhealthy::{CatchUp, Unhealthy};
pub use versions::{
    enable_downgrade, wait_for_any_version, wait_for_downgrade_to_finish, wait_for_version,
};
