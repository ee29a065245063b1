//! Lease deadlines. Unlike the leases themselves they are not replicated: only the leader has them.

use std::sync::{Mutex, MutexGuard};

use lease::Deadlines;
use startup::Options;
use types::{locked, try_locked};

/// The deadlines, shared by apply (grants and revocations), raft (demotion) and the lease service.
pub(crate) struct LeaseDeadlines(Mutex<Deadlines>);

impl LeaseDeadlines {
    pub(crate) fn new(options: &Options) -> Self {
        let limits = &options.limits;
        Self(Mutex::new(Deadlines::new(lease::Options {
            checkpoint_interval: options
                .lease_checkpoints
                .then_some(limits.lease_checkpoint_interval),
            ..lease::Options::default()
        })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Deadlines> {
        locked(&self.0)
    }

    /// For a thread that carries heartbeats. A promotion or a list holds the lock for all leases.
    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, Deadlines>> {
        try_locked(&self.0)
    }
}
