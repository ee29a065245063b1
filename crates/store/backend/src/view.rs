//! Read views: a committed state, the frozen buffer and an immutable prefix of the active buffer.
//!
//! Views cover only the `key` bucket.
//!
//! Invariants: a view never changes; the records of the file, the frozen buffer and the active
//! buffer are disjoint and ascend in that order.

use std::ops::Range;

use bolt::{Buffers, LocatedRead, Location, ValuePart};
use bytes::Bytes;
use types::{RecordKey, Revision};

use crate::committed::Committed;
use crate::records::Prefix;
use crate::{Result, locations};

/// The number of records whose reads are started at once. It bounds how long they occupy the
/// device, and how much is read in vain if the reader stops early.
const READ_AHEAD_RECORDS: usize = 128;
/// About this many records of a list show whether it has locations.
const LOCATION_SAMPLES: usize = 32;

/// An immutable view of the records. Cheap to clone and usable from any thread; reads may do I/O.
///
/// A view prevents reuse of its pages (after a defragmentation, it pins the whole old file). Hold
/// it only for one read, and never while waiting for a client.
#[derive(Clone)]
pub struct View {
    committed: Committed,
    frozen: Prefix,
    active: Prefix,
    is_blocking: bool,
    is_memory_only: bool,
}

impl From<Committed> for View {
    /// The view of a committed state alone, without buffered writes.
    fn from(committed: Committed) -> Self {
        Self::new(committed, Prefix::default(), Prefix::default())
    }
}

impl View {
    pub(crate) const fn new(committed: Committed, frozen: Prefix, active: Prefix) -> Self {
        Self { committed, frozen, active, is_blocking: true, is_memory_only: false }
    }

    /// Makes [`fetch`](Self::fetch), [`reader`](Self::reader) and [`records`](Self::records) fail
    /// if they would wait for the device, with an error for which
    /// [`would_block`](crate::Error::would_block) holds.
    #[must_use]
    pub const fn non_blocking(mut self) -> Self {
        self.is_blocking = false;
        self
    }

    /// Like [`non_blocking`](Self::non_blocking), but only the write buffers and the page cache are
    /// read. Some file systems cannot tell whether a read would wait.
    #[must_use]
    pub const fn memory_only(mut self) -> Self {
        self.is_memory_only = true;
        self.non_blocking()
    }

    /// The committed part.
    #[must_use]
    pub const fn committed(&self) -> &Committed {
        &self.committed
    }

