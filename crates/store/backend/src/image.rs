//! A committed state as a database file, as sent by `Maintenance.Snapshot` and to followers
//! (docs/dev/formats/snapshot.md).

use crate::Result;
use crate::committed::Committed;

/// A sequential reader of a consistent copy of the file, exactly [`Committed::size`] bytes long.
///
/// It prevents reuse of the state's pages, so its owner must make progress or drop it.
pub struct Image {
    inner: bolt::Image,
}

impl Committed {
    /// A copy of the file as of this state, readable while commits continue.
    #[must_use]
    pub fn image(&self) -> Image {
        Image { inner: self.pages().image() }
    }
}

impl Image {
    /// The total size in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.inner.len()
    }

    /// Always `false`: a file has at least its meta pages.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.inner.is_empty()
    }

    /// How many bytes are left.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        self.inner.remaining()
    }

    /// Moves to a byte offset.
    ///
    /// # Panics
    /// If `position` is beyond the end.
    pub fn seek(&mut self, position: u64) {
        self.inner.seek(position);
    }

    /// Fills the buffer with the next bytes, bypassing the page cache, and returns their number. A
    /// read is short only at the end.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.inner.read(&mut buffer[filled..])? {
                0 => break,
                read => filled += read,
            }
        }
        Ok(filled)
    }
}
