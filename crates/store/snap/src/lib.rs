//! A member's snapshot directory (docs/dev/formats/snapshot.md): `.snap` files, the membership
//! stored in a raft snapshot's data, and databases received from a peer.
//!
//! * [`Snapshots`]: saves and loads `.snap` files, receives and installs `.snap.db` files, and
//!   purges both.
//! * [`v2store`]: the membership as JSON, as etcd 3.5 and 3.6 expect it.
//!
//! This crate is independent of raft, the WAL and the database format.
//!
//! Invariants: a file under its final name is complete and durable when the call that created it
//! returns; a database is never held in memory; corrupt bytes cause an error or a `.broken` file,
//! never a panic.

mod database;
mod error;
mod file;
mod name;
mod snapshots;
pub mod v2store;

pub use database::{DatabaseWriter, Received};
pub use error::{Error, Result};
pub use name::SnapName;
pub use snapshots::{Broken, Loaded, Purge, Saved, Snapshots};
