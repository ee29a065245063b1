//! The rules of `etcdctl doctor` and of the console's overview: [`Facts`] in, a [`Report`] out.
//!
//! Healthy means that the members hold the same data, that any one of them can be stopped and started
//! again, and that any voter can lead.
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
mod shell;

pub use facts::{Cause, Facts, Hash, LEADER_PRIORITY, Member, Presented, State, View, label};
pub use metrics::{HeldBack, Metrics};
pub use observation::{DiskShortage, NoCheck, Observation, disk_free, disk_shortage};
pub use report::{Finding, Remedy, Report, Severity, Unchecked};
pub use rules::{QUOTA_COLUMNS, RotationStep, is_safe_to_rotate, quota_cells, quota_notes};
pub use rules::{
    QUOTA_CRITICAL_PERCENT, QUOTA_WARNING_PERCENT, backup_facts, backup_state, backups_are_split,
    examine, lacks_quorum, percent,
};
pub use shell::quote;
