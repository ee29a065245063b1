//! Builds a database from a continuous backup (`docs/backup.md`).
//!
//! `source` reads the store, `point` finds the timeline of a target, and `replay` builds the database
//! from a full snapshot and logs. `automatic` is the restore that a member runs by itself.
//!
//! Invariants: no timeline is written to; every object that is used is read to its end, which
//! verifies it; a restore reaches exactly its target, or fails.

mod automatic;
pub mod point;
pub mod replay;
mod restore;
pub mod source;

pub use self::automatic::restore_newest;
pub use self::restore::Restore;
