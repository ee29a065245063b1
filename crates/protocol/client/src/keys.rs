//! The keys that a request selects.

use bytes::Bytes;
use types::prefix_end;

/// The lowest key, since keys are not empty. As a range's end it means "no upper bound".
pub(crate) const ZERO: Bytes = Bytes::from_static(b"\0");

/// One key or a range of keys. Strings and byte strings convert to a single key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keys {
    pub(crate) key: Bytes,
    pub(crate) range_end: Bytes,
}

impl Keys {
    /// The keys that start with `prefix`.
    #[must_use]
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self::range(&prefix, prefix_end(prefix.as_ref()))
    }

    /// The keys from `start` up to, but not including, `end`. As in etcd's API, the end `"\0"`
    /// means "no upper bound".
    #[must_use]
    pub fn range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        match (start.as_ref(), end.as_ref()) {
            // No key is below an empty end, but on the wire that end would select `start`.
            (_, []) => Self { key: copy([1]), range_end: copy([1]) },
            ([], end) => Self { key: ZERO, range_end: copy(end) },
            (start, end) => Self { key: copy(start), range_end: copy(end) },
        }
    }

    /// `start` and all keys after it.
    #[must_use]
    pub fn from_key(start: impl AsRef<[u8]>) -> Self {
        Self::range(start, ZERO)
    }

    /// All keys.
    #[must_use]
    pub fn all() -> Self {
        Self::from_key(ZERO)
    }
}

impl<K: AsRef<[u8]>> From<K> for Keys {
    fn from(key: K) -> Self {
        Self { key: copy(key), range_end: Bytes::new() }
    }
}

pub(crate) fn copy(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}
