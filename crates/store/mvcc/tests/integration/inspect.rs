//! Space by prefix, the tree of keys, and the revisions of a key.

use bytes::Bytes;
use env::{Rng, SeededRng};
use mvcc::{Prefixes, Urgency, UsageCounter, UsageScan};
use proto::etcdserverpb::PutRequest;
use proto::inspection::Children;
use proto::oxetcd::v1::PrefixUsage;
use types::KeyRange;

use crate::support::Fixture;

const ALL: [KeyRange; 1] = [KeyRange::From(Bytes::from_static(b"\0"))];

fn put(fixture: &mut Fixture, key: &str, value_bytes: usize) {
    let (key, value) = (key.to_owned().into(), vec![b'v'; value_bytes].into());
    let put = PutRequest { key, value, ..PutRequest::default() };
    fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
}

fn delete(fixture: &mut Fixture, key: &'static str) {
    let _ = fixture.store.delete_keys(&mut fixture.backend, &[key.into()]);
}

/// The total and the largest prefixes, each as `prefix keys+history`.
fn usage(fixture: &Fixture, mut scan: UsageScan) -> Vec<String> {
    while scan.step(&fixture.view()).unwrap() {}
    let (total, largest) = scan.finish();
    let text = |it: &PrefixUsage| {
        format!("{} {}+{}", it.prefix.escape_ascii(), it.keys, it.history_revisions)
    };
    [&total].into_iter().chain(&largest).map(text).collect()
}

/// Each child as `path keys bytes`.
fn listed(page: &Children) -> Vec<String> {
    let children = page.children.iter();
    children.map(|it| format!("{} {} {}", it.path.escape_ascii(), it.keys, it.bytes)).collect()
}

#[test]
fn prefixes_include_those_below_them_and_their_history() {
    let mut fixture = Fixture::new();
    for (key, bytes) in [("/r/a", 10), ("/r/ev/x/1", 4000), ("/r/ev/x/1", 4000), ("/r/p/1", 900)] {
        put(&mut fixture, key, bytes);
    }
    put(&mut fixture, "flat", 2000);
    put(&mut fixture, "gone/1", 3000);
    delete(&mut fixture, "gone/1");
    let all = [" 4+3", "/r/ 3+1", "/r/ev/x/ 1+1", "gone/ 0+2", "flat 1+0", "/r/p/ 1+0"];
    assert_eq!(usage(&fixture, UsageScan::new(Bytes::new(), 3, 20)), all);
    let below = ["/r/ 3+1", "/r/ev/ 1+1"];
    assert_eq!(usage(&fixture, UsageScan::new("/r/".into(), 1, 1)), below);
    assert_eq!(usage(&fixture, UsageScan::new("none".into(), 1, 1)), ["none 0+0"]);
}

#[test]
fn scans_and_pages_are_exact_across_steps() {
    let mut fixture = Fixture::new();
    for number in 0..10_000 {
        put(&mut fixture, &format!("jobs/{number:04}/spec"), if number == 7777 { 99 } else { 1 });
        put(&mut fixture, "hot/key", 1);
    }
    let expected = [" 10001+9999", "jobs/ 10000+0", "hot/ 1+9999", "jobs/7777/ 1+0"];
    assert_eq!(usage(&fixture, UsageScan::new(Bytes::new(), 2, 3)), expected);

    let view = fixture.view();
    let page = view.children(&ALL, &"jobs/".into(), &"jobs/7777/".into(), 2).unwrap();
    assert_eq!(listed(&page), ["jobs/7777/ 1 99", "jobs/7778/ 1 1"]);
    assert_eq!((page.keys, page.next), (10_000, Some("jobs/7779/".into())));

    put(&mut fixture, "other", 1);
    let page = fixture.view().children(&ALL, &Bytes::new(), &Bytes::new(), 9).unwrap();
    assert_eq!(listed(&page), ["hot/ 1 1", "jobs/ 10000 10098", "other 1 1"]);
    assert!(page.children.iter().all(|child| child.estimate.is_none()));

    // The scan stops inside the history of `hot/key`, which a compaction then removes.
    let mut scan = UsageScan::new("hot/".into(), 1, 0);
    assert!(scan.step(&fixture.view()).unwrap());
    fixture.compact(fixture.view().revision()).unwrap();
    fixture.finish_compactions();
    assert_eq!(usage(&fixture, scan), ["hot/ 1+4095"]);
}

