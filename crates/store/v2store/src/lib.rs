//! etcd's v2 store: a tree of keys and directories in memory, with TTLs, watchers and a history of
//! events (`docs/dev/formats/v2store.md`). Go etcd 3.5 is the reference.
//!
//! [`Store::apply`] executes a [`Request`]. [`Store::save`] and [`Store::load`] convert the store
//! to and from the data of a raft snapshot. The store also holds the cluster's [`Membership`].
//!
//! The crate does no I/O and reads no clock. All times are nanoseconds since 1970, and the current
//! time, which callers pass in, affects only the remaining TTL that an event reports.
//!
//! Invariants: the same requests in the same order give the same tree and indexes as in Go etcd;
//! each change takes the next index and adds one event to the history; the store never recurses
//! over the depth of the tree.

mod cluster;
mod error;
mod event;
mod history;
mod json;
mod path;
mod request;
mod stats;
mod store;
mod tree;
mod watch;

pub use cluster::{Member, Membership};
pub use error::{Code, Error, Malformed};
pub use event::{Action, Event, Node};
pub use path::{CLUSTER_PREFIX, DEPTH_MAX, KEYS_PREFIX, check_path};
pub use request::{Method, Request, lossy};
pub use stats::Stats;
pub use store::Store;
pub use watch::Watcher;
