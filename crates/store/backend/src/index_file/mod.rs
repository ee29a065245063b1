//! The index file: what a start needs from the records and the pages, without reading them
//! (`docs/dev/formats/side-files.md`).
//!
//! ```text
//! header | the key index at some revision | journal: what each later commit changed
//! ```
//! A [`Draft`] is written on any thread, and [attached](crate::Committer::attach_index) on the
//! commit thread, which from then on appends to its journal. [`IndexFile::open`] reads the file
//! back. The encoding of keys belongs to the caller.
//!
//! Invariants: a commit is in the journal before its meta page is written; a file is used only if
//! its journal leads to exactly the database's pages, so that nothing has to invalidate it; no
//! error here is fatal.

mod draft;
mod frames;
mod journal;
mod saved;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use env::Disk;
use types::RecordKey;

pub use draft::Draft;
pub use journal::IndexFileSize;
pub(crate) use journal::{Journal, JournalStatus};
pub(crate) use saved::Resumed;
pub use saved::Saved;

use crate::Sizes;

/// Appends what the key index needs of a record. Returns `false` if the record is malformed.
pub type Summarize = fn(RecordKey, &[u8], &mut Vec<u8>) -> bool;

/// Why an index file cannot be used or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// There is no file.
    #[error("the file does not exist")]
    Missing,
    /// The file cannot be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A checksum or the content is wrong, or the file has another format.
    #[error("the file is corrupt at offset {0}")]
    Corrupt(u64),
    /// The journal does not lead to the database's state.
    #[error("the database was changed or replaced, or the journal is corrupt")]
    Stale,
    /// The key index and the records differ until a compaction has finished.
    #[error("a compaction or a replacement of the database intervened")]
    Interrupted,
    /// The caller gave up.
    #[error("the member is stopping")]
    Cancelled,
    /// The file would leave too little disk space.
    #[error("the disk is nearly full")]
    NoSpace,
    /// The journal is too long to be worth replaying.
    #[error("the journal has reached its limit")]
    JournalFull,
    /// The database has no page checksums, too many pages, or a malformed record.
    #[error("the database cannot be described")]
    Unsupported,
    /// The database cannot be read.
    #[error(transparent)]
    Database(#[from] crate::Error),
}

/// The result of an operation on an index file.
pub type Result<T> = std::result::Result<T, Error>;

/// The location of a database's index file. Cheap to clone.
#[derive(Clone)]
pub struct IndexFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    sizes: Sizes,
}

impl IndexFile {
    /// `sizes` are the database's, and receive the [size of the file](Sizes::index_file). The path
    /// must not be in the database's directory, which etcd inspects.
    #[must_use]
    pub const fn new(disk: Arc<dyn Disk>, path: PathBuf, sizes: Sizes) -> Self {
        Self { disk, path, sizes }
    }

    /// Removes the file, if possible, so that the next start scans the database.
    pub fn remove(&self) {
        let _ = self.disk.remove_file(&self.path);
    }

    /// Removes an unfinished [`Draft`], if possible.
    pub fn remove_draft(&self) {
        let _ = self.disk.remove_file(&self.draft_path());
    }

    /// Fails unless `bytes` of disk space are available.
    ///
    /// # Errors
    /// [`Error::NoSpace`].
    pub fn check_space(&self, bytes: u64) -> Result<()> {
        // A failed query does not mean that the disk is full.
        let available = self.path.parent().and_then(|dir| self.disk.available(dir).ok());
        if available.is_some_and(|left| left < bytes) { Err(Error::NoSpace) } else { Ok(()) }
    }

    fn draft_path(&self) -> PathBuf {
        self.path.with_added_extension("tmp")
    }
}
