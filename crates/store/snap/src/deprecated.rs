//! Deprecated aliases of renamed items.

use std::path::PathBuf;

use types::Index;

use crate::{Result, Snapshots};

impl Snapshots {
    /// Deprecated alias of [`discard_after`](Self::discard_after).
    ///
    /// # Errors
    /// As [`discard_after`](Self::discard_after).
    #[deprecated(note = "renamed to `discard_after`")]
    pub fn discard_behind(&self, index: Index) -> Result<Vec<PathBuf>> {
        self.discard_after(index)
    }
}
