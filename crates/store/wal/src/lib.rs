//! The write-ahead log: etcd's segmented files of raft entries, hard states and snapshot records,
//! byte for byte compatible with Go etcd 3.4 to 3.7 (docs/dev/formats/wal.md).
//!
//! * [`Wal`]: creates or opens a WAL, appends in batches, cuts new segments and reads entries back.
//! * [`read_only`], [`verify`], [`valid_snapshot_entries`], [`records`]: read-only access.
//! * [`CommittedReader`]: reads committed entries beside the writer.
//! * [`sync_and_evict_tail`], [`repair`], [`replace`], [`purge`], [`exists`]: directory
//!   maintenance.
//!
//! Of raft, this crate knows only what must be synced; of snapshots, only their position. It starts
//! no threads: work that may run elsewhere is a job ([`PrepareJob`], [`ReadJob`]) that owns its
//! inputs and uses only [`env::Disk`].
//!
//! Invariants: records that [`Wal::flush`] made durable are read back after any crash, in order and
//! without gaps; nothing is written after a write or sync error; no file content can make this
//! crate panic or allocate more than the file's size.
//!
//! ```
//! use std::sync::Arc;
//! use env::{RealClock, RealDisk};
//! use proto::raftpb::{Entry, HardState};
//! use proto::walpb::Snapshot;
//! use wal::{Options, Sync, Wal};
//!
//! # fn main() -> wal::Result<()> {
//! # let dir = std::env::temp_dir().join(format!("wal-doc-{}", std::process::id()));
//! let options = Options::new(Arc::new(RealClock::new()));
//! let mut wal = Wal::create(Arc::new(RealDisk), &dir, b"metadata", options.clone())?;
//! let entry = Entry { term: 1, index: 1, ..Entry::default() };
//! wal.append(Some(HardState { term: 1, vote: 7, commit: 0 }), &[entry.clone()])?;
//! wal.flush(Sync::Skippable)?;
//! wal.close()?;
//!
//! let (_wal, contents) = Wal::open(Arc::new(RealDisk), &dir, &Snapshot::default(), options)?;
//! assert_eq!(contents.entries, [entry]);
//! # std::fs::remove_dir_all(dir).ok();
//! # Ok(())
//! # }
//! ```

mod batch;
mod check;
mod clean_shutdown;
mod committed;
pub mod copies;
mod create;
mod durable_offsets;
mod entries;
mod error;
mod frame;
mod kind;
mod log;
mod name;
mod open;
mod options;
mod positions;
mod purge;
mod read;
mod record;
mod record_repair;
mod repair;
mod scan;
mod segment;
mod snapshots;
mod zeros;

pub use check::CheckJob;
pub use clean_shutdown::is_written_by_another;
pub use committed::CommittedReader;
pub use create::{finish_replace, is_replace_unfinished, replace};
pub use durable_offsets::NAME as DURABLE_OFFSETS_FILE;
pub use entries::EntryId;
pub use error::{Error, Result};
pub use kind::Kind;
pub use log::{Flushed, Sync, Wal};
pub use name::{SegmentName, exists};
pub use open::sync_and_evict_tail;
pub use options::{Durability, Marking, Options};
pub use purge::{purge, purge_before, segments_from};
pub use read::ReadJob;
pub use record::{Position, Record, Records};
pub use record_repair::{Damaged, find_damaged};
pub use repair::{Repaired, repair};
pub use scan::{Contents, find_metadata, read_only, records, records_from, verify};
pub use segment::{Fill, PREALLOCATION_SEGMENTS, PrepareJob, Prepared, SEGMENT_BYTES};
pub use snapshots::{Standing, snapshot_entries, snapshot_entries_from, valid_snapshot_entries};
