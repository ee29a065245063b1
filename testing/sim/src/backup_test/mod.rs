//! The uploader of the continuous backup on real members, in virtual time, against a failing store.
//!
//! Each put creates one revision, so a backup is checked by counting the puts in its logs.

mod protection;
mod recovery;
mod status;
mod store;
mod world;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use backup::layout::{self, Identities, LogReader, Mark, Timeline};
use backup::{Catalog, Target};
use bytes::Bytes;
use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, InternalRaftRequest};

use self::store::{Bucket, Client};
use self::world::{FULL_INTERVAL, LOG_INTERVAL, Put, World};
use crate::leaders::leader;

const FOR_EVER: Duration = Duration::ZERO;

/// A cluster whose members all back up, with its first full snapshot.
fn started(members: usize, retention: Duration) -> Rc<World> {
    let world = World::new(members, &Rc::default(), retention, |_| {});
    (0..members).for_each(|number| world.start(number));
    world.run(LOG_INTERVAL * 2);
    world
}

/// A sole member that backs up, and whose WAL holds less than a minute of writes.
fn with_short_wal() -> Rc<World> {
    let world = World::new(1, &Rc::default(), FOR_EVER, |options| {
        (options.segment_bytes, options.keep.wals) = (32 << 10, Some(1));
        options.has_backup = true;
        (options.snapshot_count, options.catchup_entries) = (10, 5);
    });
    world.writes.lock().unwrap().value_bytes = 1000;
    world.start(0);
    world.run(LOG_INTERVAL * 2);
    world
}

fn reader(bucket: &Rc<Bucket>) -> Client {
    Client { bucket: Rc::clone(bucket), delay: None }
}

fn catalogs(bucket: &Rc<Bucket>) -> Vec<Catalog> {
    let store = reader(bucket);
    let load = |timeline| Catalog::load(&store, timeline).unwrap();
    Timeline::list(&store).unwrap().into_iter().map(load).collect()
}

fn catalog(world: &World) -> Catalog {
    let mut all = catalogs(&world.bucket);
    assert_eq!(all.len(), 1, "one timeline");
    all.remove(0)
}

/// The puts that a restore to `revision` replays, by their revision. `None` if it has no plan.
fn replay(world: &World, catalog: &Catalog, revision: i64) -> Option<BTreeMap<i64, (Bytes, Mark)>> {
    let (plan, store) = (catalog.plan(Target::Revision(revision))?, reader(&world.bucket));
    let (mut puts, mut reached) = (BTreeMap::new(), plan.base.revision);
    for log in &plan.logs {
        let content = layout::open(&store, catalog.timeline, log, &Identities::default());
        let mut entries = LogReader::new(log, content.unwrap()).unwrap();
        while let Some(entry) = entries.next_entry().unwrap() {
            let request = proto::decode::<InternalRaftRequest>(entry.data.clone()).ok();
            let put = request.and_then(|it| it.put).filter(|_| entry.index > plan.base.link.index);
            let Some(put) = put else { continue };
            let mark = entries.header.marks.iter().find(|mark| mark.index >= entry.index);
            reached += 1;
            puts.insert(reached, (put.key, *mark.unwrap()));
        }
        assert_eq!(reached, log.revision, "{log}");
    }
    Some(puts)
}

/// Asserts that each put is restorable at its revision, with marks that enclose its time. Returns
/// the longest that a mark follows an acknowledgement.
fn assert_restorable(world: &World, catalog: &Catalog, puts: &[Put]) -> Duration {
    assert!(puts.len() >= 5, "{puts:?}");
    let (mut replayed, mut delay_ms) = (BTreeMap::new(), 0);
    for put in puts.iter().rev() {
        if !replayed.contains_key(&put.revision) {
            let more = replay(world, catalog, put.revision);
            replayed.extend(more.unwrap_or_else(|| panic!("{put:?}: {:?}", catalog.ranges())));
        }
        // The put of a full snapshot's own revision may be in no log.
        let Some((key, mark)) = replayed.get(&put.revision) else { continue };
        assert_eq!(*key, put.key);
        // A follower applies an entry a little after its acknowledgement.
        assert!(mark.since_ms <= put.acknowledged_ms + 1000, "{put:?} {mark:?}");
        assert!(put.sent_ms <= mark.time_ms, "{put:?} {mark:?}");
        delay_ms = delay_ms.max(mark.time_ms.saturating_sub(put.acknowledged_ms));
    }
    Duration::from_millis(delay_ms)
}

