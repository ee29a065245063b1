//! A member whose wall clock jumps, or whose file system lacks operations. `machine.c` does both.

use backup::layout::format_time;
use env::{Clock as _, RealClock};
use harness::{Folder, poll};

use super::mock::{MockS3, UNAVAILABLE};
use super::{Access, back_up_now, back_up_put, wait_for_status};

const HOUR: i64 = 3600;

/// The access of a member with the library, which is built in `folder`.
fn preloaded(folder: &Folder, access: &Access) -> Access {
    let library =
        e2e::preload_library(include_str!("machine.c"), &folder.path().join("machine.so"));
    let added = [library, ("CLOCK_STEP".into(), folder.path().join("step").display().to_string())];
    Access { url: access.url.clone(), variables: [&access.variables[..], &added].concat() }
}

fn step_clock(folder: &Folder, seconds: i64) {
    std::os::unix::fs::symlink(seconds.to_string(), folder.path().join("next")).unwrap();
    std::fs::rename(folder.path().join("next"), folder.path().join("step")).unwrap();
}

/// Backs up a put. Returns its revision, and the flag for a true time at which it was the newest.
fn dated_put(endpoint: &str) -> (i64, String) {
    let (revision, clock) = (back_up_put(endpoint), RealClock::new());
    // Leaves room for the rounding of the member's clock.
    let time_ms = clock.wall().unix_millis() + 50;
    poll::until("that time has passed", || clock.wall().unix_millis() > time_ms + 50);
    (revision, format!("--to-time={}", format_time(time_ms)))
}

#[test]
#[ignore = "needs a C compiler"]
fn jumps_of_the_wall_clock_neither_remove_nor_misdate_points() {
    let (store, folder) = (MockS3::start(), Folder::new("clock").unwrap());
    let member = preloaded(&folder, &store.access).member(&[]);
    let (endpoint, mut points) = (&member.endpoint(), Vec::new());
    for step in [0, -HOUR, HOUR, 8 * 24 * HOUR, 0] {
        step_clock(&folder, step);
        points.push(dated_put(endpoint));
        back_up_now(endpoint);
    }
    for (revision, time) in points {
        store.access.assert_restores(&[&time], revision);
    }
    assert!(member.server().log().contains("the wall clock differs"));
    store.hook(|_| Some(UNAVAILABLE));
    wait_for_status(endpoint, "the age grows", |it| it["age_ms"].as_u64() > Some(1000));
}

#[test]
#[ignore = "needs a C compiler"]
fn start_with_a_clock_that_is_days_ahead_leaves_the_points_before_and_after_it() {
    let (store, folder) = (MockS3::start(), Folder::new("clock").unwrap());
    let mut member = preloaded(&folder, &store.access).member(&[]);
    let endpoint = &member.endpoint();
    let before = dated_put(endpoint);
    back_up_put(endpoint);
    back_up_now(endpoint);
    for step in [8 * 24 * HOUR, 0] {
        member.terminate();
        step_clock(&folder, step);
        let full = store.head().full;
        member.start();
        back_up_put(endpoint);
        poll::until("a full snapshot follows the step", || store.head().full != full);
    }
    let after = dated_put(endpoint);
    back_up_put(endpoint);
    for (revision, time) in [before, after] {
        store.access.assert_restores(&[&time], revision);
    }
}

#[test]
#[ignore = "needs a C compiler"]
fn directory_needs_no_chmod_no_sync_and_no_rename_over_a_file() {
    assert_backs_up_to("share");
}

#[test]
#[ignore = "needs a C compiler"]
fn head_on_an_smb_share_is_replaced_while_another_member_reads_it() {
    assert_backs_up_to("smb");
}

/// `mount` selects the behavior in `machine.c`.
fn assert_backs_up_to(mount: &str) {
    let folder = Folder::new("mount").unwrap();
    let url = format!("file://{}/{mount}/etcd", folder.path().display());
    let access = Access { url, variables: Vec::new() };
    let mut member = preloaded(&folder, &access).member(&[]);
    let revision = back_up_put(&member.endpoint());
    member.terminate();
    access.assert_restores(&[], revision);
}
