//! Plans for hand-made and generated sets of objects.

use env::{Rng as _, SeededRng};

use super::*;

/// An object that ends at `index`, whose revision equals the index and whose time is ten times it.
fn object(after: Option<u64>, index: u64) -> Object {
    let link = |index| Link { index, digest: index };
    let time_ms = index * 10;
    let revision = index.cast_signed();
    Object { link: link(index), time_ms, revision, after: after.map(link), encrypted: false }
}

/// A catalog whose head names the last of `logs`.
fn catalog(fulls: &[u64], logs: &[(u64, u64)]) -> Catalog {
    let fulls = Vec::from_iter(fulls.iter().map(|index| object(None, *index)));
    let logs = Vec::from_iter(logs.iter().map(|(after, index)| object(Some(*after), *index)));
    let last = *logs.last().unwrap();
    catalog_of(&[fulls, logs].concat(), last)
}

/// A catalog whose head was written 100 ms after the log `last`, which `objects` may lack.
fn catalog_of(objects: &[Object], last: Object) -> Catalog {
    let head = Head {
        cluster: 1,
        member: 1,
        root: 0,
        link: last.link,
        applied: last.link.index,
        revision: last.revision,
        time_ms: last.time_ms + 100,
        log: Some(last),
        full: objects.iter().rfind(|object| object.after.is_none()).copied(),
        hash: None,
        continues: None,
        heartbeats: 0,
    };
    let objects = objects.iter().map(|object| (*object, 1)).collect();
    Catalog::new(Timeline { generation: 1, id: 1 }, Ok(head), objects)
}

/// The indexes at which the plan's objects end.
fn planned(catalog: &Catalog, target: Target) -> Option<Vec<u64>> {
    let Plan { base, logs, .. } = catalog.plan(target)?;
    Some([base].iter().chain(&logs).map(|object| object.link.index).collect())
}

fn ranges(catalog: &Catalog) -> Vec<(u64, u64)> {
    catalog.ranges().iter().map(|range| (range.first.index, range.last.index)).collect()
}

#[test]
fn a_plan_starts_at_the_newest_snapshot_before_the_target_and_skips_dead_branches() {
    let catalog = catalog(&[2, 25], &[(1, 10), (10, 15), (10, 20), (20, 30), (30, 40)]);
    assert_eq!(ranges(&catalog), [(2, 40)]);
    assert_eq!(planned(&catalog, Target::Newest).unwrap(), [25, 30, 40]);
    assert_eq!(planned(&catalog, Target::Index(25)).unwrap(), [25]);
    assert_eq!(planned(&catalog, Target::Revision(25)).unwrap(), [2, 10, 20, 30]);
    assert_eq!(planned(&catalog, Target::Time(170)).unwrap(), [2, 10, 20]);
    assert_eq!(planned(&catalog, Target::Revision(1)), None);
}

#[test]
fn the_head_extends_the_last_time_while_the_cluster_is_idle() {
    let catalog = catalog(&[1], &[(1, 10)]);
    assert_eq!(planned(&catalog, Target::Time(200)).unwrap(), [1, 10]);
    assert_eq!(planned(&catalog, Target::Time(201)), None);
}

#[test]
fn a_target_in_a_gap_has_no_plan_and_the_point_before_it_is_nearest() {
    let catalog = catalog(&[1, 52], &[(1, 10), (50, 60)]);
    assert_eq!(ranges(&catalog), [(1, 10), (52, 60)]);
    for target in [Target::Revision(51), Target::Index(11), Target::Time(519)] {
        assert!(catalog.spans(target) && catalog.plan(target).is_none(), "{target:?}");
        assert_eq!(catalog.nearest(target).unwrap().index, 10);
        assert_eq!(catalog.break_before(target).unwrap().index, 50);
    }
}

#[test]
fn discarding_a_log_after_the_head_does_not_move_the_newest_point() {
    let mut catalog = catalog(&[1], &[(10, 20), (1, 10)]);
    assert_eq!(planned(&catalog, Target::Newest).unwrap(), [1, 10, 20]);
    catalog.discard(&[object(Some(10), 20)]);
    assert_eq!(planned(&catalog, Target::Newest), None);
}

#[test]
fn without_the_head_the_newest_point_is_unknown() {
    let mut catalog = catalog(&[1], &[(1, 10)]);
    catalog.head = Err("it is missing".to_owned());
    assert_eq!(planned(&catalog, Target::Newest), None);
    assert_eq!(planned(&catalog, Target::Index(10)).unwrap(), [1, 10]);
}

#[test]
fn objects_of_another_history_do_not_join() {
    let [first, second] = [object(Some(1), 10), object(Some(10), 20)];
    let foreign = |object: Object| Object { link: Link { digest: 0, ..object.link }, ..object };
    for objects in [
        [foreign(object(None, 1)), first, second],
        [foreign(object(None, 10)), first, second],
        [object(None, 1), foreign(first), second],
    ] {
        assert_eq!(planned(&catalog_of(&objects, second), Target::Newest), None, "{objects:?}");
    }
}