/// The puts from `start_ms` on that are at least two log intervals old.
fn due_puts(world: &World, start_ms: u64) -> Vec<Put> {
    let end_ms = world.time_ms() - 2 * LOG_INTERVAL.as_millis() as u64;
    let is_due = |put: &Put| start_ms <= put.sent_ms && put.acknowledged_ms <= end_ms;
    world.puts().into_iter().filter(is_due).collect()
}

#[test]
fn one_member_uploads_and_another_takes_over_within_two_intervals() {
    let world = started(3, FOR_EVER);
    let (start_ms, first) = (world.time_ms(), world.status(0).uploader);
    for _ in 0..4 {
        world.run(LOG_INTERVAL);
        assert!((0..3).all(|number| world.status(number).uploader == first));
    }
    let killed = world.number_of(first);
    world.kill(killed);
    for _ in 0..40 {
        world.run(LOG_INTERVAL / 10);
        let newest = catalog(&world).ranges()[0].last;
        let end_ms = world.time_ms() - 2 * LOG_INTERVAL.as_millis() as u64;
        let is_lost = |put: &&Put| put.acknowledged_ms < end_ms && put.revision > newest.revision;
        assert!(world.puts().iter().find(is_lost).is_none(), "{newest}");
    }
    assert_ne!(world.status((killed + 1) % 3).uploader, first);
    let delay = assert_restorable(&world, &catalog(&world), &due_puts(&world, start_ms));
    assert!(delay < Duration::from_secs(1), "{delay:?}");
}

#[test]
fn failing_slow_store_and_leader_kills_leave_no_gap() {
    let world = started(3, FOR_EVER);
    let start_ms = world.time_ms();
    for _ in 0..10 {
        world.bucket.failure_percent.set([5, 20, 100][world.below(3) as usize]);
        world.latency.set([LOG_INTERVAL / 100, LOG_INTERVAL / 2][world.below(2) as usize]);
        world.run(LOG_INTERVAL);
        let killed = leader(&world.sim.borrow()).unwrap_or(0);
        world.kill(killed);
        world.run(LOG_INTERVAL * world.below(3) as u32);
        world.start(killed);
    }
    world.bucket.failure_percent.set(0);
    world.latency.set(LOG_INTERVAL / 100);
    world.run(LOG_INTERVAL * 3);
    let catalog = catalog(&world);
    assert_eq!(catalog.ranges().len(), 1, "{:?}", catalog.ranges());
    assert_restorable(&world, &catalog, &due_puts(&world, start_ms));
    assert!(catalog.missing(Target::Newest).is_none());
}

#[test]
fn members_that_missed_each_others_timeline_continue_the_first() {
    let world = World::new(3, &Rc::default(), FOR_EVER, |_| {});
    world.start(0);
    world.run(LOG_INTERVAL * 2);
    let (start_ms, timeline) = (world.time_ms(), world.status(0).timeline);
    world.stop_backup(0);
    let mut hidden = world.bucket.objects.take();
    world.start(1);
    world.run(LOG_INTERVAL * 2);
    assert_ne!(world.status(1).timeline, timeline);
    world.bucket.objects.borrow_mut().append(&mut hidden);
    world.run(LOG_INTERVAL * 16);
    assert_eq!(world.status(1).timeline, timeline);
    assert_restorable(&world, &catalogs(&world.bucket)[0], &due_puts(&world, start_ms));
}

#[test]
fn outage_beyond_max_wals_leaves_no_gap_even_with_a_restart() {
    let world = with_short_wal();
    let start_ms = world.time_ms();
    world.bucket.failure_percent.set(100);
    world.run(Duration::from_secs(35));
    world.kill(0);
    world.start(0);
    world.run(Duration::from_secs(35));

    world.bucket.failure_percent.set(0);
    world.run(Duration::from_secs(35));

    let catalog = catalog(&world);
    assert_eq!((catalog.ranges().len(), world.status(0).gaps.len()), (1, 0));
    assert_restorable(&world, &catalog, &due_puts(&world, start_ms));
    let files = world.sim.borrow().machines[0].disk.files();
    let segments = files.iter().filter(|path| path.extension().is_some_and(|it| it == "wal"));
    assert!(segments.count() < 10, "the backlog is not purged: {files:?}");
}