    /// The value that was put at a revision, as an encoded `mvccpb.KeyValue`. Tombstones are not
    /// returned; look them up by key.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn record(&self, revision: Revision) -> Result<Option<Bytes>> {
        self.record_by_key(RecordKey { revision, tombstone: false })
    }

    /// The value of a record.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn record_by_key(&self, key: RecordKey) -> Result<Option<Bytes>> {
        match self.buffer_of(key.revision) {
            Some(buffer) => Ok(buffer.get(key).cloned()),
            None => {
                let bytes = key.to_bytes();
                self.committed.get(crate::Bucket::Key, &bytes[..key.len()])
            }
        }
    }

    /// A part of a long [`record`](Self::record); see [`bolt::Cursor::value_part`].
    ///
    /// # Errors
    /// If the file cannot be read, or a [non-blocking](Self::non_blocking) view would have to wait.
    pub fn record_part(
        &self,
        revision: Revision,
        part: Range<usize>,
        buffers: &mut Buffers,
    ) -> Result<Option<ValuePart>> {
        let Some(buffer) = self.buffer_of(revision) else {
            let key = RecordKey::revision_bytes(revision);
            return Ok(self.cursor()?.value_part(&key, part, buffers)?);
        };
        let value = buffer.get(RecordKey { revision, tombstone: false });
        Ok(value.map(|value| ValuePart::of(value, part)))
    }

    /// Like [`record`](Self::record), for a value that is probably read once. Its leaf is not
    /// cached, and not even read if the record has a location.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn record_once(&self, revision: Revision) -> Result<Option<Bytes>> {
        let Some(location) = self.locate(revision).filter(|_| self.is_blocking) else {
            return self.scattered_reader().get_owned(revision);
        };
        let mut record = vec![0; location.value_len()];
        self.read_located(&mut [(location, 0)], &mut record)?;
        Ok(Some(record.into()))
    }

    /// Where the value that was put at a revision is in the file, if that is known. Commits and
    /// [readers of lists](Self::reader_for) remember it for values of 1 to 64 KiB.
    #[must_use]
    pub fn locate(&self, revision: Revision) -> Option<Location> {
        self.committed.pages().locate(locations::name(revision)?)
    }

    /// Whether a sample of a list has any location. If not, the caller should look for none: that
    /// would add a twentieth to the cost of a list of short values.
    pub fn locates_some<T>(&self, list: &[T], revision_of: impl Fn(&T) -> Revision) -> bool {
        // An odd step sees both kinds of values in a list in which they alternate.
        let step = (list.len() / LOCATION_SAMPLES) | 1;
        list.iter().step_by(step).any(|item| self.locate(revision_of(item)).is_some())
    }

    /// The located bytes from which a list is read at its locations; `None` if no list is.
    #[must_use]
    pub fn located_list_bytes_min(&self) -> Option<usize> {
        let limits = self.committed.pages().location_limits().filter(|_| !self.is_memory_only)?;
        Some(limits.list_bytes_min)
    }

    /// See [`bolt::View::read_located`]. This view must have found the locations.
    ///
    /// # Errors
    /// If the file cannot be read, or a [non-blocking](Self::non_blocking) view would have to wait.
    pub fn read_located(&self, reads: &mut [LocatedRead], out: &mut [u8]) -> Result<()> {
        Ok(self.committed.pages().read_located(reads, out, self.is_blocking)?)
    }

    /// The newest record's key.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn last(&self) -> Result<Option<RecordKey>> {
        match self.active.last().or_else(|| self.frozen.last()) {
            Some(key) => Ok(Some(key)),
            None => self.committed.last_record(),
        }
    }

    /// The records with `from <= revision < to`, in order, by one forward cursor that visits each
    /// page once.
    #[must_use]
    pub fn records(&self, from: Revision, to: Revision) -> Records<'_> {
        Records { view: self, from, to, stage: Stage::Start }
    }

    /// Yields the value put at each revision, or `None` if there is none. The revisions must
    /// ascend, so that one forward cursor visits each page once.
    #[must_use]
    pub fn fetch<'a>(&'a self, revisions: &'a [Revision]) -> Fetch<'a> {
        debug_assert!(revisions.is_sorted(), "revisions to fetch do not ascend");
        Fetch { reader: self.reader_for(revisions.len()), revisions: revisions.iter() }
    }

    /// Like [`fetch`](Self::fetch), but the values are borrowed, which saves counting references.
    #[must_use]
    pub const fn reader(&self) -> RecordReader<'_> {
        RecordReader { view: self, cursor: None, announced: 0, misses: 0, access: Access::Repeated }
    }

    /// A [`reader`](Self::reader) for values that are probably read once; see
    /// [`bolt::Cursor::scattered`].
    #[must_use]
    pub fn scattered_reader(&self) -> RecordReader<'_> {
        RecordReader { access: Access::Scattered, ..self.reader() }
    }

    /// The reader for a range of `count` keys. A single key is likely to be read again.
    #[must_use]
    pub fn reader_for(&self, count: usize) -> RecordReader<'_> {
        let access = if count > 1 { Access::Listed } else { Access::Repeated };
        RecordReader { access, ..self.reader() }
    }

    /// Starts reading the values that were put at ascending revisions, in parallel.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn read_ahead(&self, revisions: impl Iterator<Item = Revision>) -> Result<()> {
        let stored = revisions.filter(|revision| self.buffer_of(*revision).is_none());
        let keys: Vec<_> = stored.map(RecordKey::revision_bytes).collect();
        if keys.len() > 1 {
            self.committed.pages().read_ahead(crate::Bucket::Key.as_bytes(), &keys)?;
        }
        Ok(())
    }

    /// The buffer that covers a revision; `None` if the file does.
    fn buffer_of(&self, revision: Revision) -> Option<&Prefix> {
        let covers = |buffer: &&Prefix| buffer.first().is_some_and(|key| key.revision <= revision);
        [&self.active, &self.frozen].into_iter().find(covers)
    }

    fn cursor(&self) -> Result<bolt::Cursor> {
        if self.is_memory_only {
            return Ok(self.committed.pages().memory_cursor(crate::Bucket::Key.as_bytes())?);
        }
        let cursor = self.committed.record_cursor()?;
        Ok(if self.is_blocking { cursor } else { cursor.non_blocking() })
    }
}

/// The position of an iteration.
enum Stage {
    /// Nothing was read yet.
    Start,
    /// In the file.
    File(bolt::Cursor),
    /// At this position of the frozen buffer.
    Frozen(usize),
    /// At this position of the active buffer.
    Active(usize),
    /// At the end, or after an error.
    End,
}

/// An iterator over a range of revisions; see [`View::records`]. It stops after an error.
pub struct Records<'a> {
    view: &'a View,
    from: Revision,
    to: Revision,
    stage: Stage,
}

impl Records<'_> {
    /// Advances to the next record in the range, or to the end.
    fn advance(&mut self) -> Result<Option<(RecordKey, Bytes)>> {
        loop {
            let found = match &mut self.stage {
                // The range starts in a buffer, so the file has none of its records.
                Stage::Start if self.view.buffer_of(self.from).is_some() => None,
                Stage::Start => {
                    let mut cursor = self.view.cursor()?.scattered();
                    cursor.seek(&RecordKey::revision_bytes(self.from))?;
                    let found = self.view.committed.record_at(&cursor)?;
                    self.stage = Stage::File(cursor);
                    found
                }
                Stage::File(cursor) => {
                    cursor.next()?;
                    self.view.committed.record_at(cursor)?
                }
                Stage::Frozen(position) => step(&self.view.frozen, position),
                Stage::Active(position) => step(&self.view.active, position),
                Stage::End => return Ok(None),
            };

            if let Some((key, value)) = found {
                // Records ascend across the stages, so the first one beyond the range ends the
                // iteration.
                if key.revision < self.to {
                    return Ok(Some((key, value)));
                }
                self.stage = Stage::End;
            } else {
                self.stage = match self.stage {
                    Stage::Start | Stage::File(_) => {
                        Stage::Frozen(self.view.frozen.position(self.from))
                    }
                    Stage::Frozen(_) => Stage::Active(self.view.active.position(self.from)),
                    Stage::Active(_) | Stage::End => Stage::End,
                };
            }
        }
    }
}