#[test]
fn a_time_is_not_sought_in_logs_from_before_the_clock_was_set_back() {
    let ahead = Object { time_ms: 9000, ..object(Some(1), 10) };
    let last = object(Some(20), 30);
    let catalog = catalog_of(&[object(None, 1), ahead, object(Some(10), 20), last], last);
    assert_eq!(planned(&catalog, Target::Time(250)).unwrap(), [1, 10, 20, 30]);
}

#[test]
fn a_log_that_was_dated_late_does_not_hide_the_writes_after_it() {
    // The snapshot shows that index 10 was applied before the target.
    let late = Object { time_ms: 300, ..object(Some(1), 10) };
    let last = object(Some(10), 20);
    let catalog = catalog_of(&[object(None, 10), late, last], last);
    assert_eq!(planned(&catalog, Target::Time(150)).unwrap(), [10, 20]);
}

/// The last request of a generated history.
const LAST: u64 = 9;

/// Only the requests at even indexes create a revision.
fn revision_at(index: u64) -> i64 {
    (index / 2).cast_signed()
}

/// The objects of two uploaders, of which some are lost, and the log that the head names.
fn generated(rng: &mut SeededRng) -> (Vec<Object>, Object) {
    let object = |after, index| Object { revision: revision_at(index), ..object(after, index) };
    let mut objects = Vec::from_iter((0..3).map(|_| object(None, 1 + rng.below(LAST))));
    for _uploader in 0..2 {
        let mut after = 0;
        while after < LAST {
            let end = LAST.min(after + 1 + rng.below(3));
            objects.push(object(Some(after), end));
            after = end;
        }
    }

    let last = *objects.last().unwrap();
    objects.retain(|_| rng.below(4) > 0);
    (objects, last)
}

/// The highest index that a replay of any logs reaches from the full snapshot at `start`.
fn reach(objects: &[Object], start: u64) -> u64 {
    let mut ends = BTreeSet::from([start]);
    for _ in 0..LAST {
        for log in objects {
            let Some(after) = log.after else { continue };
            let holds_start = (after.index..log.link.index).contains(&start);
            if holds_start || ends.contains(&after.index) {
                ends.insert(log.link.index);
            }
        }
    }
    ends.pop_last().unwrap()
}

/// Whether some replay starts at or before the index `from`, and gets through the index `to`.
fn can_replay(objects: &[Object], from: u64, to: u64) -> bool {
    let fulls = objects.iter().filter(|it| it.after.is_none() && it.link.index <= from);
    fulls.map(|full| reach(objects, full.link.index)).any(|end| end >= to)
}

/// Asserts that `plan` is such a replay, in which each log starts at the end of the one before it.
#[track_caller]
fn assert_replays(plan: &Plan, from: u64, to: u64) {
    let used = [&[plan.base], &plan.logs[..]].concat();
    assert!(can_replay(&used, from, to), "{plan:?}");
    assert!(plan.logs.windows(2).all(|pair| pair[1].after == Some(pair[0].link)), "{plan:?}");
}

#[test]
fn a_point_has_a_plan_exactly_if_a_replay_reaches_it() {
    for seed in 0..300 {
        let (objects, last) = generated(&mut SeededRng::new(seed));
        let catalog = catalog_of(&objects, last);

        // Each target, the last index to start from, and the index that the logs must reach.
        let mut cases = vec![(Target::Newest, LAST, LAST)];
        for index in 1..=LAST {
            cases.push((Target::Index(index), index, index));
            cases.push((Target::Time(index * 10), index, index));
            // Only the next request, or the head, shows that nothing else happened until then.
            cases.push((Target::Time(index * 10 + 5), index, LAST.min(index + 1)));
        }
        for (target, from, to) in cases {
            let plan = catalog.plan(target);
            assert_eq!(plan.is_some(), can_replay(&objects, from, to), "{seed}: {target:?}");
            if let Some(plan) = plan {
                assert_replays(&plan, from, to);
            }
        }

        // A snapshot at the revision may hold the next request too, so it is the last resort.
        for index in (2..=LAST).step_by(2) {
            let revision = revision_at(index);
            let plan = catalog.plan(Target::Revision(revision));
            if can_replay(&objects, index - 1, index) {
                assert_replays(&plan.unwrap(), index - 1, index);
            } else {
                let fulls = objects.iter().filter(|it| it.after.is_none());
                let full = fulls.filter(|full| full.revision == revision).min();
                assert_eq!(plan.map(|plan| plan.base), full.copied(), "{seed}: {revision}");
            }
        }
    }
}

#[test]
fn a_period_starts_at_the_snapshot_before_it_or_after_the_last_gap() {
    let logs = [(1, 10), (20, 30), (30, 40), (40, 50), (50, 60)];
    let catalog = catalog(&[1, 22, 35, 50], &logs);
    let between = |start, end| {
        let Plan { base, logs, .. } = catalog.plan_between(start, end)?;
        Some(Vec::from_iter([base].iter().chain(&logs).map(|object| object.link.index)))
    };
    assert_eq!(between(Target::Time(360), Target::Newest).unwrap(), [35, 40, 50, 60]);
    assert_eq!(between(Target::Time(230), Target::Index(50)).unwrap(), [22, 30, 40, 50]);
    assert_eq!(between(Target::Time(50), Target::Time(390)).unwrap(), [22, 30, 40]);
    assert_eq!(between(Target::Time(50), Target::Time(150)), None);
}
