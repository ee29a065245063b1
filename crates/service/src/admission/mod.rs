//! Shares a member's resources between its client connections.
//!
//! A [`FairQueue`] is a semaphore at which connections take turns. A [`RequestBudget`] bounds the
//! memory of requests, each of which has a [`Claim`] on it.

mod budget;
mod claim;
mod fair;

pub(crate) use self::budget::Account;
pub use self::budget::{RequestBudget, SMALL_REQUEST_BYTES};
pub use self::claim::{CALL_BYTES, Claim};
pub use self::fair::{FairQueue, Permit, Turn};
