//! Deprecated aliases of renamed items.

use std::path::Path;

use env::Disk;

use crate::{Result, Writer, stage_checksums};

/// Deprecated alias of [`stage_checksums`].
///
/// # Errors
/// As [`stage_checksums`].
#[deprecated(note = "renamed to `stage_checksums`")]
pub fn announce(disk: &dyn Disk, successor: &Path, checksums: &Path) -> Result<()> {
    stage_checksums(disk, successor, checksums)
}

impl Writer {
    /// Deprecated alias of [`stage_checksums`](Self::stage_checksums).
    ///
    /// # Errors
    /// As [`stage_checksums`](Self::stage_checksums).
    #[deprecated(note = "renamed to `stage_checksums`")]
    pub fn announce(&self, disk: &dyn Disk, checksums: &Path) -> Result<()> {
        self.stage_checksums(disk, checksums)
    }

    /// Deprecated alias of [`promote_checksums`](Self::promote_checksums).
    ///
    /// # Errors
    /// As [`promote_checksums`](Self::promote_checksums).
    #[deprecated(note = "renamed to `promote_checksums`")]
    pub fn succeed(&self, disk: &dyn Disk, checksums: &Path) -> Result<()> {
        self.promote_checksums(disk, checksums)
    }

    /// Deprecated alias of [`unstage_checksums`](Self::unstage_checksums).
    #[deprecated(note = "renamed to `unstage_checksums`")]
    pub fn withdraw(self, disk: &dyn Disk, checksums: &Path) {
        self.unstage_checksums(disk, checksums);
    }
}
