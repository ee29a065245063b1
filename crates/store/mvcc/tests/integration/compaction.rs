//! Compaction: rejected revisions, removed and remaining records, and compaction hashes.

use env::{Rng, SeededRng};
use mvcc::{Error, LargeResponse, ResponseMemory};
use prost::Message;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use simenv::Operation;
use types::Revision;

use crate::support::Fixture;

fn put(fixture: &mut Fixture, key: &'static str) {
    let request = PutRequest { key: key.into(), ..PutRequest::default() };
    fixture.store.put(&mut fixture.backend, &request, &|_| true).unwrap();
}

fn delete(fixture: &mut Fixture, key: &'static str) {
    let request = DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() };
    fixture.store.delete_range(&mut fixture.backend, &request).unwrap();
}

/// Revisions 2 to 5: a key written twice, deleted, and another one written.
fn history() -> Fixture {
    let mut fixture = Fixture::new();
    put(&mut fixture, "key");
    put(&mut fixture, "key");
    delete(&mut fixture, "key");
    put(&mut fixture, "other");
    fixture
}

#[test]
fn compacting_at_a_future_or_compacted_revision_fails() {
    let mut fixture = history();
    assert!(matches!(fixture.compact(6), Err(Error::FutureRevision)));
    assert!(matches!(fixture.compact(-1), Err(Error::Compacted)));
    fixture.compact(0).unwrap();
    assert!(matches!(fixture.compact(0), Err(Error::Compacted)));
    fixture.compact(5).unwrap();
    assert!(matches!(fixture.compact(5), Err(Error::Compacted)));
    assert!(matches!(fixture.compact(6), Err(Error::FutureRevision)));
}

#[test]
fn compaction_affects_new_views_immediately_and_older_views_never() {
    let mut fixture = history();
    let before = fixture.view();
    fixture.compact(4).unwrap();
    let after = fixture.view();
    fixture.finish_compactions();
    for revision in [2, 3] {
        assert!(matches!(after.get(b"key", revision), Err(Error::Compacted)));
        assert!(before.get(b"key", revision).unwrap().is_some());
    }
    assert_eq!(after.get(b"key", 4).unwrap(), None);
    assert_eq!(before.compact_revision(), -1);
    assert_eq!(after.compact_revision(), 4);
}

/// A watcher that starts at the compact revision has to see the deletion
/// (<https://github.com/etcd-io/etcd/issues/18089>).
#[test]
fn delete_event_at_the_compact_revision_is_kept() {
    let mut fixture = history();
    fixture.compact(4).unwrap();
    for _ in 0..2 {
        fixture.finish_compactions();
        let view = fixture.view();
        let events: Vec<_> = view.events(4, 10).unwrap().map(Result::unwrap).collect();
        let revisions: Vec<i64> = events.iter().map(|event| event.revision.main).collect();
        assert_eq!(revisions, [4, 5]);
        assert!(matches!(view.events(3, 10), Err(Error::Compacted)));
        fixture.commit();
        fixture.reopen();
    }
    fixture.compact(5).unwrap();
    fixture.finish_compactions();
    assert_eq!(fixture.record_count(), 1);
}

#[test]
fn compaction_resumes_after_a_restart() {
    let mut fixture = Fixture::new();
    for _ in 0..50 {
        put(&mut fixture, "key");
    }
    fixture.compact(40).unwrap();
    fixture.step(10);
    fixture.reopen();
    assert_eq!(fixture.compactions.len(), 1);
    assert_eq!(fixture.store.compact_revision(), 40);
    assert!(matches!(fixture.view().get(b"key", 39), Err(Error::Compacted)));
    assert!(fixture.view().leftover().unwrap().is_some());
    fixture.finish_compactions();
    assert_eq!(fixture.view().leftover().unwrap(), None);
    assert_eq!(fixture.record_count(), 12);
    assert_eq!(fixture.view().hashed_compactions(), [0; 0]);
    // The next compaction produces a hash again.
    fixture.compact(51).unwrap();
    fixture.finish_compactions();
    let hash = fixture.view().hash_kv(51).unwrap();
    assert_eq!((hash.compact_revision, hash.revision), (40, 51));
}

#[test]
fn consecutive_compactions_each_store_a_hash() {
    let mut fixture = history();
    fixture.compact(2).unwrap();
    fixture.compact(4).unwrap();
    let whole = fixture.view().hash(5).unwrap();
    fixture.finish_compactions();
    assert_eq!(fixture.view().hash_kv(2).unwrap().compact_revision, -1);
    assert_eq!(fixture.view().hash_kv(4).unwrap().compact_revision, 2);
    assert_eq!(fixture.view().hash(5).unwrap(), whole, "the hash does not depend on the progress");
}

#[test]
fn hash_skips_a_tombstone_at_the_compact_revision() {
    let mut fixture = Fixture::new();
    put(&mut fixture, "key");
    delete(&mut fixture, "key");
    fixture.compact(3).unwrap();
    fixture.finish_compactions();
    assert_eq!(fixture.record_count(), 1, "the deletion itself");
    assert_eq!(fixture.view().hash(0).unwrap().hash, crc32c::crc32c(b"key"));
}

