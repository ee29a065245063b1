//! A slow uploader's invitation, and the attempts of the other members.

use std::time::Duration;

use backup::layout::Head;

use super::fixture::{Backup, HOUR, INTERVAL};
use super::member::OTHER;
use crate::Job;
use crate::job::Kind;

const SLOW: Duration = INTERVAL.saturating_mul(4);
/// What `OTHER` adds to this member's waits.
const STAGGER: Duration = Duration::from_secs(1);

fn with_peer() -> Backup {
    let mut backup = Backup::started();
    backup.member.add_learner();
    backup.after(INTERVAL);
    backup
}

/// Runs a round whose log takes `time`. Halfway, another member changes the head with `edit`, and
/// finds it as the round did.
fn upload_beside(backup: &mut Backup, time: Duration, edit: Option<fn(&mut Head)>) -> Option<Job> {
    let clock = backup.clock.clone();
    let store = backup.store.clone();
    let timeline = backup.timeline();
    let found = backup.head();
    backup.store.delay_log(move |tick| {
        for step in 0..8 {
            if let Some(edit) = edit.filter(|_| step == 4) {
                let (mut head, ledger) = Head::read_with_ledger(&store, timeline)?;
                assert_eq!(head, found);
                edit(&mut head);
                head.write_with_ledger(&store, timeline, &ledger)?;
            }
            tick()?;
            clock.advance(time / 8);
        }
        Ok(())
    });
    backup.member.put();
    backup.uploader.round().job
}

fn upload(backup: &mut Backup, time: Duration) -> Option<Job> {
    upload_beside(backup, time, None)
}

fn is_inviting(backup: &Backup) -> bool {
    Head::read_with_ledger(&backup.store, backup.timeline()).unwrap().1.is_inviting()
}

/// A member that `OTHER` invites, while a full snapshot is due.
fn invited() -> Backup {
    let backup = with_peer();
    backup.clock.advance(HOUR);
    backup.edit_head(&|head, ledger| {
        head.member = OTHER;
        head.heartbeats = 1;
        ledger.invites_takeover = true;
    });
    backup
}

#[test]
fn uploader_invites_a_takeover_after_two_slow_logs_and_continues() {
    let mut backup = with_peer();
    let logs = [(SLOW, false), (INTERVAL, false), (SLOW, false), (SLOW, true), (SLOW, true)];
    for (time, invites) in logs.into_iter().chain([(INTERVAL, false)]) {
        upload(&mut backup, time);
        backup.assert_current();
        assert_eq!(is_inviting(&backup), invites);
    }
}

#[test]
fn sole_member_invites_no_takeover() {
    let mut backup = Backup::started();
    for _ in 0..3 {
        upload(&mut backup, SLOW);
        assert!(!is_inviting(&backup));
    }
}

#[test]
fn running_job_does_not_hinder_an_invitation() {
    for (time, is_full) in [(HOUR / 2, false), (HOUR, true)] {
        let mut backup = with_peer();
        backup.member.put();
        backup.clock.advance(time);
        let job = backup.uploader.round().job.unwrap();
        assert_eq!(job.kind == Kind::Full, is_full);

        upload(&mut backup, SLOW);
        upload(&mut backup, SLOW);
        assert!(is_inviting(&backup));
    }
}

#[test]
fn invitation_holds_up_no_scheduled_or_requested_snapshot() {
    let mut backup = with_peer();
    upload(&mut backup, SLOW).into_iter().for_each(|job| backup.run(job));
    let job = upload(&mut backup, HOUR).unwrap();
    assert!(is_inviting(&backup));
    assert_eq!(job.kind, Kind::Full);

    backup.run(job);
    let mut outcome = backup.request_full();
    backup.settle();
    assert_eq!(outcome.try_recv(), Ok(Ok(())));
}

#[test]
fn faster_member_takes_the_backup_and_its_jobs() {
    let mut backup = invited();

    let job = upload_beside(&mut backup, SLOW / 2, Some(|head| head.heartbeats += 1));

    assert_eq!(job.unwrap().kind, Kind::Full);
    assert!(!is_inviting(&backup));
    assert_ne!(backup.head().member, OTHER);
    backup.assert_current();
}

#[test]
fn member_that_is_not_faster_gives_way_claims_nothing_and_starts_no_job() {
    let edits: [fn(&mut Head); 2] = [|head| head.link.index += 1, |head| head.member = OTHER + 1];
    for edit in edits {
        let mut backup = invited();
        let mut expected = backup.head();
        edit(&mut expected);

        assert!(upload_beside(&mut backup, SLOW * 8, Some(edit)).is_none());

        assert_eq!(backup.head(), expected);
        assert_eq!(backup.source.status().failures, 0);
    }
}

#[test]
fn equally_slow_member_that_finishes_just_after_the_uploader_starts_no_full_snapshot() {
    let mut backup = invited();
    let (clock, store, timeline) = (backup.clock.clone(), backup.store.clone(), backup.timeline());
    let (mut expected, ledger) = Head::read_with_ledger(&store, timeline).unwrap();
    expected.link.index += 1;
    backup.store.delay_log(move |tick| {
        clock.advance(SLOW);
        tick()?;
        expected.write_with_ledger(&store, timeline, &ledger)
    });
    backup.member.put();

    assert!(backup.uploader.round().job.is_none());

    assert_eq!(backup.head(), expected);
    assert_eq!(backup.source.status().failures, 0);
}

#[test]
fn member_that_gave_way_still_takes_over_when_the_uploader_stops() {
    let mut backup = invited();
    upload_beside(&mut backup, SLOW, Some(|head| head.member = OTHER + 1));

    backup.assert_waits(INTERVAL * 2 + STAGGER);
    backup.assert_current();
}
