//! A slow uploader's offer, and the trials of the other members.

use std::time::Duration;

use backup::layout::{Head, Offer};

use super::fixture::{Backup, HOUR, INTERVAL};
use super::member::OTHER;
use crate::Job;
use crate::job::Kind;

const BYTES: usize = 5000;
const SLOW: Duration = INTERVAL.saturating_mul(4);
/// What `OTHER` adds to this member's waits.
const STAGGER: Duration = Duration::from_secs(1);

fn with_peer() -> Backup {
    let mut backup = Backup::started();
    backup.member.add_learner();
    backup.after(INTERVAL);
    backup
}

/// Runs a round whose log takes this long.
fn upload(backup: &mut Backup, time: Duration) -> Option<Job> {
    let clock = backup.clock.clone();
    backup.store.delay_log(move |tick| {
        for _ in 0..8 {
            tick()?;
            clock.advance(time / 8);
        }
        Ok(())
    });
    backup.member.put_bytes(BYTES);
    backup.uploader.round().job
}

fn offer(backup: &Backup) -> Option<Offer> {
    Head::read_with_ledger(&backup.store, backup.timeline()).unwrap().1.offer
}

/// A member whose next round is a trial, while a full snapshot is due.
fn before_trial(has_full: bool) -> Backup {
    let mut backup = with_peer();
    backup.clock.advance(HOUR);
    backup.edit_head(&|head, ledger| {
        let took_ms = SLOW.as_millis() as u64;
        head.member = OTHER;
        head.heartbeats = 1;
        ledger.offer = Some(Offer {
            member: OTHER,
            bytes: BYTES as u64,
            took_ms,
            has_full,
            declined: Vec::new(),
        });
    });
    backup.settle();
    backup.clock.advance(STAGGER);
    backup
}

#[test]
fn slow_uploader_pauses_for_the_others_and_then_resumes() {
    let mut backup = with_peer();
    upload(&mut backup, INTERVAL);
    assert_eq!(offer(&backup), None);

    upload(&mut backup, SLOW);
    backup.assert_current();
    assert_eq!(offer(&backup).unwrap().took_ms, SLOW.as_millis() as u64);

    backup.assert_waits(INTERVAL * 2 + STAGGER);
    assert_eq!(offer(&backup), None);
}

#[test]
fn sole_member_makes_no_offer() {
    let mut backup = Backup::started();
    upload(&mut backup, SLOW);
    assert_eq!(offer(&backup), None);
}

#[test]
fn declined_offer_lets_jobs_start_and_is_repeated_later() {
    let mut backup = with_peer();
    assert!(upload(&mut backup, HOUR).is_none());
    backup.edit_head(&|head, ledger| {
        head.member = OTHER;
        ledger.offer.as_mut().unwrap().declined.push(OTHER);
    });
    backup.settle();
    backup.clock.advance(STAGGER);

    assert_eq!(upload(&mut backup, HOUR).unwrap().kind, Kind::Full);
    upload(&mut backup, SLOW);
    assert_eq!(offer(&backup), None);

    upload(&mut backup, INTERVAL * 60);
    assert!(offer(&backup).unwrap().has_full);
}

#[test]
fn faster_member_takes_the_backup_and_its_jobs() {
    for (has_full, time) in [(false, SLOW / 2), (true, SLOW / 8)] {
        let mut backup = before_trial(has_full);
        assert_eq!(upload(&mut backup, time).unwrap().kind, Kind::Full);
        assert_eq!(offer(&backup), None);
        backup.assert_current();
    }
}

#[test]
fn equally_slow_member_keeps_its_log_and_starts_no_full_snapshot() {
    for (has_full, time) in [(false, SLOW), (true, SLOW / 2)] {
        let mut backup = before_trial(has_full);
        assert!(upload(&mut backup, time).is_none());
        assert_eq!(offer(&backup).unwrap().declined, [backup.head().member]);
        backup.assert_current();

        // The slow member never resumes.
        backup.assert_waits(INTERVAL * 4 + STAGGER);
        assert_eq!(offer(&backup), None);
    }
}

#[test]
fn much_slower_member_gives_its_trial_up_and_claims_nothing() {
    let mut backup = before_trial(false);
    let before = backup.head();

    upload(&mut backup, SLOW * 8);

    assert_eq!(backup.head().position(), before.position());
    assert_eq!(offer(&backup).unwrap().declined.len(), 1);
    assert_eq!(backup.source.status().failures, 0);
}

#[test]
fn trial_uploads_only_as_much_as_the_slow_log() {
    let mut backup = before_trial(false);
    let revision = backup.member.put_bytes(BYTES);
    backup.context().durable_sample().unwrap();

    upload(&mut backup, SLOW);

    assert_eq!(backup.head().revision, revision);
}

#[test]
fn member_stands_by_during_the_trial_of_another() {
    let mut backup = before_trial(false);
    backup.edit_head(&|head, _| head.member = OTHER + 1);
    backup.assert_waits(INTERVAL * 2 + STAGGER);
}

#[test]
fn only_a_requested_snapshot_interrupts_an_offer() {
    let mut backup = with_peer();
    backup.clock.advance(HOUR);
    let scheduled = backup.uploader.round().job.unwrap();
    upload(&mut backup, SLOW);
    backup.run(scheduled);
    backup.settle();
    assert!(offer(&backup).is_some());

    let mut outcome = backup.request_full();
    backup.settle();
    assert_eq!(outcome.try_recv(), Ok(Ok(())));
    assert_eq!(offer(&backup), None);
}

#[test]
fn job_that_uploads_nothing_does_not_hinder_a_handover() {
    let mut backup = with_peer();
    backup.member.put_bytes(BYTES);
    backup.clock.advance(HOUR / 2);
    let job = backup.uploader.round().job.unwrap();
    assert_ne!(job.kind, Kind::Full);

    upload(&mut backup, SLOW);
    assert!(!offer(&backup).unwrap().has_full);
}
