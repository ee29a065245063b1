//! The buckets of etcd's database file: writes are buffered in memory and committed in batches, and
//! readers get stable views.
//!
//! There are three roles, on separate threads that do not wait for each other:
//! - The **apply** thread owns the [`Backend`]. It puts records and rows, takes a [`View`] for
//!   readers after each batch of entries, and freezes its writes into a [`CommitJob`]
//!   ([`Backend::freeze`]) whenever a commit is due and none is in flight.
//! - The **commit** thread owns the [`Committer`]. It writes each job to the file: it calls
//!   [`Committer::prepare`], waits for the WAL, and calls [`Committer::finish`]. Each job's
//!   [`Done`] is passed back to [`Backend::committed`].
//! - **Readers** hold [`View`]s and [`Committed`] states, on any thread.
//!
//! This crate is independent of raft and the WAL, does not interpret keys and values, and has no
//! timers.
//!
//! Invariants: rows, applied index, term and conf state are committed atomically; the file is never
//! ahead of the WAL, which the caller ensures by waiting between the phases of a commit; a view
//! never changes.

mod backend;
mod committed;
mod committer;
mod compaction;
mod defrag;
mod error;
mod fingerprint;
mod hash;
mod image;
mod in_place;
pub mod index_file;
mod locations;
mod open;
pub mod persistent_map;
mod position;
mod records;
mod rows;
pub mod schema;
mod sizes;
mod view;

pub use backend::{Backend, CommittedSnapshot, Savepoint, SnapshotRequestId};
pub use bolt::{Buffers, LocatedRead, Location, LocationLimits};
pub use bolt::{KEY_BYTES_MAX, PageId, Sync, checksums_are_foreign, checksums_are_newer};
pub use committed::Committed;
pub use committer::{CommitJob, Committer, Done};
pub use compaction::{Compacted, CompactionStep};
pub use defrag::{Defrag, DefragProgress, space_to_leave};
pub use error::{Error, Result};
pub use fingerprint::Fingerprint;
pub use image::Image;
pub use in_place::HELD_BYTES_MIN;
pub use open::{
    BATCH_BYTES, BATCH_OPERATIONS, BUFFER_BYTES_MAX, CACHE_BYTES, Options, discard_checksums, open,
    open_read_only, open_verified, stage_checksums,
};
pub use position::{Generation, Position};
pub use schema::Bucket;
pub use sizes::Sizes;
pub use view::{Fetch, RecordReader, Records, View};
