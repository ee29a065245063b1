//! The key ranges that a role or a user may read and write.
//!
//! A user's ranges are the union of a few *parts*. A large role is one part, which all its users
//! share. The user's small roles are merged into another, so that a check need not search each.
//!
//! Invariant: the intervals of a part ascend, are not empty, and neither overlap nor touch.

use std::sync::Arc;

use bytes::Bytes;
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use types::KeyRange;

/// The smallest key, at which a range over all keys starts.
const FIRST: &[u8] = b"\0";

/// A part with more intervals is shared, and never copied for a user.
const COPIED_INTERVALS_MAX: usize = 16;

/// The merged permissions of a role or a user.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Permissions {
    /// The readable keys.
    pub read: Ranges,
    /// The writable keys.
    pub write: Ranges,
}

impl Permissions {
    /// Merges permissions given in any order.
    #[must_use]
    pub fn merge<'a>(permissions: impl IntoIterator<Item = &'a Permission>) -> Self {
        let mut read = Vec::new();
        let mut write = Vec::new();
        for permission in permissions {
            let Some(interval) = Interval::of(permission) else { continue };
            match Type::try_from(permission.perm_type) {
                Ok(Type::Read) => read.push(interval),
                Ok(Type::Write) => write.push(interval),
                Ok(Type::Readwrite) => {
                    read.push(interval.clone());
                    write.push(interval);
                }
                Err(_) => {}
            }
        }

        Self { read: Ranges::merge(read), write: Ranges::merge(write) }
    }

    /// What any of `roles` allows.
    pub(crate) fn union<'a>(roles: impl Iterator<Item = &'a Self>) -> Self {
        let (read, write): (Vec<_>, Vec<_>) = roles.map(|role| (&role.read, &role.write)).unzip();
        Self { read: Ranges::union(&read), write: Ranges::union(&write) }
    }
}

/// A set of keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Ranges {
    parts: Vec<Arc<[Interval]>>,
}

/// The keys `[start, end)`. An `end` of `None` is unbounded.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Interval {
    start: Bytes,
    end: Option<Bytes>,
}

impl Interval {
    /// The interval of a permission. `None` if the key is empty or the end is not above the start,
    /// which only an etcd version without that validation could have stored.
    fn of(permission: &Permission) -> Option<Self> {
        if permission.key.is_empty() {
            return None;
        }
        let range = KeyRange::parse(permission.key.clone(), permission.range_end.clone());
        let interval = match range {
            KeyRange::Key(key) => {
                // A zero byte makes the smallest key that sorts after `key`.
                let after = [&key[..], FIRST].concat();
                Self { start: key, end: Some(after.into()) }
            }
            KeyRange::Range(start, end) => Self { start, end: Some(end) },
            KeyRange::From(start) => Self { start, end: None },
            KeyRange::All => Self { start: Bytes::from_static(FIRST), end: None },
        };
        match &interval.end {
            Some(end) if *end <= interval.start => None,
            _ => Some(interval),
        }
    }

    /// Whether the interval's end is at or after `key`, so that no key lies between the two.
    fn reaches(&self, key: &[u8]) -> bool {
        self.end.as_ref().is_none_or(|end| end >= key)
    }
}

impl Ranges {
    /// A set of at most one part.
    fn merge(mut intervals: Vec<Interval>) -> Self {
        if intervals.is_empty() {
            return Self::default();
        }

        intervals.sort_by(|one, other| one.start.cmp(&other.start));
        let mut merged: Vec<Interval> = Vec::with_capacity(intervals.len());
        for next in intervals {
            match merged.last_mut() {
                Some(last) if last.reaches(&next.start) => {
                    let extends_last = match (&last.end, &next.end) {
                        (Some(last_end), Some(next_end)) => last_end < next_end,
                        (Some(_), None) => true,
                        (None, _) => false,
                    };
                    if extends_last {
                        last.end = next.end;
                    }
                }
                _ => merged.push(next),
            }
        }
        Self { parts: vec![merged.into()] }
    }

    fn union(sets: &[&Self]) -> Self {
        let all = sets.iter().flat_map(|set| set.parts.iter().cloned());
        let (mut parts, mut small): (Vec<_>, Vec<_>) =
            all.partition(|part| part.len() > COPIED_INTERVALS_MAX);
        if small.len() > 1 {
            small = Self::merge(small.concat()).parts;
        }
        parts.append(&mut small);
        Self { parts }
    }

    /// Whether the set contains every key of the range. A range whose end is not above its start is
    /// empty; as in Go etcd, the set must then contain its start.
    #[must_use]
    pub fn cover(&self, range: &KeyRange) -> bool {
        match range {
            KeyRange::Key(key) => self.contain(key),
            KeyRange::Range(start, end) if end <= start => self.contain(start),
            KeyRange::Range(start, end) => self.cover_interval(start, Some(end)),
            KeyRange::From(start) => self.cover_interval(start, None),
            KeyRange::All => self.cover_interval(FIRST, None),
        }
    }

    /// As in Go etcd, a range may be covered only by the intervals of several roles together.
    fn cover_interval(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        let mut next = start;
        while let Some(interval) = self.containing(next) {
            match interval.end.as_deref() {
                Some(reached) if end.is_none_or(|end| reached < end) => next = reached,
                _ => return true,
            }
        }
        false
    }

    /// Whether a key is in the set.
    #[must_use]
    pub fn contain(&self, key: &[u8]) -> bool {
        self.containing(key).is_some()
    }

    /// Whether the set contains every key of a sorted collection. `seek` returns the collection's
    /// first key at or after its argument. Only one key of each interval is visited.
    pub(crate) fn contain_all<K: AsRef<[u8]>>(&self, seek: impl Fn(&[u8]) -> Option<K>) -> bool {
        let mut next = seek(b"");
        while let Some(key) = next {
            let Some(interval) = self.containing(key.as_ref()) else { return false };
            // All keys up to the end of this interval are in the set.
            next = interval.end.as_deref().and_then(&seek);
        }
        true
    }

    /// An interval that contains the key, from any part.
    fn containing(&self, key: &[u8]) -> Option<&Interval> {
        self.parts.iter().find_map(|part| {
            let started = part.partition_point(|interval| &interval.start[..] <= key);
            let last = part[..started].last()?;
            last.end.as_deref().is_none_or(|end| key < end).then_some(last)
        })
    }

    /// The set as ascending, disjoint ranges.
    pub(crate) fn to_key_ranges(&self) -> Vec<KeyRange> {
        let range = |Interval { start, end }| match end {
            Some(end) => KeyRange::Range(start, end),
            None => KeyRange::From(start),
        };
        let merged = Self::merge(self.parts.concat());
        merged.parts.concat().into_iter().map(range).collect()
    }
}

#[cfg(test)]
#[path = "permissions_test.rs"]
mod tests;