#[test]
fn outage_beyond_the_wal_is_reported_and_leaves_a_listed_gap() {
    let world = with_short_wal();
    world.bucket.failure_percent.set(100);
    world.run(LOG_INTERVAL);
    world.drop_backlog(0);
    let before = world.puts().len();
    world.run(Duration::from_secs(70));
    assert!(world.puts().len() - before >= 345, "no write waits for the store");
    let status = world.status(0);
    assert_eq!((status.stale, &*status.error), (true, "injected failure"));
    assert_eq!(world.upload_full(0), Err("injected failure".to_owned()));
    world.bucket.failure_percent.set(0);
    world.run(LOG_INTERVAL * 2);
    let start_ms = world.time_ms();
    world.run(LOG_INTERVAL * 3);
    let (catalog, status) = (catalog(&world), world.status(0));
    assert_eq!((catalog.ranges().len(), status.stale, &*status.error), (2, false, ""));
    assert!(replay(&world, &catalog, world.puts()[before + 100].revision).is_none());
    assert_restorable(&world, &catalog, &due_puts(&world, start_ms));
}

#[test]
fn slow_full_snapshot_is_given_up_before_the_database_reaches_its_quota() {
    let quota = apply::Quota::Bytes(2 << 20);
    let world = World::new(1, &Rc::default(), FOR_EVER, |options| options.settings.quota = quota);
    world.writes.lock().unwrap().value_bytes = 20_000;
    world.start(0);
    world.run(LOG_INTERVAL * 5);
    let node = world.sim.borrow().node(0).unwrap();
    let delete_all = async move {
        let (key, range_end) = ("a".into(), "z".into());
        let delete_range = Some(DeleteRangeRequest { key, range_end, ..Default::default() });
        let deleted =
            node.propose_as_root(InternalRaftRequest { delete_range, ..Default::default() });
        let revision = deleted.await.unwrap().revision;
        let compaction = Some(CompactionRequest { revision, physical: false });
        node.propose_as_root(InternalRaftRequest { compaction, ..Default::default() })
            .await
            .unwrap();
    };
    world.sim.borrow().kernel.after(LOG_INTERVAL, |sim| sim.spawn(Box::pin(delete_all)));
    world.bucket.full_delays.set(1000);
    let error = world.upload_full(0).unwrap_err();
    assert!(error.ends_with("the database file grew during the upload"), "{error}");
    world.bucket.full_delays.set(0);
    assert_eq!(world.upload_full(0), Ok(()));
    assert_eq!(world.status(0).error, "");
}

#[test]
fn sole_uploader_that_received_a_snapshot_continues_after_a_gap() {
    let world = World::new(3, &Rc::default(), FOR_EVER, |options| {
        (options.snapshot_count, options.catchup_entries) = (10, 5);
    });
    let follower = (leader(&world.sim.borrow()).unwrap() + 1) % 3;
    world.start(follower);
    world.run(LOG_INTERVAL * 3);
    world.kill(follower);
    world.run(LOG_INTERVAL * 8);
    world.start(follower);
    world.run(LOG_INTERVAL * 5);
    let start_ms = world.time_ms();
    world.run(LOG_INTERVAL * 3);
    assert_eq!(catalog(&world).ranges().len(), 2);
    assert_restorable(&world, &catalog(&world), &due_puts(&world, start_ms));
}

