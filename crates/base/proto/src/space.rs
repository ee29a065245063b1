//! The sums of `Inspect.Space` by key, namespace or writer. A member makes them, and for Go members
//! `etcdctl` does.
//!
//! Invariant: memory is bounded, whatever the number of names.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;

use crate::oxetcd::v1::{Grouping, PrefixUsage};

/// The most namespaces or writers that are counted exactly.
const NAMES_MAX: usize = 1 << 15;
/// The length at which a key is cut.
const KEY_BYTES_MAX: usize = 1024;
/// The same for other names. Kubernetes allows 63 bytes for a namespace, and 128 for a manager.
const NAME_BYTES_MAX: usize = 256;

impl PrefixUsage {
    /// The bytes of live keys and of history.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.live_bytes + self.history_bytes
    }

    /// Adds the counts of `more`.
    pub const fn add_counts(&mut self, more: &Self) {
        self.keys += more.keys;
        self.live_bytes += more.live_bytes;
        self.history_revisions += more.history_revisions;
        self.history_bytes += more.history_bytes;
    }
}

/// Sums by name. When they are too many, the smaller half is dropped.
#[derive(Debug)]
pub struct Groups {
    by: Grouping,
    limit: usize,
    rows: BTreeMap<Bytes, PrefixUsage>,
    has_dropped: bool,
}

impl Groups {
    /// Starts the search for the `limit` largest groups.
    #[must_use]
    pub fn new(by: Grouping, limit: usize) -> Self {
        Self { by, limit, rows: BTreeMap::new(), has_dropped: false }
    }

    /// Counts records under a name. The records of one key must be consecutive.
    pub fn add(&mut self, name: &[u8], usage: &PrefixUsage) {
        let is_key = self.by == Grouping::Key;
        let name = &name[..name.len().min(if is_key { KEY_BYTES_MAX } else { NAME_BYTES_MAX })];
        if let Some(row) = self.rows.get_mut(name) {
            return row.add_counts(usage);
        }

        let rows_max = if is_key { 2 * self.limit } else { NAMES_MAX };
        if self.rows.len() >= rows_max {
            let kept = self.take_largest(rows_max / 2);
            self.rows = kept.into_iter().map(|row| (row.prefix.clone(), row)).collect();
            self.has_dropped = true;
        }
        let name = Bytes::copy_from_slice(name);
        self.rows.insert(name.clone(), PrefixUsage { prefix: name, ..usage.clone() });
    }

    /// Whether rows can be too low or missing. A dropped key never comes again, but other names do.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        self.has_dropped && self.by != Grouping::Key
    }

    /// The largest groups, largest first.
    #[must_use]
    pub fn finish(mut self) -> Vec<PrefixUsage> {
        self.take_largest(self.limit)
    }

    fn take_largest(&mut self, count: usize) -> Vec<PrefixUsage> {
        let mut rows = Vec::from_iter(std::mem::take(&mut self.rows).into_values());
        rows.sort_by_key(|row| Reverse(row.bytes()));
        rows.truncate(count);
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn old(history_bytes: u64) -> PrefixUsage {
        PrefixUsage { history_revisions: 1, history_bytes, ..PrefixUsage::default() }
    }

    #[test]
    fn largest_keys_are_exact_in_little_memory() {
        let mut groups = Groups::new(Grouping::Key, 2);
        for number in 0..100_u8 {
            let revisions = if number % 40 == 7 { number } else { 1 };
            (0..revisions).for_each(|_| groups.add(&[number], &old(10)));
            assert!(groups.rows.len() <= 4);
        }
        assert!(!groups.is_partial());
        let rows = Vec::from_iter(groups.finish().iter().map(|it| (it.prefix[0], it.bytes())));
        assert_eq!(rows, [(87, 870), (47, 470)]);
    }

    #[test]
    fn too_many_writers_are_reported_and_the_largest_stays() {
        let mut groups = Groups::new(Grouping::Writer, 1);
        for number in 0..NAMES_MAX {
            assert!(!groups.is_partial());
            groups.add(b"busy", &old(2));
            groups.add(&number.to_be_bytes(), &old(1));
        }
        assert!(groups.is_partial() && groups.rows.len() <= NAMES_MAX);
        assert_eq!(groups.finish()[0].bytes(), 2 * NAMES_MAX as u64);
    }
}
