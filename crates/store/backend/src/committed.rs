//! A committed state of the database file.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use bolt::PageId;
use bytes::Bytes;
use types::{RecordKey, Revision, locked};

use crate::index_file::Resumed;
use crate::schema::{self, Bucket, Malformed};
use crate::{Error, Generation, Position, Result};

/// The number of bytes that one scrub step reads.
const SCRUB_BYTES: usize = 256 << 10;

/// A committed state: it holds exactly the effects of the entries up to
/// [`position`](Self::position).
///
/// It stays readable regardless of later commits and defragmentations, and pins the pages that it
/// needs (after a defragmentation, the whole old file), so hold it no longer than needed. Cheap to
/// clone and usable from any thread; reads may do I/O.
#[derive(Clone)]
pub struct Committed {
    view: bolt::View,
    info: Arc<StateInfo>,
}

/// The pages in use, as loading the store has found them. With these, the committer's first commit
/// need not walk the `key` bucket again.
#[derive(Default)]
pub(crate) struct Handover {
    /// The pages that a scan visited.
    pub(crate) footprint: Option<bolt::Footprint>,
    /// The loaded index file, if the store came from one.
    pub(crate) resumed: Option<Resumed>,
}

/// A file's generation, and its number of commits that deleted or repacked records. Equal for the
/// states between which records were only appended.
pub(crate) type Epoch = (Generation, u64);

/// Metadata of a committed state.
#[derive(Clone)]
struct StateInfo {
    path: Arc<Path>,
    position: Position,
    generation: Generation,
    /// The number of commits that deleted or repacked records since the file was opened.
    deletions: u64,
    handover: Arc<Mutex<Handover>>,
}

impl Committed {
    /// Loads the state of a newly opened file, reading the position from its rows.
    pub(crate) fn load(view: bolt::View, path: Arc<Path>, generation: Generation) -> Result<Self> {
        let info = StateInfo {
            path,
            position: Position::default(),
            generation,
            deletions: 0,
            handover: Arc::default(),
        };
        let unread = Self { view, info: Arc::new(info) };
        let position = unread.read_position()?;
        Ok(unread.followed_by(unread.view.clone(), position))
    }

    /// The next state in the same file.
    pub(crate) fn followed_by(&self, view: bolt::View, position: Position) -> Self {
        self.with(view, |info| info.position = position)
    }

    /// The next state after a commit that deleted or repacked records.
    pub(crate) fn compacted_to(&self, view: bolt::View) -> Self {
        self.with(view, |info| info.deletions += 1)
    }

    /// The same state in the defragmented file.
    pub(crate) fn moved_to(&self, view: bolt::View) -> Self {
        self.with(view, |info| info.generation = info.generation.next())
    }

    fn with(&self, view: bolt::View, change: impl FnOnce(&mut StateInfo)) -> Self {
        let mut info = StateInfo::clone(&self.info);
        change(&mut info);
        Self { view, info: Arc::new(info) }
    }

    /// Whether this state is in the same file as `earlier`, with no records deleted or repacked in
    /// between.
    pub(crate) fn is_append_only_since(&self, earlier: &Self) -> bool {
        self.epoch() == earlier.epoch()
    }

    pub(crate) fn epoch(&self) -> Epoch {
        (self.info.generation, self.info.deletions)
    }

    /// The last raft entry whose effects are in this state.
    #[must_use]
    pub fn position(&self) -> &Position {
        &self.info.position
    }

    /// The generation of the file that holds this state.
    #[must_use]
    pub fn generation(&self) -> Generation {
        self.info.generation
    }

