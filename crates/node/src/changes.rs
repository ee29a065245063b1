//! Where a log changes the members last. A member that has not applied that entry names voters who
//! may have been replaced long ago: it cannot know whether the change was committed.
//!
//! Invariant: no change lies behind the index, and the index lies within the log. It is too high where
//! entries were replaced or are not in memory.

use proto::raftpb::{Entry, EntryType};
use raft::{MemoryStorage, Storage, StorageAppend};
use types::Index;

/// The last change behind what is applied of a log as it was opened; 0 for none.
pub(crate) fn last_stored(storage: &MemoryStorage, applied: Index) -> Index {
    let may_change = |index: &Index| {
        let entries = storage.entries(*index, index.next(), u64::MAX);
        entries.map_or(true, |entries| entries.iter().any(is_change))
    };
    let mut behind = (applied.0 + 1..=storage.last_index().0).rev().map(Index);
    behind.find(may_change).unwrap_or_default()
}

/// The last change once more is stored; a snapshot may be one. Of a change that is replaced only the
/// entries before the new ones are left, and one of these may be another.
pub(crate) fn last_after(before: Index, append: &StorageAppend) -> Index {
    let mut last = append.snapshot.as_ref().map_or(before.0, |snapshot| snapshot.metadata.index);
    if let Some(first) = append.entries.first() {
        last = last.min(first.index - 1);
    }
    let added = append.entries.iter().rfind(|entry| is_change(entry));
    Index(added.map_or(last, |entry| entry.index))
}

fn is_change(entry: &Entry) -> bool {
    entry.entry_type != EntryType::Normal
}

#[cfg(test)]
mod tests {
    use proto::raftpb::{Snapshot, SnapshotMetadata};

    use super::*;

    /// Entries of which one may be a change.
    fn append(indexes: std::ops::Range<u64>, change: u64) -> StorageAppend {
        let entry = |index| Entry {
            index,
            term: 1,
            entry_type: if index == change { EntryType::ConfChange } else { EntryType::Normal },
            ..Entry::default()
        };
        let entries = indexes.map(entry).collect();
        StorageAppend { hard_state: None, snapshot: None, entries, responses: Vec::new() }
    }

    #[test]
    fn a_change_is_the_last_until_the_next() {
        assert_eq!(last_after(Index(3), &append(4..9, 0)), Index(3));
        assert_eq!(last_after(Index(3), &append(4..9, 6)), Index(6));
        assert_eq!(last_after(Index(3), &append(0..0, 0)), Index(3));
    }

    #[test]
    fn a_change_that_was_replaced_waits_no_more() {
        assert_eq!(last_after(Index(33), &append(13..15, 0)), Index(12));
        let metadata = SnapshotMetadata { index: 20, ..SnapshotMetadata::default() };
        let snapshot = Some(Snapshot { metadata, ..Snapshot::default() });
        assert_eq!(
            last_after(Index(33), &StorageAppend { snapshot, ..append(0..0, 0) }),
            Index(20)
        );
    }

    #[test]
    fn a_change_waits_over_a_restart_until_it_is_applied() {
        let mut storage = MemoryStorage::new();
        storage.append(&append(1..9, 6).entries);
        assert_eq!(last_stored(&storage, Index(5)), Index(6));
        assert_eq!(last_stored(&storage, Index(6)), Index(0));
    }
}
