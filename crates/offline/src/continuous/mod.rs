//! Builds a database from a continuous backup (`docs/backup.md`).
//!
//! `source` reads the store, `point` finds the timeline of a target, and `replay` builds the database
//! from a full snapshot and logs. `newest` chooses the point of a restore without an operator.
//!
//! Invariants: nothing is written to the store; every object that is used is read to its end, which
//! verifies it; a restore reaches exactly its target, or fails.

pub mod newest;
pub mod point;
pub mod replay;
mod restore;
pub mod source;

pub use self::restore::Restore;
