//! The ids and ranges that all layers share, and [`locked`].
//!
//! The crate knows nothing of protobuf or files. [`KeyRange::parse`] resolves the special values of
//! a request's `range_end`, so code that takes a [`KeyRange`] need not know them.

mod id;
mod key_range;
mod mutex;
mod revision;

pub use id::{ClusterId, Index, LeaseId, MemberId, Term};
pub use key_range::{KeyRange, prefix_end};
pub use mutex::{locked, try_locked};
pub use revision::{REVISION_BUMP, RecordKey, Revision};
