//! Configuration changes as pure functions: a configuration and a change yield the next
//! configuration or an error.
//!
//! The module depends on neither the log nor replication progress. The rules are those of
//! etcd-raft's package `confchange` (Raft thesis 4.1 and 4.3). Code that applies committed entries
//! needs only [`apply_to_conf_state`].
//!
//! Invariant: every returned [`Config`] satisfies that type's invariants.

mod change;
mod entry;
mod restore;

use proto::raftpb::{ConfChangeV2, ConfState};

use crate::tracker::Config;

pub use change::{AutoLeave, Changed, enter_joint, leave_joint, simple};
pub use entry::{ConfChangeEntry, joint_transition, leaves_joint};
pub use restore::restore;

/// Why a configuration change is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The change enters a joint configuration, but the configuration is already joint.
    #[error("config is already joint")]
    AlreadyJoint,
    /// A configuration without voters cannot become joint.
    #[error("can't make a zero-voter config joint")]
    NoVoters,
    /// The change leaves a joint configuration, but the configuration is not joint.
    #[error("can't leave a non-joint config")]
    NotJoint,
    /// A simple change is not allowed until the joint configuration is left.
    #[error("can't apply simple config change in joint config")]
    SimpleInJoint,
    /// The change would leave no voters.
    #[error("removed all voters")]
    RemovedAllVoters,
    /// The majorities before and after the change might not overlap.
    #[error("more than one voter changed without entering joint config")]
    TooManyVoters,
    /// A persisted or received configuration is inconsistent.
    #[error("inconsistent conf state")]
    InvalidConfState,
    /// An entry's data does not decode as the change that its type names.
    #[error("malformed configuration change")]
    Malformed,
}

/// Applies a change, choosing among [`simple`], [`enter_joint`] and [`leave_joint`] as etcd-raft
/// does.
///
/// # Errors
/// If the change is invalid for this configuration.
pub fn apply(config: &Config, change: &ConfChangeV2) -> Result<Changed, Error> {
    if leaves_joint(change) {
        leave_joint(config)
    } else if let Some(auto_leave) = joint_transition(change) {
        enter_joint(config, auto_leave, &change.changes)
    } else {
        simple(config, &change.changes)
    }
}

/// Like [`apply`], on the form that is stored in snapshots and in the database. The lists in the
/// result are sorted.
///
/// # Errors
/// If the configuration is invalid, or the change is invalid for it.
pub fn apply_to_conf_state(state: &ConfState, change: &ConfChangeV2) -> Result<ConfState, Error> {
    Ok(apply(&restore(state)?, change)?.config.conf_state())
}

#[cfg(test)]
#[path = "confchange_test.rs"]
mod tests;
