//! Finds the keys that exist after a history of puts and deletes, in bounded memory.
//!
//! Keys are tracked by 64-bit fingerprints under a random seed; the chance that two of ten million
//! keys share one is 3 in a million. If there are too many, the fingerprints are partitioned by
//! their low bits, and each partition takes one pass over the history.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

/// The most fingerprints to hold at once. Their table takes 38 MB, or 71 MB with 64-bit values.
pub const FINGERPRINTS_MAX: usize = 3_000_000;

/// The live keys of one partition, each with a value of its last put.
pub struct LiveKeys<T> {
    seed: RandomState,
    fingerprints: HashMap<u64, T>,
    fingerprints_max: usize,
    /// The number of partitions, a power of two. Only the first pass increases it.
    partitions: u64,
    /// The partition of the current pass.
    partition: u64,
}

impl<T> LiveKeys<T> {
    /// Starts the first pass.
    pub fn new(fingerprints_max: usize) -> Self {
        let seed = RandomState::new();
        let fingerprints = HashMap::new();
        Self { seed, fingerprints, fingerprints_max, partitions: 1, partition: 0 }
    }

    /// Applies the next put of the history, or a delete if `put` is `None`.
    pub fn apply(&mut self, key: &[u8], put: Option<T>) {
        // The empty key only marks a bumped revision.
        if key.is_empty() {
            return;
        }

        let fingerprint = self.seed.hash_one(key);
        if fingerprint % self.partitions != self.partition {
            return;
        }
        let Some(value) = put else {
            self.fingerprints.remove(&fingerprint);
            return;
        };

        self.fingerprints.insert(fingerprint, value);
        // Only the first pass splits the partitions. It keeps counting partition 0.
        if self.partition == 0 && self.fingerprints.len() > self.fingerprints_max {
            self.partitions *= 2;
            let kept = self.fingerprints.drain().filter(|(kept, _)| kept % self.partitions == 0);
            self.fingerprints = kept.collect();
        }
    }

    /// Folds the values of all live keys in any order, after the first pass. `replay` must apply the
    /// whole history again; it is called once for each further partition.
    pub fn fold<A, E>(
        mut self,
        start: A,
        add: fn(A, &T) -> A,
        mut replay: impl FnMut(&mut Self) -> Result<(), E>,
    ) -> Result<A, E> {
        let mut result = self.fingerprints.values().fold(start, add);
        for partition in 1..self.partitions {
            self.partition = partition;
            self.fingerprints.clear();
            replay(&mut self)?;
            result = self.fingerprints.values().fold(result, add);
        }
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Puts 1000 keys twice, deletes 400 and recreates 100 of those.
    fn replay(keys: &mut LiveKeys<()>) {
        for (range, is_delete) in
            [(0..1000, false), (0..1000, false), (0..400, true), (0..100, false)]
        {
            range.for_each(|key: u32| keys.apply(&key.to_be_bytes(), (!is_delete).then_some(())));
        }
    }

    #[test]
    fn count_does_not_depend_on_the_memory_limit() {
        for (limit, needs_passes) in [(1000, false), (999, true), (50, true)] {
            let mut keys = LiveKeys::new(limit);
            replay(&mut keys);
            assert!(keys.fingerprints.len() <= limit);
            let mut passes = 0;
            let count = keys.fold(
                0,
                |count, ()| count + 1,
                |keys| {
                    passes += 1;
                    replay(keys);
                    Ok::<(), ()>(())
                },
            );
            assert_eq!((count, passes > 0), (Ok(700), needs_passes), "limit {limit}");
        }
    }
}
