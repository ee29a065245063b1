//! The lines of `--audit-log`, without I/O.
//!
//! A [`Call`] collects one line while its request is served, and queues it in the [`Log`]. The log
//! keeps a proposed call until its entry is applied, so the line has the true result even if the
//! client has left. `exporters` writes and searches the files.
//!
//! Invariants: no method waits for the destination; only the line of the call that made a revision
//! has `revision`, and its writes are that revision's events; a line is printable text below
//! [`LINE_BYTES_MAX`]; a dropped line is counted.

mod authors;
mod call;
mod execution;
mod fields;
mod log;

#[cfg(test)]
mod log_test;

pub use authors::{Authors, REVISIONS_MAX, author_name, author_time};
pub use call::{Call, Guard, Outcome};
pub use fields::{Fields, LINE_BYTES_MAX, RevisionField};
pub use log::Log;
