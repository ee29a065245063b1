//! The revisions of one key that the last compaction has left.

use proto::inspection::{KeyHistory, KeyRevision};
use types::RecordKey;

use crate::index::Entry;
use crate::{ReadView, Result};

/// The bytes of values after which a page ends early.
const PAGE_BYTES_MAX: u64 = 64 << 20;

impl ReadView {
    /// Up to `limit` changes of a key at or before the revision `at_most`; 0 means the newest.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn key_history(&self, key: &[u8], at_most: i64, limit: usize) -> Result<KeyHistory> {
        let mut page = KeyHistory { compact_revision: self.compact_revision, ..Default::default() };
        let mut bytes = 0;
        for entry in self.entries(key, if at_most > 0 { at_most } else { self.revision }) {
            if page.revisions.len() >= limit || bytes >= PAGE_BYTES_MAX {
                page.next = Some(entry.revision.main);
                break;
            }
            let revision = self.describe(key, entry)?;
            bytes += key.len() as u64 + revision.value_bytes;
            page.revisions.push(revision);
        }
        Ok(page)
    }

    /// Reads the record of one of the key's entries, unless it is a tombstone.
    pub(super) fn describe(&self, key: &[u8], entry: Entry) -> Result<KeyRevision> {
        let revision = entry.revision.main;
        if !entry.is_live() {
            return Ok(KeyRevision { revision, is_deletion: true, ..KeyRevision::default() });
        }

        let bytes = self.record(key, entry.revision)?;
        let record =
            self.parse(RecordKey { revision: entry.revision, tombstone: false }, &bytes)?;
        Ok(KeyRevision {
            revision,
            is_deletion: false,
            create_revision: entry.create,
            version: entry.version,
            lease: record.lease.get(),
            value_bytes: record.value.len() as u64,
        })
    }

    /// A key's last entry of each main revision up to `at_most`, newest first. Leaves out the
    /// entries that the last compaction removes: the index may still have one, but not its record.
    pub(super) fn entries(&self, key: &[u8], at_most: i64) -> impl Iterator<Item = Entry> {
        let oldest = match self.index.get(key, self.compact_revision) {
            Some(survivor) => survivor.revision.main,
            None => self.compact_revision,
        };
        let older = move |entry: &Entry| self.index.newest(key, entry.revision.main - 1);
        std::iter::successors(self.index.newest(key, at_most), older)
            .take_while(move |entry| entry.revision.main >= oldest)
    }
}