    /// The size up to the high-water mark, which is exactly the size of a snapshot of this state.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.view.size_bytes()
    }

    /// [`size`](Self::size) without the free pages.
    #[must_use]
    pub fn size_in_use(&self) -> u64 {
        self.view.size_in_use()
    }

    /// The memory that the file's page cache takes now.
    #[must_use]
    pub fn cached_bytes(&self) -> usize {
        self.view.cached_bytes()
    }

    /// The part of [`size_in_use`](Self::size_in_use) that only older states reference.
    pub(crate) fn size_held(&self) -> u64 {
        self.view.size_held()
    }

    /// Reads a row.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.view.get(bucket.as_bytes(), key)?)
    }

    /// Whether the checksums were corrupt or stale when the file was opened, and were recomputed
    /// from its pages.
    #[must_use]
    pub fn had_lost_checksums(&self) -> bool {
        self.view.had_lost_checksums()
    }

    /// Whether a checksum mismatch was detected, after which reads fail.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.view.is_damaged()
    }

    /// Reads a chunk of the file from disk, starting at page `from`, and verifies its checksums.
    /// Returns the page to continue from, or `None` at the end.
    ///
    /// # Errors
    /// If the file cannot be read or is corrupt.
    pub fn scrub(&self, from: PageId) -> Result<Option<PageId>> {
        Ok(self.view.scrub(from, (SCRUB_BYTES / self.view.page_size()).max(1) as u64)?)
    }

    /// All rows of a bucket in key order. Not for [`Bucket::Key`], which is read by
    /// [`scan_records`](Self::scan_records).
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn rows(&self, bucket: Bucket) -> Result<Vec<(Bytes, Bytes)>> {
        let mut rows = Vec::new();
        let mut cursor = self.view.cursor(bucket.as_bytes())?;
        while let Some(row) = cursor.next()? {
            rows.push((Bytes::copy_from_slice(row.key()), Bytes::copy_from_slice(row.value())));
        }
        Ok(rows)
    }

    /// Calls `visit` for every record in revision order, in one sequential pass that bypasses the
    /// page cache. Meant for startup. Stops at the first error.
    ///
    /// A complete pass also records which pages the records occupy, for
    /// [`Committer::find_free_pages`](crate::Committer::find_free_pages).
    ///
    /// # Errors
    /// If the file cannot be read, a key is not a record key, or `visit` fails.
    pub fn scan_records(
        &self,
        mut visit: impl FnMut(RecordKey, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let bucket = Bucket::Key.as_bytes();
        let footprint = self.view.scan(bucket, |key, value| visit(self.record_key(key)?, value))?;
        self.handover().footprint = Some(footprint);
        Ok(())
    }

    pub(crate) fn handover(&self) -> MutexGuard<'_, Handover> {
        // A panic cannot leave a partial value.
        locked(&self.info.handover)
    }

    /// Parses a key of the `key` bucket.
    pub(crate) fn record_key(&self, key: &[u8]) -> Result<RecordKey> {
        // A negative revision would sort last as bytes but first as a number.
        RecordKey::parse(key)
            .filter(|key| key.revision.main >= 0 && key.revision.sub >= 0)
            .ok_or_else(|| {
                self.corrupted(Malformed::new(Bucket::Key, key, "a revision as key", b""))
            })
    }

    /// The error for a malformed row of this file.
    #[must_use]
    pub fn corrupted(&self, row: Malformed) -> Error {
        Error::Corrupted { file: self.info.path.to_path_buf(), row }
    }

    /// The key of the newest record.
    ///
    /// # Errors
    /// If the file cannot be read, or the key is not a record key.
    pub fn last_record(&self) -> Result<Option<RecordKey>> {
        let mut cursor = self.record_cursor()?;
        let Some(row) = cursor.last()? else { return Ok(None) };
        self.record_key(row.key()).map(Some)
    }

    /// The records after a key, or all, in order.
    pub(crate) fn records_after(
        &self,
        after: Option<RecordKey>,
    ) -> Result<impl Iterator<Item = Result<(RecordKey, Bytes)>>> {
        let from = after.map_or_else(Revision::default, |key| key.revision);
        let skip = move |record: &Result<(RecordKey, Bytes)>| match (record, after) {
            (Ok((key, _)), Some(after)) => *key <= after,
            _ => false,
        };
        Ok(self.records_from(from)?.skip_while(skip))
    }

    /// The records at or after a revision, in order.
    pub(crate) fn records_from(
        &self,
        from: Revision,
    ) -> Result<impl Iterator<Item = Result<(RecordKey, Bytes)>>> {
        let mut cursor = self.record_cursor()?;
        let mut start = Some(from);
        Ok(std::iter::from_fn(move || {
            let moved = match start.take() {
                Some(from) => cursor.seek(&RecordKey::revision_bytes(from)),
                None => cursor.next(),
            };
            match moved {
                Ok(_) => self.record_at(&cursor).transpose(),
                Err(error) => Some(Err(error.into())),
            }
        }))
    }

    /// The record at a cursor's position.
    pub(crate) fn record_at(&self, cursor: &bolt::Cursor) -> Result<Option<(RecordKey, Bytes)>> {
        let Some(row) = cursor.entry() else { return Ok(None) };
        let key = self.record_key(row.key())?;
        Ok(cursor.owned_value().map(|value| (key, value)))
    }

    /// A cursor over the bucket `key`.
    pub(crate) fn record_cursor(&self) -> Result<bolt::Cursor> {
        Ok(self.view.cursor(Bucket::Key.as_bytes())?)
    }

    /// The underlying state of the bbolt file, for tools that read all of it.
    #[must_use]
    pub const fn pages(&self) -> &bolt::View {
        &self.view
    }

    pub(crate) fn path(&self) -> &Arc<Path> {
        &self.info.path
    }

    /// Reads the position from `meta`. A missing row keeps its default: a new file has none, and
    /// files from before 3.5 have only the index.
    fn read_position(&self) -> Result<Position> {
        let row = |key| self.get(Bucket::Meta, key);
        let mut position = Position::default();
        if let Some(value) = row(schema::consistent_index::KEY)? {
            position.index =
                schema::consistent_index::decode(&value).map_err(|error| self.corrupted(error))?;
        }
        if let Some(value) = row(schema::term::KEY)? {
            position.term = schema::term::decode(&value).map_err(|error| self.corrupted(error))?;
        }
        if let Some(value) = row(schema::conf_state::KEY)? {
            position.conf_state =
                schema::conf_state::decode(&value).map_err(|error| self.corrupted(error))?;
        }
        Ok(position)
    }
}
