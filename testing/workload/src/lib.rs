//! A workload: clients that keep a cluster busy and record what they observe for [`checker`].
//!
//! [`Load::start`] starts key-value clients, lease clients, watches on every member, and a client
//! that compacts and compares hashes. A seed determines what they do; the timing depends on the
//! cluster. [`Load::finish`] waits for quiescence and returns the [`Recording`]. [`Api`] is the
//! connection that the clients use.
//!
//! For tests only. Independent of processes and faults: members are addresses, and the test reports
//! restarts ([`Load::restarted`]).
//!
//! Invariants: no call is sent twice; an uncertain outcome is recorded as unknown; every value put
//! is unique within its recording.

mod api;
mod compactor;
mod finish;
mod kv;
mod lease_client;
mod load;
mod send;
mod session;
mod shared;
mod watcher;

pub use api::Api;
pub use compactor::CompactionPoint;
pub use load::{Load, Plan, Recording};
pub use send::Failure;
