//! The hub's input: changes to keys, ordered by revision.

use bytes::Bytes;
use types::{KeyRange, Revision};

/// The type of a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// The key was created or updated.
    Put,
    /// The key was deleted.
    Delete,
}

/// One change of one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The main revision of the transaction that made the change.
    pub revision: i64,
    /// The key that changed.
    pub key: Bytes,
    /// Put or delete.
    pub kind: Kind,
    /// True if the key did not exist before, so there is no `prev_kv`.
    pub creates: bool,
    /// The encoded `mvccpb.KeyValue` as an event carries it.
    pub kv: Bytes,
}

/// The changes of a range of consecutive revisions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Changes {
    /// The changes in revision order.
    pub changes: Vec<Change>,
    /// The last revision covered. All of its requested changes are included.
    pub through: i64,
}

impl Changes {
    /// The changes grouped by revision. Revisions without changes are skipped.
    pub(crate) fn revisions(&self) -> impl Iterator<Item = &[Change]> {
        self.changes.chunk_by(|change, next| change.revision == next.revision)
    }
}

/// The part of a store view that the hub reads.
pub trait History: Clone {
    /// The error of a failed read.
    type Error;

    /// The newest revision in the view.
    fn revision(&self) -> i64;

    /// The compact revision. Records below it may have been removed.
    fn compacted(&self) -> i64;

    /// The changes of revisions `from..=through`, truncated after the revision at which they exceed
    /// `bytes_max`. Covers at least one revision.
    ///
    /// # Errors
    /// If the backend cannot be read.
    fn changes(&self, from: i64, through: i64, bytes_max: usize) -> Result<Changes, Self::Error>;

    /// Like [`changes`](Self::changes), for changes that are new since the previous view. The first
    /// view with a given compact revision still has all of them, even those below that revision.
    ///
    /// # Errors
    /// If the backend cannot be read.
    fn new_changes(
        &self,
        from: i64,
        through: i64,
        bytes_max: usize,
    ) -> Result<Changes, Self::Error>;

    /// The revisions of a range's changes from `from` on, which is above the compact revision, in
    /// any order. Each key and change takes one of `steps_left`. Returns `None` if they run out, or
    /// if the history has no key index.
    fn locate(
        &self,
        _range: &KeyRange,
        _from: i64,
        _steps_left: &mut usize,
    ) -> Option<Vec<Revision>> {
        None
    }

    /// Like [`changes`](Self::changes), but may leave out all changes other than those at
    /// `revisions`, which come from [`locate`](Self::locate), ascend, and do not exceed `through`.
    ///
    /// # Errors
    /// If the backend cannot be read.
    fn changes_at(
        &self,
        revisions: &[Revision],
        through: i64,
        bytes_max: usize,
    ) -> Result<Changes, Self::Error> {
        self.changes(revisions.first().map_or(through, |first| first.main), through, bytes_max)
    }

    /// The encoded `mvccpb.KeyValue` of a key at a revision. `None` if the key did not exist then
    /// or the revision is compacted.
    ///
    /// # Errors
    /// If the backend cannot be read.
    fn value_at(&self, key: &[u8], revision: i64) -> Result<Option<Bytes>, Self::Error>;

    /// Like [`value_at`](Self::value_at), for the previous value of a change that is new since the
    /// previous view. The first view with a given compact revision still has that value, even below
    /// that revision.
    ///
    /// # Errors
    /// If the backend cannot be read.
    fn new_value_at(&self, key: &[u8], revision: i64) -> Result<Option<Bytes>, Self::Error>;

    /// The previous values of these changes, as from [`value_at`](Self::value_at). Any of them may
    /// be left out, as `None` or by a shorter result.
    ///
    /// # Errors
    /// If the backend cannot be read.
    fn read_previous_ahead(&self, _changes: &[&Change]) -> Result<Vec<Option<Bytes>>, Self::Error> {
        Ok(Vec::new())
    }
}
