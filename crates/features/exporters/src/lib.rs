//! What a process exports about itself besides metrics: rotated log files, the audit log, the
//! systemd journal, CPU profiles and OpenTelemetry traces.
//!
//! Does not know flags, listeners or etcd's API. The use of the `pprof` and `opentelemetry` crates
//! stays inside this crate.
//!
//! Invariants: apart from the log's queues, nothing here runs unless its flag is set; a collector or
//! a log output that fails never fails a request.

mod audit_files;
mod journal;
mod log_jobs;
mod log_queue;
mod profiles;
mod rotation;
mod traces;

pub use audit_files::{AuditSearch, AuditWriter};
pub use journal::{JOURNAL_SOCKET, Journal};
pub use log_jobs::log_jobs;
pub use log_queue::LogQueue;
pub use profiles::{PPROF_PATH, Profiles};
pub use rotation::RotatingFile;
pub use traces::{CallSpan, Tracer};
