//! Continuous backup: full snapshots and committed raft entries in an object store
//! (`docs/dev/formats/backup.md`).
//!
//! * [`layout`] names the objects and encodes their contents.
//! * [`store`] is the store's interface, and its implementation for `file://` and `s3://`.
//! * [`Catalog`] finds the objects that restore a point.
//! * [`newest`] chooses among several timelines.
//!
//! The `uploader` crate writes the objects.
//!
//! Invariants: of a timeline, only the head is ever overwritten; each log names the entry that it
//! continues by a digest, so entries of two histories never join.
#![cfg_attr(not(feature = "remote"), allow(dead_code, reason = "`Service` is the only caller"))]

mod catalog;
mod hash;
pub mod layout;
pub mod newest;
mod restore_error;
mod settings;
pub mod store;

pub use catalog::{Catalog, Plan, Range, Target};
pub use hash::StateHash;
pub use restore_error::RestoreError;
pub use settings::Settings;
