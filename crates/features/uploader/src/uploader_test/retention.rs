//! Each rule of retention, by the objects that remain in the store.

use std::time::Duration;

use backup::layout::{Ages, Head, Link, Object, Timeline};
use backup::store::BackupStore as _;
use backup::{Catalog, Settings, Target};
use env::{Clock as _, Monotonic, WallTime};

use super::fixture::{Backup, HOUR, INTERVAL, MILLI, settings};
use super::store::{Call, Memory};
use crate::job::Kind;
use crate::removal::remove_before;
use crate::retention::Retention;

const RETENTION: Duration = Duration::from_hours(4);
const FIRST: Timeline = Timeline { generation: 1, id: 1 };
const SECOND: Timeline = Timeline { generation: 2, id: 1 };

/// Full snapshots are taken only on request.
fn retaining() -> Settings {
    Settings { retention: RETENTION, full_interval: HOUR * 1000, ..settings() }
}

/// Full snapshots at the revisions 1, 2 and 3, an hour apart, and a log to revision 4.
fn with_history(settings: Settings) -> Backup {
    let mut backup = Backup::new(settings);
    for _ in 0..3 {
        backup.clock.advance(HOUR - MILLI);
        let _outcome = backup.request_full();
        backup.settle();
        backup.member.put();
        backup.settle();
    }
    backup
}

/// The oldest restorable revision. All later ones must be restorable too.
fn oldest(backup: &Backup) -> i64 {
    let ranges = backup.catalog().ranges();
    assert_eq!(ranges.len(), 1);
    assert_eq!(ranges[0].last.revision, 4);
    ranges[0].first.revision
}

#[test]
fn point_expires_when_a_later_snapshot_is_as_old_as_the_retention() {
    let mut backup = with_history(retaining());
    for (time, revision) in
        [(RETENTION - HOUR - MILLI, 1), (MILLI, 2), (HOUR - MILLI, 2), (MILLI, 3)]
    {
        backup.after(time);
        assert_eq!(oldest(&backup), revision);
    }

    // The newest full snapshot stays, with the logs after it.
    backup.after(RETENTION * 10);
    assert_eq!(oldest(&backup), 3);
    assert_eq!(backup.catalog().objects().count(), 2);
}

#[test]
fn zero_retention_keeps_everything() {
    let mut backup = with_history(Settings { retention: Duration::ZERO, ..retaining() });
    backup.after(RETENTION * 10);
    assert_eq!(oldest(&backup), 1);
}

#[test]
fn ages_add_up_across_restarts_without_the_downtime() {
    let mut backup = with_history(retaining());
    for revision in [1, 1, 2, 3] {
        backup.clock.advance(RETENTION * 10);
        backup.restart(retaining());
        backup.settle();
        backup.after(HOUR);
        assert_eq!(oldest(&backup), revision);
    }
}

#[test]
fn nothing_expires_unless_both_clocks_agree() {
    let day_ms = 24 * 3_600_000;
    for (step_ms, time) in [(day_ms, HOUR / 2), (-day_ms, RETENTION)] {
        let mut backup = with_history(retaining());
        backup
            .clock
            .set_wall(WallTime(backup.time_ms().saturating_add_signed(step_ms) * 1_000_000));
        // The backup's clock ignores the step at first, and then follows it.
        for _ in 0..2 {
            backup.after(time);
            assert_eq!(oldest(&backup), 1, "{step_ms}");
        }
    }
}

#[test]
fn objects_expire_while_a_full_store_refuses_the_head() {
    let mut backup = with_history(retaining());
    backup.store.fail(Call::Upload, "");
    for revision in [1, 1, 2, 3] {
        backup.after(HOUR);
        assert_eq!(oldest(&backup), revision);
    }
}

#[test]
fn interrupted_removal_breaks_no_range_and_is_retried() {
    for part in ["full/", "log/"] {
        let mut backup = with_history(retaining());
        backup.store.fail(Call::Delete, part);
        backup.after(RETENTION);
        assert_eq!(backup.catalog().ranges().len(), 1);
        assert_eq!(backup.status().error, "remove expired objects: injected");

        backup.store.recover();
        assert_eq!(backup.after(INTERVAL), [Kind::Expire]);
        assert_eq!(backup.catalog().objects().count(), 2);
    }
}

