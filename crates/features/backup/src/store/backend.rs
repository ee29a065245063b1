//! The operations that a directory and a bucket have in common.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

use super::retry::{Result, TIMEOUT};
use super::{DELETE_OBJECTS_MAX, Query};

/// A page of 1,000 objects has about 400 kB.
const OBJECTS_PAGE_TIMEOUT: Duration = Duration::from_mins(1);

pub type Call<'a, T> = BoxFuture<'a, Result<T>>;

/// Each call is one attempt, without a timeout. Paths are relative to the backup's URL.
pub trait Backend: Send + Sync {
    /// Reads an object from `offset` on, or else from its start.
    fn get<'a>(&'a self, path: &'a str, offset: u64) -> Call<'a, Body>;

    /// Starts an object, without a request.
    fn create<'a>(&'a self, path: &str) -> Box<dyn Parts + 'a>;

    /// Starts a listing of a folder's objects or of its subfolders, without a request.
    fn list<'a>(&'a self, query: &'a Query, of: Listing) -> Box<dyn Pages + 'a>;

    /// The limit for one page of a listing.
    fn page_timeout(&self, of: Listing) -> Duration {
        if of == Listing::Objects { OBJECTS_PAGE_TIMEOUT } else { TIMEOUT }
    }

    /// How many objects one call of [`delete`](Self::delete) may remove.
    fn delete_objects_max(&self) -> usize {
        DELETE_OBJECTS_MAX
    }

    fn delete<'a>(&'a self, paths: &'a [String]) -> Call<'a, ()>;

    fn check_exists(&self) -> Call<'_, ()>;
}

/// A listing in progress. A failed call may be repeated.
pub trait Pages: Send + Sync {
    fn next_page(&self) -> Call<'_, Page>;
}

/// An object that is being written. A failed call may be repeated.
pub trait Parts: Sync {
    /// Stores the whole object.
    fn put(&self, content: Bytes) -> Call<'_, ()>;

    /// Adds the next part.
    fn append(&self, part: Bytes) -> Call<'_, ()>;

    /// Stores the object that the parts form.
    fn complete(&self) -> Call<'_, ()>;

    /// Whether the parts may stay in a cache, so that [`complete`](Self::complete) transfers them.
    fn are_cached(&self) -> bool {
        false
    }

    /// Removes what an unfinished upload has left.
    fn abort(&self) -> Call<'_, ()>;
}

/// An object's bytes from `offset` on.
pub struct Body {
    pub offset: u64,
    /// Changes when the object is replaced.
    pub version: String,
    /// The size of the whole object.
    pub size: u64,
    pub chunks: BoxStream<'static, Result<Bytes>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Listing {
    Objects,
    Folders,
}

/// Paths within the listed folder, with their sizes in bytes.
pub struct Page {
    pub entries: Vec<(String, u64)>,
    pub is_last: bool,
}
