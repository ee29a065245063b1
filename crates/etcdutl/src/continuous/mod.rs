//! The commands on a continuous backup (`docs/backup.md`): `snapshot restore URL`, `snapshot list`
//! and `snapshot verify`.
//!
//! `source` reads the store, `point` turns the flags into a target and a timeline, and `replay`
//! builds the database from a full snapshot and logs.
//!
//! Invariants: nothing is written to the store; every object that is used is read to its end, which
//! verifies it; a restore reaches exactly its target, or fails.

pub mod list;
mod point;
mod replay;
mod restore;
mod source;
pub mod verify;

pub use self::restore::{Restore, flags, is_url, refuse_flags};
