//! The Lock and Election services: the algorithms of `concurrency`, run on a [`Service`].
//!
//! They have exactly the caller's permissions. As in Go, which runs them on an internal client,
//! etcd's errors lose their code and are returned as `Unknown`. The exceptions are a waiter on a
//! member that goes out of service, which clients can move to another member, and a quota's
//! refusal.
//!
//! [`Service`]: crate::Service

mod election;
mod lock;
mod store;

pub use election::{campaign, leader, observe, proclaim, resign};
pub use lock::{lock, unlock};
