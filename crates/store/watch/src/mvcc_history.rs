//! Implements [`History`] for the MVCC store's read views.

use bytes::Bytes;
use mvcc::{Error, Event, EventKind, ReadView};
use types::{KeyRange, Revision};

use crate::change::{Change, Changes, History, Kind};

/// Reading ahead stops once a group of previous values has this size.
const READ_AHEAD_BYTES: usize = 512 << 10;

impl History for ReadView {
    type Error = Error;

    fn revision(&self) -> i64 {
        Self::revision(self)
    }

    fn compacted(&self) -> i64 {
        self.compact_revision()
    }

    fn changes(&self, from: i64, through: i64, bytes_max: usize) -> Result<Changes, Error> {
        read(self.events(from, through)?, through, bytes_max)
    }

    fn new_changes(&self, from: i64, through: i64, bytes_max: usize) -> Result<Changes, Error> {
        read(self.all_events(from, through), through, bytes_max)
    }

    fn locate(&self, range: &KeyRange, from: i64, steps_left: &mut usize) -> Option<Vec<Revision>> {
        self.event_revisions(range, from, steps_left)
    }

    fn changes_at(
        &self,
        revisions: &[Revision],
        through: i64,
        bytes_max: usize,
    ) -> Result<Changes, Error> {
        if !revisions.is_empty() {
            env::cover!("watch: history is read through the key index");
        }
        read(self.events_at(revisions), through, bytes_max)
    }

    fn value_at(&self, key: &[u8], revision: i64) -> Result<Option<Bytes>, Error> {
        self.prev_kv(key, revision + 1)
    }

    fn new_value_at(&self, key: &[u8], revision: i64) -> Result<Option<Bytes>, Error> {
        self.new_prev_kv(key, revision + 1)
    }

    fn read_previous_ahead(&self, changes: &[&Change]) -> Result<Vec<Option<Bytes>>, Error> {
        let events: Vec<_> =
            changes.iter().map(|change| (&change.key[..], change.revision)).collect();
        self.prev_kvs(&events, READ_AHEAD_BYTES)
    }
}

/// Collects events, and stops after the revision at which they exceed `bytes_max`.
fn read(
    events: impl Iterator<Item = Result<Event, Error>>,
    through: i64,
    bytes_max: usize,
) -> Result<Changes, Error> {
    let mut read = Changes { changes: Vec::new(), through };
    let mut bytes = 0;
    let mut last = None;
    for event in events {
        let event = event?;
        let revision = event.revision.main;

        // The cut must fall between two revisions, because a watcher gets each revision whole.
        if let Some(last) = last
            && last != revision
            && bytes > bytes_max
        {
            env::cover!("watch: history is read in chunks");
            read.through = last;
            break;
        }

        last = Some(revision);
        bytes += event.kv.len();
        read.changes.push(Change {
            revision,
            key: event.key,
            kind: match event.kind {
                EventKind::Put => Kind::Put,
                EventKind::Delete => Kind::Delete,
            },
            creates: event.created,
            kv: event.kv,
        });
    }
    Ok(read)
}

#[cfg(test)]
#[path = "mvcc_history_test.rs"]
mod tests;
