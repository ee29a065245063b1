//! The records that a compaction deletes, against those that reads and watches can still request.

use std::collections::BTreeSet;

use types::{LeaseId, Revision};

use crate::index::Index;

const KEY: &[u8] = b"key";

/// The changes of one key, oldest first: the revision, and whether the change is a put.
type Changes = Vec<(Revision, bool)>;

/// Decodes two bits for each change: whether it deletes the key if that is live, and whether it is
/// in the same transaction as the previous change. Every second revision belongs to another key.
fn changes_of(choices: impl Iterator<Item = u64>) -> Changes {
    let mut changes = Changes::new();
    let mut revision = Revision::new(1, 0);
    let mut is_live = false;
    for choice in choices {
        is_live = !is_live || choice & 1 == 0;
        revision = match choice & 2 {
            0 => Revision::new(revision.main + 2, 0),
            _ => Revision::new(revision.main, revision.sub + 1),
        };
        changes.push((revision, is_live));
    }
    changes
}

fn index_of(changes: &Changes) -> Index {
    let mut index = Index::default();
    for &(revision, is_put) in changes {
        if is_put {
            index.put(KEY, revision, LeaseId::NONE);
        } else {
            index.delete(&[KEY], revision);
        }
    }
    index
}

/// The records that clients can request after a compaction at `at`: the value that a read at that
/// revision returns, the key's last event in that revision, and all later events.
fn needed(changes: &Changes, at: i64) -> BTreeSet<Revision> {
    let (earlier, later) = changes.split_at(changes.partition_point(|(it, _)| it.main <= at));
    let mut needed: BTreeSet<Revision> = later.iter().map(|(revision, _)| *revision).collect();
    if let Some(&(revision, is_put)) = earlier.last()
        && (is_put || revision.main == at)
    {
        needed.insert(revision);
    }
    needed
}

/// Compacts at each revision in turn, and compares the remaining records and index entries.
fn check_compactions(changes: &Changes, mut index: Index, revisions: &[i64]) {
    let mut records: BTreeSet<Revision> = changes.iter().map(|(revision, _)| *revision).collect();
    for &at in revisions {
        for deleted in index.compact(at, usize::MAX).into_revisions(at) {
            assert!(records.remove(&deleted), "{deleted:?} is deleted twice");
        }
        assert!(index.is_compacted(at));
        assert_eq!(records, needed(changes, at), "at {at} of {revisions:?}: {changes:?}");

        let entries = index.dump().into_iter().flat_map(|(_, entries)| entries);
        let indexed: BTreeSet<Revision> = entries.map(|entry| entry.revision).collect();
        assert_eq!(indexed, records, "at {at} of {revisions:?}: {changes:?}");
    }
}

#[test]
fn compaction_deletes_exactly_the_records_that_no_client_can_request() {
    for count in 1..=5 {
        for choices in 0..1 << (2 * count) {
            let changes = changes_of((0..count).map(|change| choices >> (2 * change)));
            let index = index_of(&changes);

            let (newest, _) = changes[changes.len() - 1];
            for first in 1..=newest.main {
                for second in first + 1..=newest.main + 1 {
                    check_compactions(&changes, index.clone(), &[first, second]);
                }
            }
        }
    }
}

/// The history fills more chunks than one node of the chunk tree holds. With the period 2, every
/// chunk ends in a tombstone.
#[test]
fn compaction_of_a_long_history_deletes_the_same_records() {
    for period in [2, 7] {
        let changes = changes_of((0..1100).map(|change| change % period));
        let index = index_of(&changes);
        let (newest, _) = changes[changes.len() - 1];

        for at in (1..150).chain(newest.main - 300..=newest.main) {
            check_compactions(&changes, index.clone(), &[at, at + 1]);
        }
    }
}