#[test]
fn sizes_are_exact_however_the_children_share_the_limits() {
    let mut fixture = Fixture::new();
    for number in 0..99 {
        put(&mut fixture, &format!("svc{number:02}/x"), 1);
    }
    for number in 0..300 {
        put(&mut fixture, &format!("reg/a/{number:03}"), 1);
    }
    for number in 0..20 {
        put(&mut fixture, &format!("reg/z/{number:03}"), 100_000);
    }

    let page = fixture.view().children(&ALL, &Bytes::new(), &Bytes::new(), 100).unwrap();

    assert_eq!(listed(&page)[0], "reg/ 320 2000300");
    assert!(page.children.iter().all(|child| child.estimate.is_none()));
}

#[test]
fn size_above_the_limits_is_estimated_from_all_parts_of_a_prefix() {
    let mut fixture = Fixture::new();
    // Only the last keys are large, and only every second one of those.
    for number in 0..40_000 {
        let is_large = number >= 30_000 && number % 2 == 1;
        put(&mut fixture, &format!("a/{number:05}"), if is_large { 200 } else { 0 });
    }

    let page = fixture.view().children(&ALL, &Bytes::new(), &Bytes::new(), 100).unwrap();

    let child = &page.children[0];
    assert!(child.estimate.unwrap().abs_diff(1_000_000) < 30_000, "{child:?}");
    assert!(child.bytes.abs_diff(500_000) < 15_000, "{child:?}");
}

#[test]
fn prefix_without_keys_lists_its_visible_deleted_keys_until_a_compaction() {
    let mut fixture = Fixture::new();
    for key in ["a/1", "a/2/x", "a/3", "b/1"] {
        put(&mut fixture, key, 1);
        delete(&mut fixture, key);
    }
    put(&mut fixture, "b/2", 1);
    let list =
        |fixture: &Fixture, visible: &[KeyRange], prefix: &'static str, start: &'static str| {
            let page = fixture.view().children(visible, &prefix.into(), &start.into(), 2).unwrap();
            let deleted =
                page.deleted.iter().map(|(key, at)| format!("{} {at}", key.escape_ascii()));
            (Vec::from_iter(deleted).join(", "), page.next)
        };

    assert_eq!(list(&fixture, &ALL, "a/", ""), ("a/1 3, a/2/x 5".to_owned(), Some("a/3".into())));
    assert_eq!(list(&fixture, &ALL, "a/", "a/3"), ("a/3 7".to_owned(), None));
    assert_eq!(list(&fixture, &ALL, "b/", ""), (String::new(), None));
    let some = [KeyRange::Range("a/2".into(), "a/3".into())];
    assert_eq!(list(&fixture, &some, "a/", ""), ("a/2/x 5".to_owned(), None));
    assert_eq!(list(&fixture, &[], "a/", ""), (String::new(), None));

    fixture.compact(6).unwrap();
    assert_eq!(list(&fixture, &ALL, "a/", ""), ("a/3 7".to_owned(), None));
}

#[test]
fn children_cover_only_visible_keys() {
    let mut fixture = Fixture::new();
    for key in ["a", "a/", "a/1", "a/2", "a/3", "b/1", "c"] {
        put(&mut fixture, key, 10);
    }
    let (view, empty) = (fixture.view(), Bytes::new());
    let list = |visible: &[KeyRange], prefix: &'static str| {
        let page = view.children(visible, &prefix.into(), &empty, 9).unwrap();
        (listed(&page).join(", "), page.keys)
    };
    assert_eq!(list(&ALL, ""), ("a 1 10, a/ 4 40, b/ 1 10, c 1 10".to_owned(), 7));
    assert_eq!(list(&ALL, "a/"), ("a/ 1 10, a/1 1 10, a/2 1 10, a/3 1 10".to_owned(), 4));
    let some = [KeyRange::Range("a/1".into(), "a/3".into()), KeyRange::From("c".into())];
    assert_eq!(list(&some, ""), ("a/ 2 20, c 1 10".to_owned(), 3));
    assert_eq!(list(&some, "b/"), (String::new(), 0));
    assert_eq!(list(&[], ""), (String::new(), 0));
}