/// Returns the record at `position` and increments `position`.
fn step(buffer: &Prefix, position: &mut usize) -> Option<(RecordKey, Bytes)> {
    let record = buffer.at(*position).cloned();
    *position += 1;
    record
}

impl Iterator for Records<'_> {
    type Item = Result<(RecordKey, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        let result = self.advance().transpose();
        if !matches!(result, Some(Ok(_))) {
            self.stage = Stage::End;
        }
        result
    }
}

/// An iterator over the values at given revisions; see [`View::fetch`].
pub struct Fetch<'a> {
    reader: RecordReader<'a>,
    revisions: std::slice::Iter<'a, Revision>,
}

/// Reads the values at ascending revisions with one cursor; see [`View::reader`].
pub struct RecordReader<'a> {
    view: &'a View,
    cursor: Option<bolt::Cursor>,
    /// How many of the upcoming revisions have been read ahead.
    announced: usize,
    /// The cursor's cache misses at the last read-ahead.
    misses: u64,
    access: Access,
}

/// Whether a reader's values are likely to be read again.
#[derive(Clone, Copy)]
enum Access {
    /// Soon, so their leaves are cached.
    Repeated,
    /// No, so the cursor is [scattered](bolt::Cursor::scattered).
    Scattered,
    /// By a later list, so the scattered cursor adds their [locations](View::locate).
    Listed,
}

/// Where a value was found.
enum Found<'a> {
    Buffer(&'a Bytes),
    File(bolt::Entry<'a>, &'a bolt::Cursor),
}

impl RecordReader<'_> {
    /// Call before each read, with its revision and the following ones. If recent reads have needed
    /// the device, this starts the next reads in parallel; otherwise it costs nothing.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn expect(&mut self, upcoming: impl Iterator<Item = Revision>) -> Result<()> {
        self.announced = self.announced.saturating_sub(1);
        let misses = self.cursor.as_ref().map_or(0, bolt::Cursor::misses);
        let needs_device = misses != self.misses && self.view.committed.pages().is_cold();
        if self.announced > 0 || !needs_device || !self.view.is_blocking {
            return Ok(());
        }

        self.announced = READ_AHEAD_RECORDS;
        self.misses = misses;
        self.view.read_ahead(upcoming.take(READ_AHEAD_RECORDS))
    }

    /// The value that was put at a revision.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn get(&mut self, revision: Revision) -> Result<Option<&[u8]>> {
        Ok(self.get_with_leaf(revision)?.map(|(value, _)| value))
    }

    /// Like [`get`](Self::get), but also returns the leaf that the value is a part of, if that is
    /// [shareable](bolt::Cursor::shareable_leaf).
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn get_with_leaf(&mut self, revision: Revision) -> Result<Option<(&[u8], Option<&Bytes>)>> {
        Ok(self.find(revision)?.map(|found| match found {
            Found::Buffer(value) => (&value[..], None),
            Found::File(row, cursor) => (row.value(), cursor.shareable_leaf()),
        }))
    }

    /// Like [`get`](Self::get), for a value that outlives the next read.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn get_owned(&mut self, revision: Revision) -> Result<Option<Bytes>> {
        Ok(match self.find(revision)? {
            None => None,
            Some(Found::Buffer(value)) => Some(value.clone()),
            Some(Found::File(_, cursor)) => cursor.owned_value(),
        })
    }

    fn find(&mut self, revision: Revision) -> Result<Option<Found<'_>>> {
        let key = RecordKey { revision, tombstone: false };
        if let Some(buffer) = self.view.buffer_of(revision) {
            return Ok(buffer.get(key).map(Found::Buffer));
        }

        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            none => none.insert(match self.access {
                Access::Repeated => self.view.cursor()?,
                Access::Scattered => self.view.cursor()?.scattered(),
                Access::Listed => self.view.cursor()?.scattered().adding_locations(),
            }),
        };
        cursor.seek(&RecordKey::revision_bytes(revision))?;
        let Some(row) = cursor.entry() else { return Ok(None) };
        if self.view.committed.record_key(row.key())? != key {
            return Ok(None);
        }
        Ok(Some(Found::File(row, cursor)))
    }
}

impl Iterator for Fetch<'_> {
    type Item = Result<Option<Bytes>>;

    fn next(&mut self) -> Option<Self::Item> {
        let upcoming = self.revisions.clone().copied();
        let revision = *self.revisions.next()?;
        Some(self.reader.expect(upcoming).and_then(|()| self.reader.get_owned(revision)))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.revisions.size_hint()
    }
}
