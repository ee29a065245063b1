//! The ids and ranges that all layers share, and [`locked`].
//!
//! The crate knows nothing of protobuf or files.
//!
//! Invariant: a [`KeyRange`] is parsed once, at the API boundary ([`KeyRange::parse`]); no later
//! layer sees raw `range_end` bytes.

mod id;
mod key_range;
mod mutex;
mod revision;

pub use id::{ClusterId, Index, LeaseId, MemberId, Term};
pub use key_range::{KeyRange, prefix_end};
pub use mutex::locked;
pub use revision::{RecordKey, Revision};
