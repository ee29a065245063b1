//! Where a log changes the members last. A member that has not applied that entry names voters who
//! may have been replaced long ago: it cannot know whether the change was committed.
//!
//! Invariant: an index is too high at worst, where entries were replaced or are not in memory.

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

/// The last change in what is to be stored, of which a snapshot may be one; 0 for none.
pub(crate) fn last_appended(append: &StorageAppend) -> Index {
    let entry = append.entries.iter().rfind(|entry| is_change(entry)).map(|entry| entry.index);
    let snapshot = append.snapshot.as_ref().map(|snapshot| snapshot.metadata.index);
    Index(entry.or(snapshot).unwrap_or_default())
}

fn is_change(entry: &Entry) -> bool {
    entry.entry_type != EntryType::Normal
}
