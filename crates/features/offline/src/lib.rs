//! Databases and data directories that no member has open: verifies them, and builds them from a
//! snapshot or a continuous backup. `etcdutl` and the server's restore share this code.
//!
//! `database` opens and verifies a file, `continuous` builds a database from a backup, and `restore`
//! makes a member of a database. All calls block.
//!
//! Invariants: a file that fails verification is not modified; a call that fails leaves nothing
//! partial, and removes only what it created.

pub mod access;
mod archive;
pub mod continuous;
pub mod database;
#[cfg(test)]
mod database_test;
pub mod digest;
pub mod error;
pub mod live_keys;
pub mod lock;
pub mod member_dir;
pub mod origin;
pub mod progress;
pub mod raft_log;
pub mod restore;
