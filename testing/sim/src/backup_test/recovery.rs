//! The uploader after lost objects, a change of encryption, and a read-only store.

use std::rc::Rc;
use std::time::Duration;

use backup::Target;

use super::world::{LOG_INTERVAL, World};
use super::{FOR_EVER, catalog};

const CHECK_INTERVAL: Duration = LOG_INTERVAL.saturating_mul(60);
const OTHER: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
pub const RECIPIENT: &str = "age1pmjhx370xsx0pw7myk93y6g7hew9uy62xfqw7wj8szpfhma94qwszfzk9w";

/// An idle cluster whose first member has uploaded a full snapshot and several logs. No regular
/// full snapshot follows.
fn idle(members: usize) -> Rc<World> {
    let world = World::new(members, &Rc::default(), FOR_EVER, |_| {});
    world.full_interval.set(Duration::from_hours(6));
    world.start(0);
    world.run(LOG_INTERVAL * 5);
    world.writes.lock().unwrap().prefix = None;
    world.run(LOG_INTERVAL * 2);
    assert_eq!(world.bucket.full_uploads.get(), 1);
    world
}

fn is_restorable(world: &World) -> bool {
    catalog(world).plan(Target::Newest).is_some()
}

fn remove_fulls(world: &World) {
    world.bucket.objects.borrow_mut().retain(|path, _| !path.contains("/full/"));
}

#[test]
fn removed_log_is_replaced_by_one_full_snapshot() {
    let world = idle(1);
    let before = catalog(&world);
    let middle = before.timeline.path(before.plan(Target::Newest).unwrap().logs[1]);
    world.bucket.objects.borrow_mut().remove(&middle);
    assert!(!is_restorable(&world));
    world.run(CHECK_INTERVAL);
    assert!(is_restorable(&world));
    world.run(CHECK_INTERVAL * 2);
    assert_eq!((world.bucket.full_uploads.get(), &*world.status(0).error), (2, ""));
}

#[test]
fn members_that_start_replace_a_removed_full_snapshot() {
    let world = idle(3);
    world.stop_backup(0);
    remove_fulls(&world);
    (0..3).for_each(|number| world.start(number));
    world.run(LOG_INTERVAL * 4);
    assert!(is_restorable(&world));
    assert_eq!(world.bucket.full_uploads.get(), 2);
}

#[test]
fn store_that_keeps_losing_snapshots_is_reported_and_uploads_back_off() {
    let world = idle(1);
    remove_fulls(&world);
    world.bucket.loses_fulls.set(true);
    // Uploads follow after one, two and four check intervals.
    world.run(CHECK_INTERVAL * 7 / 2);
    let error = world.status(0).error;
    assert!(error.contains("not restorable") && error.contains("/full/"), "{error}");
    assert_eq!(world.bucket.full_uploads.get(), 3);
    world.bucket.loses_fulls.set(false);
    assert_eq!(world.upload_full(0), Ok(()));
    assert!(is_restorable(&world) && world.status(0).error.is_empty());
}

#[test]
fn changed_encryption_uploads_a_full_snapshot_and_mixed_flags_do_not_loop() {
    let world = idle(3);
    let is_encrypted = || catalog(&world).head.unwrap().full.unwrap().encrypted;
    world.recipient.set(RECIPIENT);
    world.start(1);
    world.run(LOG_INTERVAL * 2);
    assert!(is_encrypted() && world.status(1).encrypted);
    world.stop_backup(0);

    world.recipient.set(OTHER);
    world.start(0);
    world.run(LOG_INTERVAL);
    assert!(world.status(0).error.contains("--backup-recipient differs"));
    // The head passes between the members, as it does while both upload.
    for number in [0, 1].repeat(5) {
        let backup = catalog(&world);
        let member = world.sim.borrow().node(number).unwrap().member_id().get();
        let head = backup::layout::Head { member, ..backup.head.unwrap() };
        head.write(&super::reader(&world.bucket), backup.timeline).unwrap();
        world.run(LOG_INTERVAL * 2);
    }
    assert_eq!((world.bucket.full_uploads.get(), is_encrypted()), (3, true));
}

#[test]
fn read_only_store_costs_one_raft_entry() {
    let world = World::new(1, &Rc::default(), FOR_EVER, |_| {});
    world.writes.lock().unwrap().prefix = None;
    world.bucket.is_read_only.set(true);
    world.start(0);
    world.run(LOG_INTERVAL * 2);
    let index = || world.sim.borrow().node(0).unwrap().view().index;
    let before = index();
    world.run(LOG_INTERVAL * 10);
    assert_eq!((index(), &*world.status(0).error), (before, "read-only"));
    world.writes.lock().unwrap().prefix = Some("key");
    world.run(LOG_INTERVAL * 2);
    world.bucket.is_read_only.set(false);
    world.run(LOG_INTERVAL * 2);
    let start_ms = world.time_ms();
    world.run(LOG_INTERVAL * 3);
    super::assert_restorable(&world, &catalog(&world), &super::due_puts(&world, start_ms));
}
