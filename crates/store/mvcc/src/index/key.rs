//! A key borrowed from the index, as the prefix and suffix in which it is stored.

use std::ops::Range;

/// A key split into its leaf's common prefix and its own suffix.
#[derive(Clone, Copy)]
pub(crate) struct Key<'a> {
    pub(super) prefix: &'a [u8],
    pub(super) suffix: &'a [u8],
}

impl Key<'_> {
    pub(crate) const fn len(self) -> usize {
        self.prefix.len() + self.suffix.len()
    }

    /// An owned copy.
    pub(crate) fn to_vec(self) -> Vec<u8> {
        [self.prefix, self.suffix].concat()
    }

    /// Whether this key equals `key`.
    pub(crate) fn is(self, key: &[u8]) -> bool {
        key.strip_prefix(self.prefix) == Some(self.suffix)
    }

    /// The length of the common prefix of two keys.
    pub(super) fn common_prefix_len(self, other: Self) -> usize {
        // Two keys of one leaf have that leaf's prefix in common.
        if std::ptr::eq(self.prefix, other.prefix) {
            return self.prefix.len() + common_len(self.suffix, other.suffix);
        }
        let bytes = |key: Self| key.prefix.iter().chain(key.suffix).copied();
        bytes(self).zip(bytes(other)).take_while(|(left, right)| left == right).count()
    }

    /// Appends a range of the key's bytes to `out`.
    pub(crate) fn write_range(self, range: Range<usize>, out: &mut Vec<u8>) {
        let split = self.prefix.len();
        let start = range.start;
        let end = range.end;
        out.extend_from_slice(&self.prefix[start.min(split)..end.min(split)]);
        out.extend_from_slice(&self.suffix[start.max(split) - split..end.max(split) - split]);
    }
}

/// The length of the common prefix of two byte strings.
pub(crate) fn common_len(left: &[u8], right: &[u8]) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}
