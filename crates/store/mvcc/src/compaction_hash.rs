//! The hashes of the latest compactions (`docs/dev/formats/schema.md`), computed on demand.
//!
//! Go etcd hashes the whole store in each compaction, including the records that it deletes. Here
//! a compaction only logs the CRC and length of each record that it deletes, in about 9 bytes. CRCs
//! can be concatenated, so a later scan of the remaining records, merged with the logs, yields the
//! same hash.
//!
//! Invariant: a view has the log of every compaction since its oldest log, and a record is logged
//! before it is deleted. So each record that a logged compaction saw is in the view, a log or both.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use proto::varint;
use types::{RecordKey, Revision, locked};

use crate::hash::{Digest, Hasher};
use crate::{KvHash, ReadView, Result};

/// The number of compactions whose hashes are available, as in Go etcd.
const HASHES_MAX: usize = 10;
/// Older logs are dropped once the logs have this size together. The newest is always kept.
const LOG_BYTES_MAX: usize = 8 << 20;

/// The records that one compaction deleted, from which its hash is computed.
pub(crate) struct CompactionLog {
    revision: i64,
    /// A hasher that has seen no record.
    hasher: Hasher,
    /// The deleted records in order, packed by [`push`](Self::push).
    deleted: Mutex<Packed>,
    is_finished: AtomicBool,
    /// Locked while the hash is computed, so that concurrent requests share one scan.
    hash: Mutex<Option<KvHash>>,
}

#[derive(Default)]
struct Packed {
    bytes: Vec<u8>,
    last_main: i64,
}

impl CompactionLog {
    /// `keeps_any` is whether the compaction leaves a record at or below its revision.
    pub(crate) fn new(previous: i64, revision: i64, keeps_any: bool) -> Self {
        Self {
            revision,
            hasher: Hasher::new(previous, revision, keeps_any),
            deleted: Mutex::default(),
            is_finished: AtomicBool::new(false),
            hash: Mutex::default(),
        }
    }

    /// Logs the next record that is about to be deleted.
    pub(crate) fn push(&self, key: RecordKey, value: &[u8]) {
        let Digest { crc, len } = Digest::of(key, value);
        let Packed { bytes, last_main } = &mut *locked(&self.deleted);
        varint::put(bytes, (key.revision.main - *last_main) as u64);
        varint::put(bytes, (key.revision.sub as u64) << 1 | u64::from(key.tombstone));
        varint::put(bytes, len as u64);
        bytes.extend_from_slice(&crc.to_le_bytes());
        *last_main = key.revision.main;
    }

    /// Makes the hash available, after the last deletion.
    pub(crate) fn finish(&self) {
        locked(&self.deleted).bytes.shrink_to_fit();
        self.is_finished.store(true, Ordering::Release);
    }

    /// A copy of the records logged so far.
    fn deleted(&self) -> impl Iterator<Item = (RecordKey, Digest)> + use<> {
        let bytes = locked(&self.deleted).bytes.clone();
        let mut position = 0;
        let mut main = 0;

        std::iter::from_fn(move || {
            let mut rest = &bytes[position..];
            main += varint::take(&mut rest).ok()? as i64;
            let sub = varint::take(&mut rest).ok()?;
            let len = varint::take(&mut rest).ok()?;
            let (crc, rest) = rest.split_first_chunk()?;
            position = bytes.len() - rest.len();

            let revision = Revision::new(main, (sub >> 1) as i64);
            let digest = Digest { crc: u32::from_le_bytes(*crc), len: len as usize };
            Some((RecordKey { revision, tombstone: sub & 1 == 1 }, digest))
        })
    }
}

/// The logs of the latest compactions, oldest first. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct CompactionLogs(Arc<[Arc<CompactionLog>]>);

impl CompactionLogs {
    /// Adds the log of a compaction that is about to start, and drops the oldest ones.
    pub(crate) fn push(&mut self, log: Arc<CompactionLog>) {
        let mut bytes = 0;
        let mut fitting = 0;
        for earlier in self.0.iter().rev().take(HASHES_MAX) {
            bytes += locked(&earlier.deleted).bytes.len();
            if bytes > LOG_BYTES_MAX {
                break;
            }
            fitting += 1;
        }

        let dropped = self.0.len().saturating_sub(fitting.max(1));
        self.0 = self.0[dropped..].iter().cloned().chain([log]).collect();
    }

