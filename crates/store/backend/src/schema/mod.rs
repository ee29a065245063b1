//! The database schema: every bucket, every row's key and value, and the migrations between
//! versions (docs/dev/formats/schema.md).
//!
//! There is one module per kind of row. They only encode and decode bytes, independently of storage
//! and callers. The JSON in `members` rows belongs to the `membership` crate, and the records of
//! the `key` bucket to the `mvcc` crate; their keys are [`types::RecordKey`].
//!
//! Invariants: `decode(encode(x)) == x`; every encoding matches Go's byte for byte, because
//! `Maintenance.Hash` covers the stored bytes.

mod bucket;
mod malformed;

pub mod alarm;
pub mod auth;
pub mod cluster;
pub mod compact_revision;
pub mod conf_state;
pub mod consistent_index;
pub mod lease;
pub mod member;
pub mod migration;
pub mod role;
pub mod storage_version;
pub mod term;
pub mod user;

pub use bucket::Bucket;
pub use malformed::Malformed;
