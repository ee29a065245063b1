//! Hashes of the key history, which members compare to detect corruption
//! (`docs/formats/schema.md`).
//!
//! Invariant: members with the same compact revision have the same hash at the same revision,
//! whether or not their physical compactions have finished.

use types::{RecordKey, Revision};

use crate::index::{Entry, Index};
use crate::record::Record;
use crate::{Error, ReadView, Result};

/// The number of compaction hashes that are kept.
pub const HASHES_MAX: usize = 10;

/// A hash of the history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KvHash {
    /// CRC-32C.
    pub hash: u32,
    /// The compact revision when the hash was computed, or -1 if there was none. Hashes are
    /// comparable only if their compact revisions are equal.
    pub compact_revision: i64,
    /// The last main revision that the hash covers.
    pub revision: i64,
}

/// The hashes computed by the latest [`HASHES_MAX`] compactions, ascending by revision.
#[derive(Clone, Default, Debug)]
pub struct Hashes {
    hashes: Vec<KvHash>,
}

impl Hashes {
    /// Adds a hash, evicting the lowest revision when full. A hash at revision 0 is not stored,
    /// because a request for revision 0 means the newest revision.
    pub fn insert(&mut self, hash: KvHash) {
        if hash.revision == 0 {
            return;
        }
        let at = self.hashes.partition_point(|other| other.revision <= hash.revision);
        self.hashes.insert(at, hash);
        if self.hashes.len() > HASHES_MAX {
            self.hashes.remove(0);
        }
    }

    /// The stored hash at a revision. HashKV returns it if there is one.
    #[must_use]
    pub fn get(&self, revision: i64) -> Option<KvHash> {
        self.hashes.iter().copied().find(|hash| hash.revision == revision)
    }

    /// All stored hashes, ascending by revision.
    #[must_use]
    pub fn all(&self) -> &[KvHash] {
        &self.hashes
    }
}

impl ReadView {
    /// Hashes the history through `revision`. 0 means the newest revision; a negative revision
    /// hashes no records, as in Go etcd. Reads every record up to the revision, so do not call it
    /// on a latency-sensitive thread.
    ///
    /// # Errors
    /// [`Error::Compacted`], [`Error::FutureRevision`], or if the backend cannot be read.
    pub fn hash(&self, revision: i64) -> Result<KvHash> {
        let at = match revision {
            0 => self.revision,
            at if at > 0 && at < self.compact_revision => return Err(Error::Compacted),
            at if at > self.revision => return Err(Error::FutureRevision),
            at => at,
        };
        // If no key is live, Go etcd hashes every record that the compaction left. The index shows
        // which records the compaction has yet to delete.
        let visible_at = if self.index.has_live(at) { at } else { self.compact_revision };
        let mut hasher = Hasher::new(self.compact_revision, at, true);
        let end = Revision::new(at.saturating_add(1), 0);
        for record in self.records.records(Revision::default(), end) {
            let (key, bytes) = record?;
            let kept = || {
                let key_bytes = self.parse(key, &bytes)?.key;
                let entry = self.index.get(key_bytes, visible_at);
                Ok::<_, Error>(entry.is_some_and(|entry| entry.revision == key.revision))
            };
            hasher.write(key, &bytes, kept)?;
        }
        Ok(hasher.finish())
    }
}

/// Hashes records, which must be given in revision order.
#[derive(Clone, Debug)]
pub(crate) struct Hasher {
    hash: u32,
    compact_revision: i64,
    revision: i64,
    /// At or below the compact revision, hash only the records that are kept. False for a
    /// compaction that keeps nothing: as in Go etcd, it hashes every record that the previous
    /// compaction left.
    only_kept: bool,
}

impl Hasher {
    pub(crate) fn new(compact_revision: i64, revision: i64, only_kept: bool) -> Self {
        let hash = crc32c::crc32c(backend::Bucket::Key.as_bytes());
        Self { hash, compact_revision, revision, only_kept }
    }

    /// Hashes a record, unless a compaction removes it or may have removed it. `kept` returns
    /// whether the record is its key's visible version, and is called only when that matters.
    pub(crate) fn write<E>(
        &mut self,
        key: RecordKey,
        value: &[u8],
        kept: impl FnOnce() -> Result<bool, E>,
    ) -> Result<(), E> {
        let main = key.revision.main;
        if main > self.revision {
            return Ok(());
        }
        if main <= self.compact_revision && self.only_kept && !kept()? {
            return Ok(());
        }
        // etcd before 3.5.16 removed a tombstone at the compact revision.
        if main == self.compact_revision && key.tombstone {
            return Ok(());
        }
        let bytes = key.to_bytes();
        self.hash = crc32c::crc32c_append(self.hash, &bytes[..key.len()]);
        self.hash = crc32c::crc32c_append(self.hash, value);
        Ok(())
    }

    pub(crate) const fn finish(&self) -> KvHash {
        let Self { hash, compact_revision, revision, .. } = *self;
        KvHash { hash, compact_revision, revision }
    }
}

/// Whether a record survives a compaction at `revision`. `index` must be compacted up to
/// `revision`.
pub(crate) fn survives(index: &Index, revision: i64, key: RecordKey, record: &Record<'_>) -> bool {
    let newest: Option<Entry> = index.newest(record.key, revision);
    newest.is_some_and(|entry| entry.revision == key.revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_revision_is_evicted() {
        let mut hashes = Hashes::default();
        for revision in (1..=12).rev() {
            hashes.insert(KvHash { hash: 0, compact_revision: -1, revision });
        }
        let revisions: Vec<i64> = hashes.all().iter().map(|hash| hash.revision).collect();
        assert_eq!(revisions, (3..=12).collect::<Vec<i64>>());
        assert_eq!(hashes.get(2), None);
        assert_eq!(hashes.get(7).map(|hash| hash.revision), Some(7));
    }
}