#[test]
fn files_of_other_programs_are_neither_listed_nor_removed() {
    let mut backup = with_history(retaining());
    let copy =
        format!("{}.copy", backup.timeline().path(backup.catalog().objects().next().unwrap()));
    backup.store.insert(copy.clone(), b"");
    backup.store.insert("v1/09-1/notes".into(), b"");

    backup.after(RETENTION);

    assert_eq!(oldest(&backup), 3);
    assert!(backup.store.objects.borrow().contains_key(&copy));
}

#[test]
fn base_is_old_by_index_and_time_and_the_heads_snapshot_stays() {
    let store = Memory::default();
    let first = store.extend(FIRST, 100, None);
    let second = store.extend(FIRST, 200, None);
    // Dated by a clock that was set back.
    store.extend(FIRST, 50, None);
    let expired = |index, time_ms| {
        let before = store.objects.borrow().clone();
        remove_before(&store, FIRST, index, time_ms, "test").unwrap();
        let after = store.objects.replace(before);
        let all = Catalog::load(&store, FIRST).unwrap();
        Vec::from_iter(all.objects().copied().filter(|it| !after.contains_key(&FIRST.path(it))))
    };
    assert_eq!(expired(20, 199), [first.log.unwrap()]);
    assert_eq!(expired(20, 200), [first.full, first.log, second.log].map(Option::unwrap));

    first.write(&store, FIRST).unwrap();
    assert!(!expired(20, 200).contains(&first.full.unwrap()));
}

#[test]
fn removal_keeps_exactly_the_points_from_the_last_snapshot_before_the_limit() {
    let link = |index| Link { index, digest: 0 };
    let object = |after: Option<u64>, index| Object {
        link: link(index),
        time_ms: index,
        revision: 1,
        after: after.map(link),
        encrypted: false,
    };
    // Two uploaders have left overlapping logs. One snapshot is within logs, and one between two.
    let fulls = [1, 4, 8];
    let logs = [(1, 3), (2, 6), (3, 5), (5, 8), (8, 10)];

    for limit in 0..=10 {
        let store = Memory::default();
        for index in fulls {
            store.insert(FIRST.path(object(None, index)), b"");
        }
        for (after, index) in logs {
            store.insert(FIRST.path(object(Some(after), index)), b"");
        }

        remove_before(&store, FIRST, limit, limit, "test").unwrap();

        let oldest = fulls.into_iter().rfind(|index| *index <= limit).unwrap_or(1);
        let catalog = Catalog::load(&store, FIRST).unwrap();
        let restorable = (1..=10).filter(|index| catalog.plan(Target::Index(*index)).is_some());
        assert_eq!(Vec::from_iter(restorable), Vec::from_iter(oldest..=10), "{limit}");
    }
}

/// A member that continues `SECOND`, before its first round. Both earlier timelines have three full
/// snapshots and three logs, from 1970.
fn restored(second_continues: Option<Timeline>) -> Backup {
    let backup = Backup::new(Settings { continues: Some(SECOND), ..retaining() });
    for time_ms in 1..=3 {
        backup.store.extend(FIRST, time_ms, None);
        backup.store.extend(SECOND, time_ms, second_continues);
    }
    backup
}

fn earlier_objects(backup: &Backup) -> [usize; 2] {
    [FIRST, SECOND].map(|it| Catalog::load(&backup.store, it).unwrap().objects().count())
}

#[test]
fn only_continued_timelines_shrink_to_their_last_point() {
    for (second_continues, objects) in [(Some(FIRST), [1, 1]), (None, [6, 1])] {
        let mut backup = restored(second_continues);
        backup.settle();
        for _ in 0..4 {
            assert_eq!(earlier_objects(&backup), [6, 6]);
            backup.after(HOUR);
        }
        assert_eq!(earlier_objects(&backup), objects);
        assert!(Catalog::load(&backup.store, SECOND).unwrap().plan(Target::Newest).is_some());
    }
}

