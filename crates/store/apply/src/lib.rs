//! The only writer of the replicated state: entries in, results and effects out.
//!
//! [`Applier`] owns the store, leases, users, members, alarms and the [`V2`] store, and applies
//! entries in raft log order. Work for other components is returned as [`Effect`]s; readers get a
//! [`View`].
//!
//! Applying is deterministic: it uses no clock, randomness, hash map order or request context, and
//! does not branch on this member's own version. The member-local inputs are the [`Settings`], and
//! the time from which v2 events count their TTLs, which changes only responses. A rejected request
//! is a normal result and counts as applied.
//!
//! Invariants: entries are applied in order and exactly once; `view.index` is the last entry whose
//! effects the view shows; the configuration here equals raft's own at the same index.

mod alarm;
mod alarms;
mod applied;
mod applier;
#[cfg(test)]
mod applier_test;
mod auth;
mod cluster;
mod content;
mod digest;
mod kv;
mod lease;
mod notice;
mod permission;
mod quick;
mod quota;
mod replay;
mod request;
pub mod snapshot_data;
mod v2;
mod view;

pub use alarms::Alarms;
pub use applied::{Applied, Effect, RESPONSE_BYTES_MAX, Response};
pub use applier::{Applier, Error, Parts, Settings, Waiter};
pub use content::{V2Entry, check};
pub use digest::{Digest, DigestLog, Digests};
pub use notice::{ChangedUser, Notice};
pub use quota::{NestedCost, Quota, put_cost, txn_cost};
pub use replay::{BadEntry, Replayed};
pub use v2::V2;
pub use view::View;
