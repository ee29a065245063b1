//! Locks and elections on a store in memory, against a plain queue of their sessions.

#![allow(clippy::unwrap_used)]

mod elections;
mod locks;
mod schedule;
mod store;
