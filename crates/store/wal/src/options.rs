//! WAL options.

use std::path::Path;
use std::sync::Arc;

use env::{Clock, Disk};
use types::Index;

use crate::durable_offsets::DurableOffsets;
use crate::error::Result;
use crate::segment::{Fill, SEGMENT_BYTES};

/// The settings of a WAL. Cheap to clone: the clock is shared.
#[derive(Clone)]
pub struct Options {
    /// Used only to time writes and syncs.
    pub clock: Arc<dyn Clock>,
    /// The size in bytes at which a new segment is cut. Only tests change it from
    /// [`SEGMENT_BYTES`].
    pub segment_bytes: u64,
    /// How [`PrepareJob`](crate::PrepareJob) preallocates segments.
    pub fill: Fill,
    /// Whether writes are made durable.
    pub durability: Durability,
    /// The maximum bytes of entries that [`Wal::open`](crate::Wal::open) keeps in memory. Older
    /// entries are available through [`Wal::read`](crate::Wal::read).
    pub entries_bytes_max: u64,
    /// The highest index known to have been in the WAL. A WAL that ends before it has lost
    /// acknowledged entries, and [`Wal::open`](crate::Wal::open) fails without modifying it.
    pub needed: Index,
    /// Whether to record durable offsets, which distinguish a lost tail from a torn write.
    pub marking: Marking,
}

impl Options {
    /// Returns etcd's settings.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            segment_bytes: SEGMENT_BYTES,
            fill: Fill::Reserve,
            durability: Durability::Synced,
            entries_bytes_max: u64::MAX,
            needed: Index(0),
            marking: Marking::Off,
        }
    }

    /// Opens the durable offsets of the WAL in `dir`, if they are enabled.
    pub(crate) fn open_durable_offsets(
        &self,
        disk: &dyn Disk,
        dir: &Path,
    ) -> Result<Option<DurableOffsets>> {
        let are_kept = self.marking == Marking::On && self.durability == Durability::Synced;
        if !are_kept {
            return Ok(None);
        }
        DurableOffsets::open(disk, dir).map(Some)
    }
}

/// Whether a side file records how far the segments were synced.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Marking {
    /// The file is neither read nor written.
    #[default]
    Off,
    /// The file is maintained, unless syncs are disabled.
    On,
}

/// Whether writes are made durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Durability {
    /// Writes are synced before they are acknowledged.
    #[default]
    Synced,
    /// Writes are never synced: flushed records survive a process crash but not a power loss
    /// (`--unsafe-no-fsync`).
    UnsafeNoSync,
}