#[test]
fn forced_and_recreated_clusters_start_timelines_and_overwrite_nothing() {
    let world = started(1, FOR_EVER);
    let assert_new_timeline = |world: &Rc<World>, count: usize| {
        let before = world.bucket.objects.borrow().clone();
        world.start(0);
        world.run(LOG_INTERVAL);
        let start_ms = world.time_ms();
        world.run(LOG_INTERVAL * 3);
        let (all, after) = (catalogs(&world.bucket), world.bucket.objects.borrow().clone());
        assert!(before.iter().all(|(path, content)| after.get(path) == Some(content)));
        assert_eq!((all.len(), all[count - 1].timeline.generation as usize), (count, count));
        assert_restorable(world, &all[count - 1], &due_puts(world, start_ms));
    };
    world.kill(0);
    world.sim.borrow_mut().oracles.fork();
    world.sim.borrow_mut().machines[0].options.force_new_cluster = true;
    assert_new_timeline(&world, 2);

    world.kill(0);
    world.sim.borrow_mut().machines[0].options.force_new_cluster = false;
    world.start(0);
    world.run(LOG_INTERVAL * 2);
    assert_eq!(world.status(0).timeline, catalogs(&world.bucket)[1].timeline.to_string());

    // The same cluster ID, with other entries at the same indexes.
    let other = World::new(1, &world.bucket, FOR_EVER, |_| {});
    other.writes.lock().unwrap().prefix = Some("other");
    other.run(FULL_INTERVAL * 2);
    assert_new_timeline(&other, 3);
    let all = catalogs(&world.bucket);
    let continued: Vec<_> = all.iter().map(|it| it.head.as_ref().unwrap().continues).collect();
    assert_eq!(continued, [None, Some(all[0].timeline), None]);
}

#[test]
fn retention_keeps_retained_points_and_foreign_objects() {
    let retention = FULL_INTERVAL * 3 / 2;
    let world = started(1, retention);
    let foreign = catalog(&world).timeline.path("log/notes.txt");
    world.bucket.objects.borrow_mut().insert(foreign.clone(), Vec::new());
    world.bucket.failure_percent.set(10);
    world.run(FULL_INTERVAL * 5);
    world.bucket.failure_percent.set(0);
    // The wait between failed removals may have doubled to 64 seconds.
    world.run(FULL_INTERVAL * 4);
    let (catalog, now_ms) = (catalog(&world), world.time_ms());
    assert_restorable(&world, &catalog, &due_puts(&world, now_ms - retention.as_millis() as u64));
    let kept = retention + (FULL_INTERVAL + LOG_INTERVAL * 2) * 2;
    assert!(catalog.objects().all(|it| it.time_ms >= now_ms - kept.as_millis() as u64));
    assert!(world.bucket.objects.borrow().contains_key(&foreign));
}

#[test]
fn idle_cluster_stays_current_without_logs() {
    let world = started(1, FOR_EVER);
    world.writes.lock().unwrap().prefix = None;
    world.run(LOG_INTERVAL * 3);
    let (count, time_ms) = (catalog(&world).objects().count(), world.time_ms());
    world.run(LOG_INTERVAL * 2);
    let catalog = catalog(&world);
    assert_eq!(catalog.objects().count(), count);
    assert!(catalog.plan(Target::Time(time_ms)).is_some());
    let (head, view) = (catalog.head.unwrap(), world.sim.borrow().node(0).unwrap().view());
    assert_eq!(head.hash, Some(backup::StateHash::of(&view).unwrap()));
}

#[test]
fn standby_member_uploads_on_request_and_before_it_stops() {
    let world = started(3, FOR_EVER);
    let standby = (world.number_of(world.status(0).uploader) + 1) % 3;
    let revision = world.puts().last().unwrap().revision;
    assert_eq!(world.upload_full(standby), Ok(()));
    assert!(catalog(&world).head.unwrap().full.unwrap().revision >= revision);

    world.run(LOG_INTERVAL / 2);
    let stopping = (standby + 1) % 3;
    let revision = world.sim.borrow().node(stopping).unwrap().view().read.revision();
    assert!(catalog(&world).head.unwrap().revision < revision);
    world.stop_backup(stopping);
    assert!(catalog(&world).head.unwrap().revision >= revision);
}

#[test]
fn member_without_a_quorum_uploads_what_it_has() {
    let world = started(3, FOR_EVER);
    let last = (world.number_of(world.status(0).uploader) + 1) % 3;
    world.run(LOG_INTERVAL / 2);
    (0..3).filter(|number| *number != last).for_each(|number| world.kill(number));
    world.run(LOG_INTERVAL * 3);
    let revision = world.sim.borrow().node(last).unwrap().view().read.revision();
    assert_eq!(catalog(&world).head.unwrap().revision, revision);
    assert_eq!(world.upload_full(last), Ok(()));
    assert_eq!(catalog(&world).head.unwrap().full.unwrap().revision, revision);
}
