//! The object store: a blocking interface, and [`Remote`], which implements it for a [`Location`].

#[cfg(feature = "remote")]
mod backend;
#[cfg(feature = "remote")]
mod directory;
#[cfg(feature = "remote")]
mod download;
mod location;
#[cfg(feature = "remote")]
mod remote;
#[cfg(feature = "remote")]
mod retry;
#[cfg(feature = "remote")]
mod s3;
#[cfg(feature = "remote")]
mod upload_time;

pub use self::location::Location;
#[cfg(feature = "remote")]
pub use self::remote::{Guard, PART_BYTES, Remote, buffered_bytes};

use std::io::{self, Read, Write};

/// The most objects that S3 removes in one request.
pub const DELETE_OBJECTS_MAX: usize = 1000;

/// Runs several times a second during an upload. It may use the store, and its error fails the upload.
pub type Tick<'a> = &'a dyn Fn() -> io::Result<()>;

/// Receives a listed object's name and its size in bytes, or 0 if that is unknown. It may use the
/// store, and its error fails the listing.
pub type Visit<'a> = &'a mut dyn FnMut(&str, u64) -> io::Result<()>;

/// The objects that a listing must include.
#[derive(Clone, Debug)]
pub struct Query {
    /// The folder that holds them directly.
    pub folder: String,
    /// Their names sort after this text.
    pub after: Option<String>,
    /// Their names sort before this text.
    pub before: Option<String>,
    /// In a directory, each size costs a call.
    pub needs_sizes: bool,
}

impl Query {
    /// All names in a folder.
    pub fn all(folder: impl Into<String>) -> Self {
        Self { folder: folder.into(), after: None, before: None, needs_sizes: false }
    }

    /// Whether a name is within the bounds.
    #[must_use]
    pub fn includes(&self, name: &str) -> bool {
        self.after.as_deref().is_none_or(|after| name > after)
            && self.before.as_deref().is_none_or(|before| name < before)
    }
}

/// Named objects. A path is relative to the backup's URL, with `/` between its parts.
///
/// A missing object is an error of the kind `NotFound`. Every other error is a [`Failure`].
pub trait BackupStore {
    /// Starts an object, which appears at [`Upload::finish`] and replaces any of the same name.
    fn create(&self, path: &str) -> io::Result<Box<dyn Upload + '_>>;

    /// Like [`create`](Self::create), for an object of up to about `bytes`. A store that limits the
    /// number of an object's parts chooses their size from it.
    fn create_sized(&self, path: &str, _bytes: u64) -> io::Result<Box<dyn Upload + '_>> {
        self.create(path)
    }

    /// Like [`create`](Self::create). A store whose uploads take time calls `tick` meanwhile, until
    /// the upload finishes or times out.
    fn create_with_tick<'a>(
        &'a self,
        path: &str,
        _tick: Tick<'a>,
    ) -> io::Result<Box<dyn Upload + 'a>> {
        self.create(path)
    }

    /// Starts reading an object.
    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>>;

    /// Visits the objects of a query in any order, without collecting them. It may also visit other
    /// names in the folder, and may repeat names after a retry.
    fn list(&self, query: &Query, visit: Visit) -> io::Result<()>;

    /// The names of the folders directly in a folder. A timeline's folder must not appear before
    /// its head, or other members would take it for that of another history.
    fn folders(&self, folder: &str) -> io::Result<Vec<String>>;

    /// Removes objects. A missing one is not an error.
    fn delete(&self, paths: &[String]) -> io::Result<()>;

    /// Fails unless the directory or the bucket exists. A missing directory lists as empty.
    fn check_exists(&self) -> io::Result<()> {
        Ok(())
    }

    /// Announces the objects that will be opened next, in order, with their sizes in bytes. It
    /// replaces an earlier announcement.
    fn prefetch(&self, _objects: &[(String, u64)]) {}
}

/// An object that is being written. Dropping it discards the object.
pub trait Upload: Write {
    /// Stores the object durably. After an error it is missing or complete.
    fn finish(self: Box<Self>) -> io::Result<()>;
}

/// A failure of the store or of the way to it, which says nothing about an object's content.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Failure(String);

impl Failure {
    /// Wraps a failure in an I/O error, so that it passes through decoders.
    pub fn error(text: impl Into<String>) -> io::Error {
        io::Error::other(Self(text.into()))
    }

    /// Whether the error was made by [`error`](Self::error).
    #[must_use]
    pub fn is(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<Self>())
    }
}
