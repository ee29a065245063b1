//! What a round uploads, and when the member stands by.

use std::time::Duration;

use backup::layout::{self, Identities, LogReader, Mark};
use backup::{Catalog, Target};
use env::WallTime;
use proto::etcdserverpb::{DeleteRangeRequest, InternalRaftRequest};
use proto::outage::Outage;
use proto::raftpb::EntryType;

use super::fixture::{Backup, HOUR, INTERVAL, MILLI, settings};
use super::member::OTHER;
use super::store::Call;
use crate::job::Kind;

/// The marks and the entries of the head's log.
fn last_log(backup: &Backup) -> (Vec<Mark>, Vec<EntryType>) {
    let log = backup.head().log.unwrap();
    let content = layout::open(&backup.store, backup.timeline(), &log, &Identities::default());
    let mut reader = LogReader::new(&log, content.unwrap()).unwrap();
    let mut entries = Vec::new();
    while let Some(entry) = reader.next_entry().unwrap() {
        entries.push(entry.entry_type);
    }
    (reader.header.marks, entries)
}

fn sample(backup: &Backup) {
    assert_eq!(backup.member.finish(backup.source.sample()), 250 * MILLI);
}

#[test]
fn log_continues_the_head_and_dates_each_entry_between_two_samples() {
    let mut backup = Backup::started();
    let before = backup.head();
    let mut marks = Vec::new();
    for number in 1..=3 {
        backup.clock.advance(INTERVAL);
        sample(&backup);
        let since_ms = backup.time_ms();
        backup.member.put();
        backup.clock.advance(250 * MILLI);
        sample(&backup);
        marks.push(Mark { index: before.link.index + number, since_ms, time_ms: backup.time_ms() });
    }

    backup.after(INTERVAL);

    let log = backup.head().log.unwrap();
    assert_eq!(log.after, Some(before.link));
    assert_eq!(log.time_ms, marks[2].time_ms);
    assert_eq!(last_log(&backup), (marks, vec![EntryType::Normal; 3]));
    backup.assert_current();
}

#[test]
fn entries_from_before_a_restart_may_be_as_old_as_the_head() {
    let mut backup = Backup::started();
    let before = backup.head();
    backup.member.put();
    backup.restart(settings());
    sample(&backup);
    backup.after(INTERVAL);
    assert_eq!(last_log(&backup).0[0].since_ms, before.time_ms);

    // Another uploader moves the head back, to before the samples that are left.
    sample(&backup);
    backup.member.put();
    backup.after(INTERVAL);
    before.write(&backup.store, backup.timeline()).unwrap();
    backup.after(INTERVAL);
    assert_eq!(last_log(&backup).0[0].since_ms, before.time_ms);
}

#[test]
fn idle_cluster_moves_only_the_time_of_its_head() {
    let mut backup = Backup::started();
    let uploads = backup.store.upload_count();

    assert_eq!(backup.after(INTERVAL), []);

    assert_eq!(backup.store.upload_count(), uploads + 1);
    assert!(backup.catalog().plan(Target::Time(backup.time_ms())).is_some());
    assert_eq!(backup.uploader.round().wait, INTERVAL);
}

#[test]
fn failed_round_keeps_the_head_and_its_retry_leaves_no_gap() {
    let mut backup = Backup::started();
    let faults = [(Call::Upload, "log/"), (Call::Upload, "head"), (Call::Open, "head")];
    for (failures, (call, part)) in (1..).zip(faults) {
        let before = backup.head();
        backup.member.put();
        backup.store.fail(call, part);
        let mut outcome = backup.request_full();
        backup.after(INTERVAL);
        backup.store.recover();

        assert_eq!(backup.head(), before);
        assert_eq!(outcome.try_recv(), Ok(Err("injected".into())));
        assert_eq!(backup.status().revision, before.revision);
        assert_eq!(backup.status().error, "injected");
        assert_eq!(backup.source.status().failures, failures);
        assert!(backup.uploader.has_last_round_failed());

        backup.after(INTERVAL);
        backup.assert_current();
        assert_eq!(backup.head().log.unwrap().after, Some(before.link));
        assert!(!backup.uploader.has_last_round_failed());
    }
}

#[test]
fn log_with_another_digest_at_its_start_does_not_continue_the_backup() {
    let mut backup = Backup::started();
    backup.member.put();
    backup.after(INTERVAL);

    let timeline = backup.timeline();
    let mut log = backup.head().log.unwrap();
    backup.store.objects.borrow_mut().remove(&timeline.path(log));
    log.after.as_mut().unwrap().digest ^= 1;
    backup.store.insert(timeline.path(log), b"");
    assert_eq!(Catalog::load(&backup.store, timeline).unwrap().plan(Target::Newest), None);
}

#[test]
fn member_whose_data_is_in_doubt_uploads_nothing() {
    for outage in [
        Outage::Superseded,
        Outage::LogConflict,
        Outage::Diverged,
        Outage::NoMajority,
        Outage::Unconfirmed,
    ] {
        let mut backup = Backup::started();
        let _outcome = backup.request_full();
        let job = backup.uploader.round().job.unwrap();
        let uploads = backup.store.upload_count();
        backup.member.put();

        backup.member.node.outages().set(outage, true);
        backup.after(INTERVAL);
        assert_eq!(backup.status().error.is_empty(), outage == Outage::Unconfirmed);
        backup.run(job);
        let mut outcome = backup.request_full();
        backup.settle();
        backup.uploader.last_round();

        assert_eq!(outcome.try_recv(), Ok(Err(outage.text().into())));
        assert_eq!(backup.store.upload_count(), uploads, "{outage:?}");
    }
}

