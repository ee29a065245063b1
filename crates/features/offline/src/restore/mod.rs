//! Makes the data directory of one member of a new cluster from a database
//! (`docs/dev/formats/snapshot.md`).
//!
//! `cluster` derives the members, `contents` writes the database, `raft_state` the WAL and the raft
//! snapshot, and `staging` keeps them out of sight until all are durable. `wal_tail` adds the writes
//! that a member's own database lacks, through `state`. `fingerprint` ties the IDs to the data, and
//! `clock_floor` keeps a sole member's second restore above its first.

pub mod alarms;
mod clock_floor;
mod cluster;
mod contents;
mod fingerprint;
pub mod note;
mod raft_state;
mod staging;
mod state;
pub mod wal_tail;

pub use self::clock_floor::bump_to_floor;
pub use self::cluster::NewCluster;
pub use self::contents::{copy_verified, open_copy, put, replace_members, verify_pages};
pub use self::fingerprint::fingerprint;
pub use self::raft_state::{add_entry, v2_member};
pub use self::staging::{Destination, Staging};
pub use self::state::{State, without_foreign};
use crate::database::Summary;
use crate::error::Result;
use crate::progress::check_interrupt;

/// Makes a member of the staged database, raises its revision by `bump`, and moves it into place.
pub fn publish(staging: Staging, summary: Summary, cluster: &NewCluster, bump: u64) -> Result<()> {
    contents::rewrite(&staging.member, summary, cluster, bump)?;
    alarms::record(&staging.member)?;
    raft_state::write(cluster, &staging.wal, &staging.member.snap())?;

    // After this check, a signal no longer undoes the restore.
    check_interrupt()?;
    staging.publish()
}
