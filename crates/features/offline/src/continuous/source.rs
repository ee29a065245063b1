//! The store that a URL names, and the keys that decrypt its objects.

use backup::Catalog;
use backup::layout::{self, Choice, Identities, Object, Timeline};
use backup::store::{BackupStore, Failure as StoreFailure, Location, Query, Upload, Visit};
use cli::failure::Failure;
use std::cell::Cell;
use std::fmt::Display;
use std::io::{self, ErrorKind, Read};

use crate::error::{Result, failure};
use crate::progress::{Progress, check_interrupt};

/// An object that is missing, corrupt or encrypted to other keys. As the cause of a failure, it
/// lets the caller go on with other objects.
#[derive(Debug)]
pub struct Unusable {
    /// The object.
    pub object: Object,
    /// Whether the store does not have it.
    pub is_missing: bool,
    message: String,
}

impl Display for Unusable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Unusable {}

/// A backup, opened for reading.
pub struct Source {
    /// The URL.
    pub location: Location,
    store: Metered,
    identities: Identities,
}

impl Source {
    /// Reads `store`. `location` names it in messages.
    pub fn over(store: Box<dyn BackupStore>, location: Location) -> Self {
        let store = Metered { inner: store, bytes: Cell::new(0) };
        Self { location, store, identities: Identities::default() }
    }

    /// Sets the keys that decrypt the objects.
    #[must_use]
    pub fn with_keys(self, identities: Identities) -> Self {
        Self { identities, ..self }
    }

    /// The [outlines](Catalog::load_outline) of the [`timelines`](Self::timelines).
    pub fn catalogs(&self, wanted: Option<&str>) -> Result<Vec<Catalog>> {
        let load = |timeline| self.list(|store| Catalog::load_outline(store, timeline));
        self.timelines(wanted)?.into_iter().map(load).collect()
    }

    /// All timelines, oldest first, or only `wanted`. The result is not empty.
    pub fn timelines(&self, wanted: Option<&str>) -> Result<Vec<Timeline>> {
        let mut timelines = match Timeline::list(&self.store) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            listed => listed.map_err(|error| self.unreadable(&self.location, &error))?,
        };
        if timelines.is_empty() {
            // A missing directory lists as empty, but needs another error: it may not be mounted.
            self.store.check_exists().map_err(|error| self.unreadable(&self.location, &error))?;
            return Err(failure(format!("{} holds no backup", self.location)));
        }

        if let Some(wanted) = wanted {
            let all: Vec<String> = timelines.iter().map(Timeline::to_string).collect();
            timelines.retain(|timeline| timeline.to_string() == wanted);
            if timelines.is_empty() {
                let url = &self.location;
                let all = all.join(", ");
                return Err(failure(format!("{url} has no timeline {wanted:?}; it has {all}")));
            }
        }
        Ok(timelines)
    }

    /// Runs a listing, and names the store in its error.
    pub fn list<T>(&self, listing: impl FnOnce(&dyn BackupStore) -> io::Result<T>) -> Result<T> {
        listing(&self.store).map_err(|error| self.unreadable(&self.location, &error))
    }

    /// The last decision among the timelines.
    pub fn choice(&self) -> Result<Option<Choice>> {
        Choice::read(&self.store).map_err(|error| self.unreadable(&self.location, &error))
    }

    /// Opens an object's content. Only reading it to its end verifies it.
    pub fn open(&self, timeline: Timeline, object: Object) -> Result<Box<dyn Read + '_>> {
        layout::open(&self.store, timeline, &object, &self.identities)
            .map_err(|error| self.read_error(timeline, object, &error))
    }

    /// The URL of a path in the store.
    pub fn url(&self, path: &str) -> String {
        format!("{}/{path}", self.location)
    }

    /// The failure for an error from an object's content: the store's, or an [`Unusable`].
    pub fn read_error(&self, timeline: Timeline, object: Object, error: &io::Error) -> Failure {
        if StoreFailure::is(error) {
            return self.unreadable(&self.url(&timeline.path(object)), error);
        }
        let mut unusable = match error.kind() {
            ErrorKind::UnexpectedEof => self.unusable(timeline, object, "it is truncated"),
            ErrorKind::InvalidData | ErrorKind::NotFound => self.unusable(timeline, object, error),
            _ => self.unusable(timeline, object, format!("it is corrupt ({error})")),
        };
        unusable.is_missing = error.kind() == ErrorKind::NotFound;
        unusable.into()
    }

    /// Describes an object whose content is wrong.
    pub fn unusable(&self, timeline: Timeline, object: Object, reason: impl Display) -> Unusable {
        let message = format!("cannot use {}: {reason}", self.url(&timeline.path(object)));
        Unusable { object, is_missing: false, message }
    }

    fn unreadable(&self, url: &dyn Display, error: &io::Error) -> Failure {
        // A signal cancels the running request, which then looks like a failure of the store.
        match check_interrupt() {
            Ok(()) => failure(format!("cannot read {url}: {error}")),
            Err(interrupted) => interrupted,
        }
    }

    /// Starts fetching the objects that will be read in this order, and a progress bar for them.
    pub fn meter<'a>(&self, catalog: &Catalog, all: impl Iterator<Item = &'a Object>) -> Meter<'_> {
        self.store.bytes.set(0);
        let all: Vec<&Object> = all.collect();
        catalog.prefetch(&self.store, all.iter().copied());
        let total = all.into_iter().map(|object| catalog.bytes(object)).sum();
        Meter { bytes: &self.store.bytes, progress: Progress::new(total) }
    }
}

/// A progress bar that follows the bytes read from the store.
pub struct Meter<'a> {
    bytes: &'a Cell<u64>,
    progress: Progress,
}

impl Meter<'_> {
    /// Updates the bar. Fails if the command was interrupted.
    pub fn update(&mut self) -> Result<()> {
        self.progress.advance_to(self.bytes.get())
    }
}

/// A read-only store that counts the bytes read, since only an object's stored size is known.
struct Metered {
    inner: Box<dyn BackupStore>,
    bytes: Cell<u64>,
}

impl BackupStore for Metered {
    fn create(&self, _: &str) -> io::Result<Box<dyn Upload + '_>> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(Counting { content: self.inner.open(path)?, bytes: &self.bytes }))
    }

    fn list(&self, query: &Query, visit: Visit) -> io::Result<()> {
        self.inner.list(query, visit)
    }

    fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        self.inner.folders(folder)
    }

    fn check_exists(&self) -> io::Result<()> {
        self.inner.check_exists()
    }

    fn prefetch(&self, objects: &[(String, u64)]) {
        self.inner.prefetch(objects);
    }

    fn delete(&self, _: &[String]) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }
}

struct Counting<'a> {
    content: Box<dyn Read + 'a>,
    bytes: &'a Cell<u64>,
}

impl Read for Counting<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.content.read(buffer)?;
        self.bytes.update(|bytes| bytes + len as u64);
        Ok(len)
    }
}