#[test]
fn member_stands_by_until_the_head_stops_changing() {
    let mut backup = Backup::started();
    backup.member.add_learner();
    backup.settle();

    for (age, wait) in [(Duration::ZERO, INTERVAL * 3 / 2), (INTERVAL * 2, INTERVAL / 2)] {
        for _ in 0..3 {
            backup.clock.advance(INTERVAL);
            backup.edit_head(&|head, _| {
                head.member = OTHER;
                head.time_ms = backup.time_ms() - age.as_millis() as u64;
            });
            backup.settle();
            assert_eq!(backup.status().uploader, OTHER);
        }

        // The other member has the lower ID, and goes first.
        backup.assert_waits(wait + INTERVAL / 8);
        assert_ne!(backup.head().member, OTHER);
    }
}

#[test]
fn standby_takes_over_from_a_member_whose_clock_is_disputed() {
    let mut backup = Backup::started();
    for disputed in [false, true] {
        backup.clock.advance(MILLI);
        backup.edit_head(&|head, ledger| {
            head.member = OTHER;
            let time_ms = backup.time_ms();
            ledger.clock = Some(layout::Stamp { time_ms, settled_ms: time_ms, disputed });
        });
        backup.settle();
        assert_eq!(backup.head().member != OTHER, disputed);
    }
}

#[test]
fn last_round_uploads_the_rest_even_on_a_standby() {
    let backup = Backup::started();
    let timeline = backup.timeline();
    backup.edit_head(&|head, _| head.member = OTHER);
    let revision = backup.member.put();

    backup.uploader.last_round();

    let head = layout::Head::read(&backup.store, timeline).unwrap();
    assert_eq!(head.revision, revision);
    assert_eq!(head.time_ms, head.log.unwrap().time_ms);
    assert_ne!(head.member, OTHER);
}

#[test]
fn membership_change_reaches_the_backup_of_an_idle_cluster() {
    let mut backup = Backup::started();
    backup.member.add_learner();
    backup.after(INTERVAL);
    assert_eq!(last_log(&backup).1, [EntryType::ConfChange, EntryType::Normal]);
}

#[test]
fn member_without_a_quorum_uploads_its_entries_but_claims_no_later_time() {
    let mut backup = Backup::started();
    backup.clock.advance(INTERVAL);
    backup.member.put();
    sample(&backup);
    let applied_ms = backup.time_ms();
    backup.member.lose_quorum();

    backup.after(INTERVAL);
    backup.assert_current();
    assert_eq!(last_log(&backup).1, [EntryType::Normal]);
    assert_eq!(backup.head().time_ms, applied_ms);

    let uploads = backup.store.upload_count();
    backup.after(INTERVAL);
    assert_eq!(backup.store.upload_count(), uploads);

    let mut outcome = backup.request_full();
    backup.settle();
    assert_eq!(outcome.try_recv(), Ok(Ok(())));
}

#[test]
fn lasting_step_back_of_the_clock_redates_waiting_entries_and_causes_a_full_snapshot() {
    let mut backup = Backup::started();
    backup.after(HOUR / 2);
    backup.clock.set_wall(WallTime((backup.time_ms() - 3_600_000) * 1_000_000));
    assert_eq!(backup.after(INTERVAL), []);

    backup.clock.advance(Duration::from_mins(2));
    backup.member.put();
    sample(&backup);
    let applied_ms = backup.time_ms();
    assert_eq!(backup.after(INTERVAL), [Kind::Full, Kind::Check]);

    assert_eq!(backup.head().log.unwrap().time_ms, applied_ms);
    assert_eq!(backup.head().full.unwrap().time_ms, backup.time_ms());
    assert_eq!(backup.after(HOUR / 2), [Kind::Check]);
}

#[test]
fn backup_is_stale_when_its_head_or_its_full_snapshot_is_overdue() {
    for (part, limit) in [("head", INTERVAL * 6), ("full/", HOUR * 2 + INTERVAL * 6)] {
        let mut backup = Backup::started();
        backup.store.fail(Call::Upload, part);

        backup.after(limit);
        assert!(!backup.status().stale, "{part}");
        backup.after(MILLI);
        assert!(backup.status().stale, "{part}");

        backup.restart(settings());
        assert_eq!(backup.status().age_ms, 0);
        assert_eq!(backup.status().full_age_ms, 0);
        backup.settle();
        assert!(backup.status().stale, "{part}");
    }
}

#[test]
fn head_within_a_backlog_claims_no_time_after_its_log() {
    let mut backup = Backup::started();
    // Large entries that leave the database small.
    let delete_range =
        Some(DeleteRangeRequest { key: vec![1; 1 << 20].into(), ..Default::default() });
    let request = InternalRaftRequest { delete_range, ..Default::default() };
    for _ in 0..32 {
        backup.member.propose(request.clone());
    }
    sample(&backup);
    let cut_ms = backup.time_ms();
    let revision = backup.member.put();
    backup.clock.advance(INTERVAL);

    assert_eq!(backup.uploader.round().wait, Duration::ZERO);
    assert_eq!(backup.head().revision, revision - 1);
    assert_eq!(backup.head().time_ms, cut_ms);

    backup.settle();
    backup.assert_current();
}
