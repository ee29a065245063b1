//! Flow control: shares a member between its client connections, without I/O or a clock.
//!
//! The [`MemoryPlan`] sizes every [`Budget`]. Whatever connections wait for is a [`Pool`], at which
//! they take turns. The [`Controller`] sizes the pool of proposals. A [`RequestBudget`] bounds the
//! memory of requests, each of which has an [`Allotment`] of it. [`quota`] shares the store between
//! key prefixes. A [`Condition`] is a wait for what no pool can count.

pub mod quota;

mod allotment;
mod condition;
mod controller;
mod metrics;
mod plan;
mod pool;
mod requests;
#[cfg(test)]
mod store_buffer_test;
#[cfg(test)]
mod waits_test;
mod window;

pub use allotment::{Allotment, CALL_BYTES};
pub use condition::Condition;
pub use controller::{Admission, Controller, Demand, WATCH_LAG_MIN};
pub use metrics::register_metrics;
pub use plan::{Budget, MemoryPlan};
pub use pool::{Capacity, ConnectionId, Permit, Pool, Turn};
pub use requests::{Account, RequestBudget, SMALL_REQUEST_BYTES};
pub use window::{ENTRY_BYTES, WINDOW_BYTES};
