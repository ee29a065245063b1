//! Finds some keys in which two members differ, with one exchange.
//!
//! Keys fall into buckets by the hash of their name. The requester sends the sum of each bucket,
//! and the peer lists its keys in a few buckets whose sums differ.

use std::collections::BTreeSet;

use backend::Fingerprint;
use bytes::Bytes;
use mvcc::{ReadView, Result};
use peer_api::{Sample, ValueChunk};

use super::compare::CHUNK_BYTES_MAX;

/// The number of buckets. All their sums must fit into a peer request.
const BUCKETS: usize = 4096;
/// The most buckets in a sample, and the most keys in a result.
const DIFFERENCES_MAX: usize = 5;
/// A sample with more keys is dropped. That takes a store of about ten million.
const SAMPLE_KEYS_MAX: usize = 12_000;
const KEY_BYTES_MAX: usize = 128;

/// What is compared: the live keys at a revision, or else a chunk of their values.
#[derive(Clone, Copy)]
pub(super) struct Subject {
    pub(super) revision: i64,
    pub(super) values: Option<ValueChunk>,
}

impl Subject {
    /// The sum of each bucket.
    pub(super) fn sums(self, view: &ReadView) -> Result<Vec<u64>> {
        let mut sums = vec![0_u64; BUCKETS];
        self.visit(view, &mut |key, hash| {
            let sum = &mut sums[bucket(key) as usize];
            *sum = sum.wrapping_add(hash);
        })?;
        Ok(sums)
    }

    /// The response to a peer's `sums`.
    pub(super) fn sample(self, view: &ReadView, sums: &[u64]) -> Result<Sample> {
        let pairs = (0..).zip(self.sums(view)?.into_iter().zip(sums));
        let differing = pairs.filter_map(|(bucket, (own, its))| (own != *its).then_some(bucket));
        self.list(view, differing.take(DIFFERENCES_MAX).collect())
    }

    /// The keys that differ from a peer's sample.
    pub(super) fn differing_keys(self, view: &ReadView, mut its: Sample) -> Result<Vec<Bytes>> {
        its.buckets.truncate(DIFFERENCES_MAX);
        let own = self.list(view, its.buckets.clone())?;
        if own.buckets.is_empty() {
            return Ok(Vec::new());
        }

        let [own, its]: [BTreeSet<_>; 2] =
            [own, its].map(|sample| sample.keys.into_iter().zip(sample.hashes).collect());
        let keys: BTreeSet<&Bytes> = own.symmetric_difference(&its).map(|(key, _)| key).collect();
        Ok(keys.into_iter().take(DIFFERENCES_MAX).cloned().collect())
    }

    fn list(self, view: &ReadView, buckets: Vec<u32>) -> Result<Sample> {
        let mut sample = Sample { buckets, ..Sample::default() };
        self.visit(view, &mut |key, hash| {
            if sample.keys.len() == SAMPLE_KEYS_MAX {
                // This also empties `buckets`, so no later key is added.
                sample = Sample::default();
            } else if sample.buckets.contains(&bucket(key)) {
                sample.keys.push(Bytes::copy_from_slice(&key[..key.len().min(KEY_BYTES_MAX)]));
                sample.hashes.push(hash);
            }
        })?;
        Ok(sample)
    }

    fn visit(self, view: &ReadView, visit: &mut dyn FnMut(&[u8], u64)) -> Result<()> {
        let Some(ValueChunk { from, to, .. }) = self.values else {
            return view.visit_key_hashes(self.revision, visit);
        };
        let end = view.visit_value_hashes(self.revision, from..to, 2 * CHUNK_BYTES_MAX, visit)?;
        if end == to { Ok(()) } else { Err(mvcc::Error::OverBudget) }
    }
}

fn bucket(key: &[u8]) -> u32 {
    (Fingerprint::EMPTY.bytes(key).finish() % BUCKETS as u64) as u32
}
