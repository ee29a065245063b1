//! A real store's views as a [`History`].

use std::path::Path;
use std::sync::Arc;

use mvcc::Store;
use proto::etcdserverpb::PutRequest;

use super::*;

/// Revisions 2 to 4 put `a`, `b` and `a`, 5 deletes both, and 6 puts `a`.
fn history(compact_revision: i64) -> impl History<Error = Error> {
    let disk = simenv::SimDisk::new();
    disk.put_dir(Path::new("/data"));
    let (mut backend, _) =
        backend::open(Arc::new(disk), backend::Options::new("/data/db")).unwrap();
    let mut store = Store::restore(backend.last_committed()).unwrap().store;
    let put = |key: &'static str| PutRequest { key: key.into(), ..PutRequest::default() };

    for key in ["a", "b", "a"] {
        store.put(&mut backend, &put(key), &|_| false).unwrap();
    }
    store.delete_keys(&mut backend, &["a".into(), "b".into()]);
    store.put(&mut backend, &put("a"), &|_| false).unwrap();
    store.compact(&mut backend, compact_revision).unwrap();
    store.view(&backend)
}

fn describe(read: &Changes) -> String {
    let mut text = String::new();
    for change in &read.changes {
        let verb = match change.kind {
            Kind::Put if change.creates => "creates",
            Kind::Put => "updates",
            Kind::Delete => "deletes",
        };
        text += &format!("{} {verb} {}, ", change.revision, change.key.escape_ascii());
    }
    format!("{text}through {}", read.through)
}

#[test]
fn changes_are_cut_only_between_revisions() {
    let history = history(1);
    let cases = [
        (2, 4, usize::MAX, "2 creates a, 3 creates b, 4 updates a, through 4"),
        (2, 6, 1, "2 creates a, through 2"),
        (5, 6, 0, "5 deletes a, 5 deletes b, through 5"),
    ];
    for (from, through, bytes_max, expected) in cases {
        assert_eq!(describe(&history.changes(from, through, bytes_max).unwrap()), expected);
        assert_eq!(describe(&history.new_changes(from, through, bytes_max).unwrap()), expected);
    }
}

#[test]
fn key_index_locates_every_change_of_a_range() {
    let history = history(1);
    let mut revisions = history.locate(&KeyRange::Key("b".into()), 2, &mut 100).unwrap();
    revisions.sort_unstable();

    let read = history.changes_at(&revisions, 6, usize::MAX).unwrap();
    assert_eq!(describe(&read), "3 creates b, 5 deletes b, through 6");
}

#[test]
fn only_new_changes_and_their_previous_values_are_read_below_the_compact_revision() {
    let history = history(4);
    assert_eq!(history.revision(), 6);
    assert_eq!(history.compacted(), 4);
    assert!(history.changes(2, 6, usize::MAX).is_err());

    let changes = history.new_changes(2, 6, usize::MAX).unwrap().changes;
    let created = Some(&changes[0].kv);
    let updated = Some(&changes[2].kv);
    let cases = [(2, None, created), (3, None, created), (4, updated, updated), (5, None, None)];
    for (revision, value, new_value) in cases {
        assert_eq!(history.value_at(b"a", revision).unwrap().as_ref(), value, "{revision}");
        assert_eq!(history.new_value_at(b"a", revision).unwrap().as_ref(), new_value, "{revision}");
    }
}

#[test]
fn previous_values_that_are_read_ahead_equal_those_of_single_reads() {
    for compacted in 1..=5 {
        let history = history(compacted);
        let changes = history.new_changes(2, 6, usize::MAX).unwrap().changes;
        let group: Vec<_> = changes.iter().collect();
        let read = |change: &Change| history.value_at(&change.key, change.revision - 1).unwrap();
        let expected: Vec<_> = changes.iter().map(read).collect();
        assert_eq!(history.read_previous_ahead(&group).unwrap(), expected, "{compacted}");
    }
}