    /// The positions and logs of the compactions that have a hash, newest first.
    fn finished(&self) -> impl Iterator<Item = (usize, &Arc<CompactionLog>)> {
        let logs = self.0.iter().enumerate().rev();
        logs.filter(|(_, log)| log.is_finished.load(Ordering::Acquire)).take(HASHES_MAX)
    }
}

impl ReadView {
    /// The revisions of the compactions that have a hash, newest first. One that was resumed after
    /// a restart has none, since some of the records to hash were already gone.
    #[must_use]
    pub fn hashed_compactions(&self) -> Vec<i64> {
        self.compaction_logs.finished().map(|(_, log)| log.revision).collect()
    }

    /// The result of `HashKV`: the hash of the compaction at `revision` if it has one, and
    /// otherwise [`hash`](Self::hash). The first request for a compaction's hash reads every record
    /// up to the revision too.
    ///
    /// # Errors
    /// As [`hash`](Self::hash).
    pub fn hash_kv(&self, revision: i64) -> Result<KvHash> {
        let found = self.compaction_logs.finished().find(|(_, log)| log.revision == revision);
        let Some((position, log)) = found else { return self.hash(revision) };

        let mut hash = locked(&log.hash);
        if let Some(known) = *hash {
            return Ok(known);
        }
        let computed = self.hash_compaction(&self.compaction_logs.0[position..])?;
        *hash = Some(computed);
        Ok(computed)
    }

    /// Computes the hash of the first of `logs`. The records in the others survived it.
    fn hash_compaction(&self, logs: &[Arc<CompactionLog>]) -> Result<KvHash> {
        let mut hasher = logs[0].hasher.clone();
        let end = Revision::new(logs[0].revision.saturating_add(1), 0);
        let mut stored = self.records.records(Revision::default(), end);
        let mut next_stored = stored.next().transpose()?;
        let mut deleted: Vec<_> = logs.iter().map(|log| log.deleted().peekable()).collect();

        // Merge the stored and the deleted records, because the hash needs them in revision order.
        loop {
            let heads = deleted.iter_mut().enumerate();
            let heads = heads.filter_map(|(position, log)| Some((position, *log.peek()?)));
            let next_deleted = heads.min_by_key(|(_, (key, _))| key.revision);
            let before = match next_deleted {
                Some((_, (key, _))) => key.revision,
                None => end,
            };

            // A view that is older than a deletion still has the record. It is hashed once.
            while let Some((key, value)) = next_stored.take_if(|(key, _)| key.revision <= before) {
                // The compaction has finished, so it kept each stored record that no log has.
                if key.revision < before && hasher.covers(key, || Ok(true))? {
                    hasher.write(key, &value);
                }
                next_stored = stored.next().transpose()?;
            }

            let (position, (key, digest)) = match next_deleted {
                Some(next) if before < end => next,
                _ => return Ok(hasher.finish()),
            };
            // The compaction kept the records that only a later one has deleted.
            let has_survived = position > 0;
            if hasher.covers(key, || Ok(has_survived))? {
                hasher.write_digest(digest);
            }
            deleted[position].next();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The revisions that have a hash after compactions with logs of these sizes.
    fn hashed_after(log_bytes: &[usize]) -> Vec<i64> {
        let mut logs = CompactionLogs::default();
        for (revision, bytes) in (1..).zip(log_bytes) {
            let log = Arc::new(CompactionLog::new(revision - 1, revision, true));
            logs.push(Arc::clone(&log));
            locked(&log.deleted).bytes.resize(*bytes, 0);
            log.finish();
        }
        logs.finished().map(|(_, log)| log.revision).collect()
    }

    #[test]
    fn the_lowest_revision_is_evicted() {
        assert_eq!(hashed_after(&[0; 12]), (3..=12).rev().collect::<Vec<i64>>());
    }

    #[test]
    fn large_logs_evict_all_but_the_newest_two() {
        assert_eq!(hashed_after(&[LOG_BYTES_MAX / 3; 6]), [6, 5, 4, 3]);
        assert_eq!(hashed_after(&[LOG_BYTES_MAX + 1; 3]), [3, 2]);
    }
}