/// Hashes the records left after a compaction as Go etcd does when no key is live: all of them
/// except a tombstone at the compact revision.
fn hash_of_all(fixture: &Fixture, compact_revision: i64) -> u32 {
    let (from, to) = (Revision::default(), Revision::new(i64::MAX, 0));
    let view = fixture.backend.view();
    let records = view.records(from, to).map(Result::unwrap);
    let hashed =
        records.filter(|(key, _)| !(key.tombstone && key.revision.main == compact_revision));
    hashed.fold(crc32c::crc32c(b"key"), |hash, (key, value)| {
        let bytes = key.to_bytes();
        crc32c::crc32c_append(crc32c::crc32c_append(hash, &bytes[..key.len()]), &value)
    })
}

#[test]
fn hash_without_live_keys_is_independent_of_compaction_progress() {
    // At the deletion of the first key, at the write of the second, at its deletion.
    for compact_revision in [52, 53, 54] {
        let mut fixture = Fixture::new();
        for _ in 0..50 {
            put(&mut fixture, "a");
        }
        delete(&mut fixture, "a");
        put(&mut fixture, "b");
        delete(&mut fixture, "b");
        fixture.compact(compact_revision).unwrap();
        let hash = fixture.view().hash(0).unwrap();
        while fixture.step(10) {
            assert_eq!(fixture.view().hash(0).unwrap(), hash, "between steps");
            fixture.reopen();
            assert_eq!(fixture.view().hash(0).unwrap(), hash, "after a restart between steps");
        }
        assert_eq!(hash.hash, hash_of_all(&fixture, compact_revision));
    }
}

/// HashKV treats revision 0 as the newest revision.
#[test]
fn compaction_at_revision_0_stores_no_hash() {
    let mut fixture = history();
    fixture.compact(0).unwrap();
    fixture.finish_compactions();
    assert_eq!(fixture.view().hashed_compactions(), [0; 0]);
}

#[test]
fn first_view_after_a_compaction_still_has_all_events() {
    let mut fixture = history();
    fixture.compact(4).unwrap();
    let view = fixture.view();
    fixture.finish_compactions();
    let revisions = |view: &mvcc::ReadView| -> Vec<i64> {
        view.all_events(2, 9).map(|event| event.unwrap().revision.main).collect()
    };
    assert_eq!(revisions(&view), [2, 3, 4, 5]);
    assert_eq!(revisions(&fixture.view()), [4, 5]);
}

#[test]
fn first_view_after_a_compaction_still_has_previous_values() {
    let mut fixture = history();
    let scheduled = fixture.store.compact(&mut fixture.backend, 4).unwrap();
    let first = fixture.view();
    while fixture.store.compact_index(&scheduled, 1) == mvcc::Slice::More {}
    for (view, is_there) in [(first, true), (fixture.view(), false)] {
        assert_eq!(view.prev_kv(b"key", 3).unwrap(), None);
        assert_eq!(view.new_prev_kv(b"key", 3).unwrap().is_some(), is_there);
        assert_eq!(view.new_prev_kv(b"key", 2).unwrap(), None);
    }
}

#[test]
fn large_response_follows_later_views_until_its_revision_is_compacted() {
    let mut fixture = Fixture::new();
    ["kept", "last", "more", "overwritten"].into_iter().for_each(|key| put(&mut fixture, key));
    let all = RangeRequest { key: "a".into(), range_end: "z".into(), ..RangeRequest::default() };
    let expected = fixture.view().range(&all).unwrap().encode_to_vec();
    let draft = fixture.view().draft_range(&all).unwrap();
    let mut response = LargeResponse::new(draft, &ResponseMemory::new(0, 0), usize::MAX).unwrap();
    put(&mut fixture, "overwritten");
    for (revision, can_follow) in [(5, true), (6, false)] {
        fixture.compact(revision).unwrap();
        fixture.finish_compactions();
        assert_eq!(response.follow(&fixture.view()), can_follow);
    }
    assert_eq!(response.next_chunk(usize::MAX).unwrap().concat(), expected);
}

/// The reads, and the pages written, to compact `updates` random updates of 2 kB objects.
fn cost_of_compaction(objects: u64, updates: u64, restarts: bool) -> (u64, u64) {
    let (mut fixture, mut rng) = (Fixture::new(), SeededRng::new(1));
    for number in (0..objects).chain((0..updates).map(|_| rng.below(objects))) {
        let (key, value) = (format!("/registry/pods/{number:028}").into(), vec![7; 2000].into());
        let request = PutRequest { key, value, ..PutRequest::default() };
        fixture.store.put(&mut fixture.backend, &request, &|_| true).unwrap();
    }
    fixture.commit();
    fixture.reopen();
    fixture.compact(fixture.store.revision()).unwrap();
    fixture.commit();
    if restarts {
        fixture.step(1);
        fixture.reopen();
        fixture.commit();
    }
    let (reads, writes) = (fixture.disk.counts().of(Operation::Read), fixture.disk.writes().len());
    fixture.finish_compactions();
    let reads = fixture.disk.counts().of(Operation::Read) - reads;
    let written: usize = fixture.disk.writes()[writes..].iter().map(|(_, bytes)| bytes).sum();
    assert_eq!(fixture.record_count() as u64, objects);
    (reads, written as u64 / 4096)
}

#[test]
fn cost_of_a_compaction_follows_the_updates_and_not_the_size_of_the_store() {
    for (objects, restarts) in [(1000, false), (10_000, false), (10_000, true)] {
        let (reads, pages) = cost_of_compaction(objects, 50, restarts);
        assert!(reads <= 3 * 50 && pages <= 4 * 50, "{objects}: {reads} reads, {pages} pages");
    }
}
