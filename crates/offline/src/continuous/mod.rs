//! Builds a database from a continuous backup (`docs/backup.md`).
//!
//! `source` reads the store, `point` finds the timeline of a target, and `replay` builds the database
//! from a full snapshot and logs.
//!
//! Invariants: nothing is written to the store; every object that is used is read to its end, which
//! verifies it; a restore reaches exactly its target, or fails.

pub mod point;
pub mod replay;
mod restore;
pub mod source;

pub use self::restore::Restore;
