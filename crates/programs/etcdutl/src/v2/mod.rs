//! The commands that deal with the v2 store, which is not in the database but in the raft snapshot
//! and the WAL entries after it.
//!
//! `check` looks for v2 data in those, and `backup` copies them, with
//! `backup_database` for the v3 data.

pub mod backup;
mod backup_database;
pub mod check;
