//! Hashes of the key history, which members compare to detect corruption
//! (`docs/dev/formats/schema.md`).
//!
//! Invariant: members with the same compact revision have the same hash at the same revision,
//! whether or not their physical compactions have finished.

use types::{RecordKey, Revision};

use crate::{Error, ReadView, Result};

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
        let only_kept = true;
        let mut hasher = Hasher::new(self.compact_revision, at, only_kept);
        let end = Revision::new(at.saturating_add(1), 0);
        for record in self.records.records(Revision::default(), end) {
            let (key, bytes) = record?;
            let kept = || {
                let key_bytes = self.parse(key, &bytes)?.key;
                let entry = self.index.get(key_bytes, visible_at);
                Ok(entry.is_some_and(|entry| entry.revision == key.revision))
            };
            if hasher.covers(key, kept)? {
                hasher.write(key, &bytes);
            }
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

    /// Whether the hash includes a record: not if a compaction removes it or may have removed it.
    /// `kept` returns whether the record is its key's visible version, and is called only when that
    /// matters.
    pub(crate) fn covers(
        &self,
        key: RecordKey,
        kept: impl FnOnce() -> Result<bool>,
    ) -> Result<bool> {
        let main = key.revision.main;
        if main <= self.compact_revision && self.only_kept && !kept()? {
            return Ok(false);
        }
        // etcd before 3.5.16 removed a tombstone at the compact revision.
        Ok(!(main == self.compact_revision && key.tombstone))
    }

    pub(crate) fn write(&mut self, key: RecordKey, value: &[u8]) {
        self.hash = append(self.hash, key, value);
    }

    /// Has the effect of [`write`](Self::write) for the record that `digest` was made of.
    pub(crate) fn write_digest(&mut self, digest: Digest) {
        // A CRC is linear: appending data equals appending as many zeros, xor the data's own CRC.
        // The inversions undo those that CRC-32C applies to its start and its result.
        static ZEROS: [u8; 4096] = [0; 4096];
        let lengths = (0..digest.len).step_by(ZEROS.len()).map(|at| digest.len - at);
        let zeros = lengths.map(|left| &ZEROS[..left.min(ZEROS.len())]);
        self.hash = !zeros.fold(!self.hash, crc32c::crc32c_append) ^ digest.crc;
    }

    pub(crate) const fn finish(&self) -> KvHash {
        let Self { hash, compact_revision, revision, .. } = *self;
        KvHash { hash, compact_revision, revision }
    }
}

/// Stands in for a deleted record in a hash.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Digest {
    /// The CRC-32C of the record's key and value, and their length in bytes.
    pub(crate) crc: u32,
    pub(crate) len: usize,
}

impl Digest {
    pub(crate) fn of(key: RecordKey, value: &[u8]) -> Self {
        Self { crc: append(0, key, value), len: key.len() + value.len() }
    }
}

fn append(crc: u32, key: RecordKey, value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(crc, &key.to_bytes()[..key.len()]), value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_hashes_like_its_record() {
        let mut direct = Hasher::new(-1, 9, true);
        let mut digested = Hasher::new(-1, 9, true);
        for len in [0, 1, 4078, 4079, 4080, 20_000] {
            let key = RecordKey { revision: Revision::new(len, 1), tombstone: len == 1 };
            let value: Vec<u8> = (0..len).map(|at| at as u8).collect();
            direct.write(key, &value);
            digested.write_digest(Digest::of(key, &value));
            assert_eq!(digested.finish(), direct.finish(), "{len}");
        }
    }
}
