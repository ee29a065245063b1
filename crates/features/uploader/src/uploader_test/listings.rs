//! Partial listings and removals, compared with the complete listing of a small timeline.

use backup::layout::{Head, Link, Object, Timeline};
use backup::newest::reserve_revision;
use backup::{Catalog, Target};
use types::REVISION_BUMP;

use super::store::Memory;
use crate::removal::remove_before;

pub const TIMELINE: Timeline = Timeline { generation: 1, id: 1 };

/// An object that ends at `index`, whose revision equals the index and whose time is ten times it.
pub fn object(after: Option<u64>, index: u64) -> Object {
    let link = |index| Link { index, digest: index };
    let revision = index.cast_signed();
    Object {
        link: link(index),
        time_ms: index * 10,
        revision,
        after: after.map(link),
        encrypted: false,
    }
}

/// A timeline whose head names the last of each list, and is 100 ms later than that log.
pub fn store(fulls: &[u64], logs: &[(u64, u64)]) -> Memory {
    let store = Memory::default();
    let mut head = Head { full: None, ..Memory::default().extend(TIMELINE, 0, None) };
    for index in fulls {
        let full = object(None, *index);
        store.insert(TIMELINE.path(full), b"");
        head.full = Some(full);
    }
    for (after, index) in logs {
        let log = object(Some(*after), *index);
        store.insert(TIMELINE.path(log), b"");
        let Object { link, revision, time_ms, .. } = log;
        head = Head { link, revision, time_ms: time_ms + 100, log: Some(log), ..head };
    }
    head.write(&store, TIMELINE).unwrap();
    store
}

#[test]
fn logs_around_a_target_give_the_same_plan_as_all_logs() {
    for (case, store) in [
        ("snapshots at ends", store(&[1, 4, 8], &[(1, 4), (4, 6), (6, 8), (8, 12)])),
        ("snapshots within", store(&[2, 5, 9], &[(1, 4), (4, 6), (6, 8), (8, 12)])),
        ("one log over several", store(&[2, 4, 6, 8], &[(1, 3), (3, 10), (10, 12)])),
        ("a dead branch", store(&[2, 4, 6], &[(1, 3), (3, 5), (5, 7), (3, 10), (10, 12)])),
        ("a gap", store(&[1, 3, 9], &[(1, 3), (3, 5), (8, 12)])),
        ("a log after the head", store(&[1, 4], &[(4, 12), (1, 4)])),
        ("a lost snapshot", store(&[7], &[(1, 4), (4, 6), (6, 12)])),
    ] {
        let complete = Catalog::load(&store, TIMELINE).unwrap();
        let indexes = (0..14).map(Target::Index);
        let revisions = (0..14).map(Target::Revision);
        let times = (0..230).step_by(5).map(Target::Time);
        for target in indexes.chain(revisions).chain(times).chain([Target::Newest]) {
            let mut partial = Catalog::load_outline(&store, TIMELINE).unwrap();
            partial.add_first_object(&store).unwrap();
            assert_eq!(partial.spans(target), complete.spans(target), "{case}: {target:?}");

            partial.add_logs_for(&store, target).unwrap();
            assert_eq!(partial.plan(target), complete.plan(target), "{case}: {target:?}");
        }
    }
}

#[test]
fn reserved_revision_counts_logs_after_the_head_and_earlier_restores() {
    for fulls in [&[1, 4][..], &[]] {
        let store = store(fulls, &[(4, 12), (1, 4)]);
        for bumps in [1, 2] {
            assert_eq!(reserve_revision(&store).unwrap(), 12 + bumps * REVISION_BUMP.cast_signed());
        }
    }
}

#[test]
fn member_holds_only_the_recent_full_snapshots() {
    let store = store(&Vec::from_iter(1..=1100), &[(1100, 1101)]);
    let catalog = Catalog::load_recent(&store, TIMELINE, Target::Newest).unwrap();
    assert_eq!(catalog.objects().count(), 1001);
    assert!(catalog.plan(Target::Newest).is_some());
}

#[test]
fn expired_last_log_of_an_idle_cluster_is_not_missing() {
    let store = store(&[1, 10], &[(1, 10)]);
    remove_before(&store, TIMELINE, 10, 100, "test").unwrap();

    let catalog = Catalog::load(&store, TIMELINE).unwrap();
    assert_eq!(catalog.objects().count(), 1);
    assert_eq!(catalog.missing(Target::Newest), None);
}

#[test]
fn retention_keeps_every_point_from_the_cutoff_on() {
    for cutoff_ms in (10..=600).step_by(5) {
        let store = store(&[1, 15, 30], &[(1, 10), (10, 20), (20, 30), (30, 40)]);
        remove_before(&store, TIMELINE, u64::MAX, cutoff_ms, "test").unwrap();

        let catalog = Catalog::load(&store, TIMELINE).unwrap();
        let ranges =
            Vec::from_iter(catalog.ranges().iter().map(|it| it.first.index..=it.last.index));
        let oldest = [30, 15, 1].into_iter().find(|index| index * 10 <= cutoff_ms).unwrap();
        assert_eq!(ranges, [oldest..=40]);
        assert!((cutoff_ms..=500).all(|time| catalog.plan(Target::Time(time)).is_some()));
    }
}
