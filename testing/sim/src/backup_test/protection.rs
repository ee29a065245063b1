//! Wrong clocks that last, expiry across restarts, and members with unequal keys.

use std::rc::Rc;
use std::time::Duration;

use backup::Target;
use env::{Clock as _, WallTime};

use super::recovery::RECIPIENT;
use super::world::{FULL_INTERVAL, LOG_INTERVAL, World};
use super::{FOR_EVER, assert_restorable, catalog, catalogs, due_puts, started, with_short_wal};

const WEEK: Duration = Duration::from_hours(7 * 24);
/// Longer than a step of the wall clock is ignored.
const LASTING: Duration = Duration::from_secs(130);

fn step_clock(world: &World, number: usize, hours: i64) {
    let clock = &world.sim.borrow().machines[number].clock;
    clock.set_wall(WallTime(clock.wall().0.saturating_add_signed(hours * 3_600_000_000_000)));
}

fn run_idle(world: &World, time: Duration) {
    let prefix = world.writes.lock().unwrap().prefix.take();
    world.run(time);
    world.writes.lock().unwrap().prefix = prefix;
}

#[test]
fn uploader_whose_clock_stays_wrong_is_replaced_and_keeps_the_clusters_time() {
    let world = started(3, WEEK);
    let start_ms = world.time_ms();
    assert_eq!(world.upload_full(1), Ok(()));
    step_clock(&world, 1, 8 * 24);
    world.run(LOG_INTERVAL * 3);
    assert_ne!(world.number_of(world.status(0).uploader), 1);
    run_idle(&world, LASTING);
    assert_eq!(world.upload_full(1), Ok(()));
    world.run(LOG_INTERVAL * 4);
    let delay = assert_restorable(&world, &catalog(&world), &due_puts(&world, start_ms));
    assert!(delay < Duration::from_secs(1), "{delay:?}");
}

#[test]
fn lasting_step_of_a_sole_member_removes_nothing_and_spoils_no_other_time() {
    for hours in [8 * 24, -1] {
        let world = started(1, WEEK);
        world.run(FULL_INTERVAL);
        let before = world.puts().pop().unwrap();
        world.run(LOG_INTERVAL * 2);
        step_clock(&world, 0, hours);
        run_idle(&world, LASTING);
        world.run(LOG_INTERVAL * 2);
        assert!(catalog(&world).head.unwrap().time_ms.abs_diff(world.time_ms()) < 3000);
        step_clock(&world, 0, -hours);
        world.run(LOG_INTERVAL * 3);
        let after = world.puts().pop().unwrap();
        world.run(LOG_INTERVAL * 2);
        let catalog = catalog(&world);
        for put in [before, after] {
            let plan = catalog.plan(Target::Time(put.acknowledged_ms)).unwrap();
            let is_near = |it: &backup::layout::Object| it.time_ms.abs_diff(put.sent_ms) < 30_000;
            assert!(plan.logs.iter().chain([&plan.base]).all(is_near), "{put:?} {plan:?}");
        }
        assert!(catalog.plan(Target::Revision(world.puts()[20].revision)).is_some());
    }
}

#[test]
fn ages_add_up_across_uploaders_that_each_run_for_less_than_the_retention() {
    let world = started(3, FULL_INTERVAL * 2);
    let first = catalog(&world).head.unwrap().full.unwrap();
    for round in 0..9 {
        assert!(round > 5 || catalog(&world).objects().any(|it| *it == first));
        run_idle(&world, FULL_INTERVAL / 2);
        let uploader = world.number_of(world.status(0).uploader);
        world.stop_backup(uploader);
        world.start(uploader);
        if round % 2 == 1 {
            assert_eq!(world.upload_full((uploader + 1) % 3), Ok(()));
        }
    }
    assert!(catalog(&world).objects().all(|it| *it != first));
}

#[test]
fn timeline_after_an_outage_beyond_the_wal_and_a_restart_continues_the_last_one() {
    let world = with_short_wal();
    world.stop_backup(0);
    world.drop_backlog(0);
    world.run(Duration::from_secs(70));
    world.start(0);
    run_idle(&world, LOG_INTERVAL * 8);
    let all = catalogs(&world.bucket);
    assert_eq!(all[1].head.as_ref().unwrap().continues, Some(all[0].timeline));
}

#[test]
fn member_without_a_recipient_uploads_nothing_even_if_it_is_first_or_last() {
    let world = World::new(3, &Rc::default(), FOR_EVER, |_| {});
    world.start(0);
    world.run(LOG_INTERVAL);
    world.recipient.set(RECIPIENT);
    world.start(1);
    world.run(LOG_INTERVAL * 3);
    world.kill(1);
    world.run(LOG_INTERVAL * 8);
    assert!(world.status(0).error.contains("refusing to upload plaintext"));
    world.stop_backup(0);
    let catalog = catalog(&world);
    assert!(catalog.plan(Target::Newest).is_some() && catalog.objects().all(|it| it.encrypted));
}

#[test]
fn plain_timeline_follows_an_encrypted_one_after_a_minute() {
    let world = World::new(1, &Rc::default(), FOR_EVER, |_| {});
    world.recipient.set(RECIPIENT);
    world.start(0);
    world.run(LOG_INTERVAL * 2);
    world.kill(0);
    world.sim.borrow_mut().oracles.fork();
    world.sim.borrow_mut().machines[0].options.force_new_cluster = true;
    world.recipient.set("");
    world.start(0);
    run_idle(&world, Duration::from_secs(55));
    assert!(world.status(0).error.contains("refusing to upload plaintext"));
    assert!(catalog(&world).objects().all(|it| it.encrypted));
    run_idle(&world, Duration::from_secs(20));
    assert!(catalogs(&world.bucket)[1].plan(Target::Newest).is_some());
    assert_eq!(world.status(0).error, "");
}