#[test]
fn timeline_that_is_not_older_than_its_successor_is_kept() {
    let twin = Timeline { id: 2, ..SECOND };
    let mut backup = restored(Some(twin));
    backup.store.extend(twin, 1, Some(FIRST));
    backup.settle();
    backup.after(RETENTION);
    assert_eq!(earlier_objects(&backup), [6, 1]);
}

#[test]
fn earlier_timeline_is_kept_until_this_one_is_restorable() {
    let mut backup = restored(Some(FIRST));
    backup.store.fail(Call::Upload, "full/");
    for _ in 0..3 {
        backup.after(RETENTION);
    }
    assert_eq!(earlier_objects(&backup), [6, 6]);
}

#[test]
fn upload_to_an_earlier_timeline_restarts_its_retention() {
    let mut backup = restored(Some(FIRST));
    backup.settle();
    backup.store.extend(SECOND, 4, Some(FIRST));

    for (time, objects) in [(RETENTION, [1, 8]), (RETENTION - HOUR, [1, 8]), (HOUR, [1, 1])] {
        backup.after(time);
        assert_eq!(earlier_objects(&backup), objects);
    }
}

#[test]
fn earlier_timeline_keeps_what_is_left_after_a_loss() {
    type Loss = fn(Head) -> Vec<String>;
    // What the timeline loses, and how many of its objects then stay.
    let losses: [(Loss, usize); 3] = [
        (|head| vec![SECOND.path(head.full.unwrap())], 2),
        (|head| vec![SECOND.path(head.full.unwrap()), SECOND.path(head.log.unwrap())], 4),
        (|_| vec![SECOND.path(Head::NAME)], 6),
    ];
    for (lost, objects) in losses {
        let mut backup = restored(None);
        backup.settle();
        backup.store.delete(&lost(Head::read(&backup.store, SECOND).unwrap())).unwrap();

        backup.after(RETENTION);
        assert_eq!(earlier_objects(&backup), [6, objects]);
        backup.assert_current();
    }
}

#[test]
fn earlier_timeline_keeps_the_logs_after_the_snapshot_that_its_head_names() {
    let mut backup = restored(None);
    let head = Head::read(&backup.store, SECOND).unwrap();
    backup.store.extend(SECOND, 4, None);
    head.write(&backup.store, SECOND).unwrap();

    backup.settle();
    backup.after(RETENTION);
    assert_eq!(earlier_objects(&backup), [6, 3]);
}

#[test]
fn unreachable_earlier_head_keeps_its_age() {
    let mut backup = restored(Some(FIRST));
    backup.settle();
    backup.store.fail(Call::Open, "v1/2-");
    backup.after(RETENTION);
    backup.store.recover();
    backup.after(INTERVAL);
    assert_eq!(earlier_objects(&backup), [1, 1]);
}

#[test]
fn standby_takes_the_ages_of_the_uploader_and_counts_no_time_twice() {
    let head = Memory::default().extend(FIRST, 1, None);
    let at = |ms| Monotonic(0) + MILLI * ms;
    let mut retention = Retention::default();
    // The time, the age in the head that is read then, and the age 5 ms later.
    for (now_ms, elapsed_ms, expected_ms) in
        [(100, 0, 5), (200, 30, 35), (300, 30, 135), (400, 0, 5)]
    {
        retention.observe(FIRST, &Ages { elapsed_ms, ..Ages::default() }, at(now_ms));
        assert_eq!(retention.ages(&head, at(now_ms + 5)).elapsed_ms, expected_ms);
    }
}

#[test]
fn ages_of_many_snapshots_are_thinned_evenly() {
    let mut head = Memory::default().extend(FIRST, 1, None);
    let clock = simenv::SimClock::new();
    let mut retention = Retention::default();
    for time_ms in 1..=200 {
        clock.advance(MILLI);
        head.full.as_mut().unwrap().time_ms = time_ms;
        retention.ages(&head, clock.now());
    }

    let fulls = retention.ages(&head, clock.now()).fulls;
    assert_eq!(fulls.len(), 64);
    assert_eq!([fulls[0].at_ms, fulls[63].at_ms], [1, 200]);
    assert!(fulls.windows(2).all(|pair| pair[1].at_ms - pair[0].at_ms <= 8), "{fulls:?}");
}