#[test]
fn history_has_deletions_and_ends_at_the_compaction() {
    let mut fixture = Fixture::new();
    put(&mut fixture, "k", 1);
    put(&mut fixture, "k", 2);
    put(&mut fixture, "other", 1);
    delete(&mut fixture, "k");
    put(&mut fixture, "k", 3);
    let page = |fixture: &Fixture, at_most, limit| {
        let page = fixture.view().key_history(b"k", at_most, limit).unwrap();
        let changes = page.revisions.iter().map(|it| (it.revision, it.is_deletion, it.value_bytes));
        (changes.collect::<Vec<_>>(), page.next)
    };
    assert_eq!(page(&fixture, 0, 2), (vec![(6, false, 3), (5, true, 0)], Some(3)));
    assert_eq!(page(&fixture, 3, 2), (vec![(3, false, 2), (2, false, 1)], None));
    // The index keeps its entries until a later slice of the compaction.
    let _ = fixture.store.compact(&mut fixture.backend, 4).unwrap();
    assert_eq!(page(&fixture, 4, 9), (vec![(3, false, 2)], None));
    assert_eq!(page(&fixture, 2, 9), (vec![], None));
}

/// The prefixes of up to `length` bytes, which are urgent from 1,000 bytes.
fn prefixes(length: usize) -> Prefixes {
    Box::new(move |key, found| (1..=length.min(key.len())).for_each(|it| found(it, 1000)))
}

fn finish_counting(fixture: &Fixture, counter: &UsageCounter) {
    while !counter.follow(&fixture.view(), 2).unwrap() || counter.urgency().is_some() {
        counter.step(&|| fixture.view(), 3).unwrap();
    }
}

#[test]
fn counter_equals_a_scan_after_any_interleaving() {
    const KEYS: [&str; 6] = ["aa1", "aa2", "ab1", "ba1", "ba2", "ca1"];
    for seed in 0..20 {
        let (mut fixture, mut rng, mut length) = (Fixture::new(), SeededRng::new(seed), 1);
        let mut below = |end: usize| rng.next_u64() as usize % end;
        let mut counter = UsageCounter::new(&fixture.view(), prefixes(length));
        for _ in 0..500 {
            match below(32) {
                0..10 => put(&mut fixture, KEYS[below(6)], below(500)),
                10..14 => delete(&mut fixture, KEYS[below(6)]),
                14..17 => _ = fixture.compact(fixture.view().revision() - below(4) as i64),
                17 => fixture.finish_compactions(),
                18..23 => _ = counter.follow(&fixture.view(), 1 + below(5)).unwrap(),
                23..28 => counter.step(&|| fixture.view(), 1 + below(4)).unwrap(),
                28 => {
                    length = 1 + below(2);
                    counter.set_prefixes(prefixes(length));
                }
                29 if below(4) == 0 => {
                    counter = UsageCounter::new(&fixture.view(), prefixes(length))
                }
                _ => {
                    finish_counting(&fixture, &counter);
                    for prefix in KEYS.iter().flat_map(|key| [&key[..1], &key[..length]]) {
                        let mut scan = UsageScan::new(prefix.into(), 1, 1);
                        while scan.step(&fixture.view()).unwrap() {}
                        let (total, _) = scan.finish();
                        let bytes = total.live_bytes + total.history_bytes;
                        assert_eq!(counter.bytes(prefix.as_bytes()), bytes, "{seed} {prefix}");
                    }
                    assert!(counter.all().iter().all(|(_, bytes)| *bytes > 0), "{seed}");
                }
            }
        }
    }
}

#[test]
fn compaction_makes_only_prefixes_with_history_stale() {
    let mut fixture = Fixture::new();
    let counter = UsageCounter::new(&fixture.view(), prefixes(1));
    for key in ["a", "b", "b"] {
        put(&mut fixture, key, 10);
    }
    finish_counting(&fixture, &counter);
    fixture.compact(4).unwrap();
    assert!(counter.follow(&fixture.view(), 1).unwrap());
    assert_eq!([counter.is_stale(b"a"), counter.is_stale(b"b")], [false, true]);
    assert_eq!(counter.urgency(), Some(Urgency::Low));
    put(&mut fixture, "b", 1000);
    assert!(counter.follow(&fixture.view(), 1).unwrap());
    assert_eq!(counter.urgency(), Some(Urgency::High));
}
