//! Locks and elections: the queues of `concurrency`, with keys whose lifetimes follow Rust values.

mod election;
mod guard;
mod place;
mod ticket;

pub use election::Observer;
pub use guard::{LeaderGuard, LockGuard};
pub(crate) use place::Places;
