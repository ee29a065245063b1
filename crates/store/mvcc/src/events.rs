//! The history as events, for watchers.

use backend::Records;
use bytes::Bytes;
use types::{KeyRange, RecordKey, Revision};

use crate::{Error, ReadView, Result, record};

/// The number of scattered records whose reads are started at once.
const READ_AHEAD_RECORDS: usize = 64;

/// The type of an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventKind {
    /// A key was written.
    Put,
    /// A key was deleted.
    Delete,
}

/// One change of one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// The revision of the change. Events of one transaction are consecutive and share a main
    /// revision.
    pub revision: Revision,
    /// Put or delete.
    pub kind: EventKind,
    /// True if the put created the key, so there is no `prev_kv`.
    pub created: bool,
    /// The key. Shares its memory with `kv`.
    pub key: Bytes,
    /// The encoded `mvccpb.KeyValue` of the event. For a delete it has only the key and
    /// `mod_revision`.
    pub kv: Bytes,
}

/// An iterator over the events of a revision range, in order; see [`ReadView::events`]. Stops after
/// an error.
pub struct Events<'a> {
    view: &'a ReadView,
    records: Records<'a>,
    failed: bool,
}

impl ReadView {
    /// The events with `from <= main revision <= to`, in order, but none after the view's revision.
    ///
    /// # Errors
    /// [`Error::Compacted`] if `from` is below the compact revision, since events would be missing.
    pub fn events(&self, from: i64, to: i64) -> Result<Events<'_>> {
        if from < self.compact_revision {
            return Err(Error::Compacted);
        }
        Ok(self.all_events(from, to))
    }

    /// Like [`events`](Self::events), without checking the compact revision. Use it only on the
    /// first view with its compact revision. That view still has every record that the compaction
    /// removes, because records are deleted only after a later commit.
    #[must_use]
    pub fn all_events(&self, from: i64, to: i64) -> Events<'_> {
        let end = to.min(self.revision).saturating_add(1);
        let records = self.records.records(Revision::new(from.max(0), 0), Revision::new(end, 0));
        Events { view: self, records, failed: false }
    }

    /// The revisions of a range's events from main revision `from` on, in no particular order.
    /// Reads only the index, and takes one of `steps_left` for each key and event.
    ///
    /// Returns `None` if the steps run out, or if `from` is at or below the compact revision. The
    /// index is compacted before the records, so it may then lack events that
    /// [`events`](Self::events) has.
    pub fn event_revisions(
        &self,
        range: &KeyRange,
        from: i64,
        steps_left: &mut usize,
    ) -> Option<Vec<Revision>> {
        if from <= self.compact_revision {
            return None;
        }
        // Counting the keys of a wide range is much cheaper than running out of steps in it.
        if self.live_keys_in(range) as usize >= *steps_left {
            *steps_left = 0;
            return None;
        }
        self.index.revisions_since(range, from, steps_left)
    }

    /// The events at ascending revisions from [`event_revisions`](Self::event_revisions).
    pub fn events_at(&self, revisions: &[Revision]) -> impl Iterator<Item = Result<Event>> {
        revisions.chunks(READ_AHEAD_RECORDS).flat_map(move |chunk| {
            let failure = self.records.read_ahead(chunk.iter().copied()).err();
            let events = chunk.iter().flat_map(move |at| {
                let records = self.records.records(*at, Revision::new(at.main, at.sub + 1));
                Events { view: self, records, failed: false }.take(1)
            });
            failure.map(|error| Err(error.into())).into_iter().chain(events)
        })
    }
}

impl Events<'_> {
    fn event(&self, key: RecordKey, bytes: Bytes) -> Result<Event> {
        let parsed = self.view.parse(key, &bytes)?;
        let revision = key.revision;
        if key.tombstone {
            let kv = record::deletion(&bytes, revision.main);
            let key = bytes.slice_ref(parsed.key);
            return Ok(Event { revision, kind: EventKind::Delete, created: false, key, kv });
        }

        let created = parsed.create_revision == parsed.mod_revision;
        let key = bytes.slice_ref(parsed.key);
        Ok(Event { revision, kind: EventKind::Put, created, key, kv: bytes })
    }
}

impl Iterator for Events<'_> {
    type Item = Result<Event>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let event = match self.records.next()? {
            Ok((key, bytes)) => self.event(key, bytes),
            Err(error) => Err(error.into()),
        };
        self.failed = event.is_err();
        Some(event)
    }
}
