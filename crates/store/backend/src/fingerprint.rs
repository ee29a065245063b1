//! The 64-bit hash from which members build the digests that they compare.
//!
//! It detects accidents, not attacks. The digest of a set is the wrapping sum of its items' hashes,
//! so an item is added or removed in O(1).
//!
//! Invariant: the result is the same on every platform. A change needs a new
//! `apply::Digest::VERSION`.

/// Odd constants: the fractions of the golden ratio and of pi.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
const SEED: u64 = 0x243f_6a88_85a3_08d3;

/// The hash of a sequence of fields.
#[derive(Clone, Copy, Debug)]
pub struct Fingerprint(u64);

impl Fingerprint {
    /// The hash of no field.
    pub const EMPTY: Self = Self(SEED);

    /// Appends a number.
    #[inline]
    #[must_use]
    pub const fn number(self, number: u64) -> Self {
        let product = (self.0 ^ number) as u128 * MULTIPLIER as u128;
        Self(product as u64 ^ (product >> 64) as u64)
    }

    /// Appends a byte string and its length.
    #[inline]
    #[must_use]
    pub fn bytes(self, bytes: &[u8]) -> Self {
        let (words, rest) = bytes.as_chunks();
        let start = self.number(bytes.len() as u64);
        let hash = words.iter().fold(start, |hash, word| hash.number(u64::from_le_bytes(*word)));
        // The last eight bytes cover the incomplete word, and overlap the words before it.
        hash.number(match bytes.last_chunk() {
            Some(last) => u64::from_le_bytes(*last),
            None => rest.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)),
        })
    }

    /// The result. One more round keeps small changes of the last field from cancelling in a sum.
    #[inline]
    #[must_use]
    pub const fn finish(self) -> u64 {
        self.number(SEED).0
    }

    /// The digest of a set.
    pub fn sum(items: impl IntoIterator<Item = Self>) -> u64 {
        items.into_iter().map(Self::finish).fold(0, u64::wrapping_add)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_bit_and_the_length_count() {
        let mut seen = BTreeSet::new();
        for len in 0..40 {
            assert!(seen.insert(Fingerprint::EMPTY.bytes(&vec![0; len]).finish()));
            for bit in 0..8 * len {
                let mut bytes = vec![0; len];
                bytes[bit / 8] = 1 << (bit % 8);
                assert!(seen.insert(Fingerprint::EMPTY.bytes(&bytes).finish()), "{bytes:?}");
            }
        }
    }

    #[test]
    fn sets_of_near_numbers_have_distinct_sums() {
        let mut seen = BTreeSet::new();
        for pair in (0..200).flat_map(|high| (0..high).map(move |low| [low, high])) {
            assert!(seen.insert(Fingerprint::sum(pair.map(|it| Fingerprint::EMPTY.number(it)))));
        }
    }
}
