//! A hash map for ids that the server assigns.
//!
//! Fan-out looks up ids for every event of every watcher, where SipHash would dominate. Clients do
//! not choose these ids, so one multiplication is a sufficient hash.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// A map whose keys hash as one `u64`.
pub(crate) type IdMap<K, V> = HashMap<K, V, BuildHasherDefault<IdHasher>>;

/// Fibonacci hashing.
#[derive(Default)]
pub(crate) struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u64(&mut self, id: u64) {
        self.0 = (self.0 ^ id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    /// The table takes buckets from the low bits; the product's high bits are mixed best.
    fn finish(&self) -> u64 {
        self.0.rotate_left(26)
    }
}
