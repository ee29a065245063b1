//! A range of keys, parsed from the wire's `(key, range_end)`.

use bytes::Bytes;

/// The keys that a request selects.
///
/// etcd's rule (KV API): an empty `range_end` selects one key; `range_end == "\0"` selects every
/// key from `key` on; `key == "\0"` with `range_end == "\0"` selects all keys; otherwise the range
/// is `[key, range_end)`.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub enum KeyRange {
    /// One key.
    Key(Bytes),
    /// `[start, end)`; empty if `end <= start`.
    Range(Bytes, Bytes),
    /// Every key at or after the start.
    From(Bytes),
    /// Every key.
    All,
}

impl KeyRange {
    /// Parses a request's `key` and `range_end` fields.
    #[must_use]
    pub fn parse(key: Bytes, range_end: Bytes) -> Self {
        match (&key[..], &range_end[..]) {
            (_, []) => Self::Key(key),
            ([0], [0]) => Self::All,
            (_, [0]) => Self::From(key),
            _ => Self::Range(key, range_end),
        }
    }

    /// The first key that can be in the range (inclusive).
    #[must_use]
    pub fn start(&self) -> &[u8] {
        match self {
            Self::Key(key) | Self::Range(key, _) | Self::From(key) => key,
            Self::All => &[],
        }
    }

    /// The exclusive end; `None` if the range is unbounded. Also `None` for [`Key`](Self::Key),
    /// whose end would need an allocation; use [`contains`](Self::contains) instead.
    #[must_use]
    pub fn end(&self) -> Option<&[u8]> {
        match self {
            Self::Range(_, end) => Some(end),
            Self::Key(_) | Self::From(_) | Self::All => None,
        }
    }

    /// Whether `key` is in the range.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(only) => only == key,
            Self::Range(start, end) => &start[..] <= key && key < &end[..],
            Self::From(start) => &start[..] <= key,
            Self::All => true,
        }
    }

    /// Whether the two ranges have a key in common.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Key(key), range) | (range, Self::Key(key)) => range.contains(key),
            _ => {
                let start = self.start().max(other.start());
                [self.end(), other.end()].into_iter().flatten().all(|end| start < end)
            }
        }
    }
}

/// Returns the `range_end` that selects all keys with `prefix`: the prefix with its last byte below
/// 0xff incremented, or `\0` (no upper bound) if there is no such byte.
#[must_use]
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let Some(last) = prefix.iter().rposition(|byte| *byte < 0xff) else {
        return Bytes::from_static(b"\0");
    };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(key: &'static str, end: &'static str) -> KeyRange {
        KeyRange::parse(Bytes::from_static(key.as_bytes()), Bytes::from_static(end.as_bytes()))
    }

    #[test]
    fn parse_handles_every_wire_form() {
        assert_eq!(parse("a", ""), KeyRange::Key(Bytes::from_static(b"a")));
        assert_eq!(parse("\0", ""), KeyRange::Key(Bytes::from_static(b"\0")));
        assert_eq!(parse("\0", "\0"), KeyRange::All);
        assert_eq!(parse("a", "\0"), KeyRange::From(Bytes::from_static(b"a")));
        assert_eq!(
            parse("a", "b"),
            KeyRange::Range(Bytes::from_static(b"a"), Bytes::from_static(b"b"))
        );
    }

    #[test]
    fn overlap_agrees_with_membership() {
        let ranges = [
            parse("b", ""),
            parse("a", "c"),
            parse("c", "d"),
            parse("d", "b"),
            parse("b", "\0"),
            parse("\0", "\0"),
        ];
        let keys = ["a", "b", "bb", "c", "cc", "d", "e"];
        for x in &ranges {
            for y in &ranges {
                let shared =
                    keys.iter().any(|key| x.contains(key.as_bytes()) && y.contains(key.as_bytes()));
                assert_eq!(x.overlaps(y), shared, "{x:?} {y:?}");
            }
        }
    }

    #[test]
    fn prefix_end_increments_the_last_byte_below_0xff() {
        assert_eq!(prefix_end(b"abc"), &b"abd"[..]);
        assert_eq!(prefix_end(b"a\xff\xff"), &b"b"[..]);
        assert_eq!(prefix_end(b"\xff"), &b"\0"[..]);
        assert_eq!(prefix_end(b""), &b"\0"[..]);
    }
}
