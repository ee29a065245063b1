//! Deprecated aliases of renamed items.

use std::path::Path;

use env::Disk;
use proto::raftpb::Entry;

use crate::{DURABLE_OFFSETS_FILE, Damaged, Result, sync_and_evict_tail};

/// Deprecated alias of [`DURABLE_OFFSETS_FILE`].
#[deprecated(note = "renamed to `DURABLE_OFFSETS_FILE`")]
pub const MARKS: &str = DURABLE_OFFSETS_FILE;

/// Deprecated alias of [`sync_and_evict_tail`].
///
/// # Errors
/// As [`sync_and_evict_tail`].
#[deprecated(note = "renamed to `sync_and_evict_tail`")]
pub fn settle(disk: &dyn Disk, dir: &Path) -> Result<()> {
    sync_and_evict_tail(disk, dir)
}

impl Damaged {
    /// Deprecated alias of [`repair`](Self::repair).
    ///
    /// # Errors
    /// As [`repair`](Self::repair).
    #[deprecated(note = "renamed to `repair`")]
    pub fn mend(&self, disk: &dyn Disk, entries: &[Entry]) -> Result<bool> {
        self.repair(disk, entries)
    }
}
