//! The rules of `etcdctl doctor` and of the console's overview: [`Facts`] in, a [`Report`] out.
//!
//! The caller gathers the facts. `etcdctl` queries every member; the console has the report of its
//! own member, which includes a view of the peers. Of a Go member, only the status and the metrics
//! are known.
//!
//! Invariants: there is no I/O and no clock; a missing fact never causes a finding, and is listed
//! as [`Unchecked`]; all text in a report is printable; the names of findings are stable.

mod facts;
mod metrics;
mod observation;
mod report;
mod rules;

pub use facts::{Facts, Hash, Member, State, label};
pub use metrics::Metrics;
pub use observation::Observation;
pub use report::{Finding, Report, Severity, Unchecked};
pub use rules::{QUOTA_CRITICAL_PERCENT, QUOTA_WARNING_PERCENT, examine, percent};
