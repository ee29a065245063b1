//! The record of a member's background jobs: when each last succeeded, and whether it has panicked.
//!
//! [`Job::attempt`] catches a panic, logs it, and returns the pause before the next attempt. The
//! caller then restarts the job, or stops the member. [`Jobs`] lists the jobs for the metrics and
//! for `etcdctl doctor`. This crate starts no task or thread, and does not sleep.
//!
//! Invariant: every panic that is caught is also logged and counted.

#[cfg(debug_assertions)]
mod injection;
mod job;
mod list;

pub use job::{Job, JobSpec, JobStatus, Panic};
pub use list::Jobs;
