//! Checks that what clients observed of a cluster satisfies etcd's guarantees.
//!
//! [`check`] takes a [`History`] and returns a [`Report`] with every [`Violation`]. Revisions give
//! the order of all operations, so no search is needed: each acknowledged write is placed at its
//! revision, and each read after the revision in its header. Every response is then compared with
//! the state at its position, and the revision order with real-time order. Watch events show
//! whether calls with an unknown outcome took effect. The cost is O(n log n) in operations and
//! events, with events counted once per watch.
//!
//! Reports number the guarantees as follows:
//!
//! - Key-value: G1 durable, G2 strictly serializable, G3 atomic, G4 stale but never wrong, G5
//!   monotonic revisions.
//! - Watch: W1 ordered, W2 unique, W3 no gaps, W4 atomic, W5 resumable or explicitly cancelled, W6
//!   bookmarks, W7 exactly the requested events.
//! - Lease: L1 keys are deleted together and not before the TTL, L2 the deadline is only ever
//!   extended, L3 only a live lease is renewed.
//!
//! [`Calls`] generates calls that exercise these checks, and [`shapes`] every shape of transaction.
//! [`AuditedWrites`] compares an audit log with the events.
//!
//! Pure: no I/O, clock or threads. Independent of servers, connections and faults.

mod audit;
mod calls;
mod check;
mod evaluate;
mod history;
mod key_cache;
mod leases;
mod log;
mod members;
mod order;
mod place;
mod refusals;
mod report;
pub mod shapes;
mod store;
mod times;
mod watches;

pub use audit::AuditedWrites;
pub use calls::{Calls, unchanged_since};
pub use check::{check, check_with_restored};
pub use history::{
    Base, Call, Final, Hash, Header, History, Member, Operation, Outcome, RecordedResponse,
    Refusal, Reply, Time, Watch,
};
pub use report::{Counts, Kind, Report, Violation};
