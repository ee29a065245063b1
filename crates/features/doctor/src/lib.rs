//! The rules of `etcdctl doctor` and of the console's overview: [`Facts`] in, a [`Report`] out.
//!
//! Healthy means that every voter serves reads, that the members hold the same data, that any one of
//! them can be stopped and started again, and that any voter can lead.
//!
//! [`collect`] gathers the facts. A member that it could not query is known through its peers'
//! reports. Of a Go member, only the status and the metrics are known.
//!
//! Invariants: there is no I/O and no clock; a missing fact is listed as [`Unchecked`], and causes
//! no finding unless a [`RotationStep`] must be confirmed; all text in a report is printable, and
//! quoted in commands; the names of findings are stable.

pub mod collect;
pub mod migration;

mod facts;
mod metrics;
mod observation;
mod report;
mod rules;
#[cfg(test)]
mod scripted;
mod shell;
mod versions;

pub use facts::{
    Cause, Facts, Hash, LEADER_PRIORITY, MISSING_FROM_JOIN, Member, Presented,
    ROOT_PASSWORD_VARIABLE, State, View, is_hidden, label,
};
pub use metrics::{HeldBack, Metrics};
pub use observation::{DiskShortage, NoCheck, Observation, disk_free, disk_shortage, is_local};
pub use report::{Finding, Note, Remedy, Report, Severity, Unchecked};
pub use rules::{Downtime, StopSafety, StopVerdict, before_stop};
pub use rules::{QUOTA_COLUMNS, RotationStep, is_safe_to_rotate, quota_cells, quota_notes};
pub use rules::{
    QUOTA_CRITICAL_PERCENT, QUOTA_WARNING_PERCENT, backup_facts, backups_are_split, examine,
    is_at_connection_limit, lacks_quorum, percent, split_evidence,
};
pub use rules::{RETENTION_PERIOD_MAX, RETENTION_REVISIONS_MAX};
pub use shell::Commands;
