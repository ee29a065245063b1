//! Which timeline a member continues, and when it leaves a gap or starts another.

use std::time::Duration;

use backup::Settings;
use backup::layout::{Head, Timeline};
use data_dir::state_file::StateFile;
use simenv::SimDisk;

use super::encryption::declare_other;
use super::fixture::{Backup, INTERVAL, settings};
use super::member::{OTHER, paths};
use super::store::Call;
use crate::Uploader;

/// Asserts that the next rounds start a timeline, and change no existing object.
#[track_caller]
fn assert_new_timeline(backup: &mut Backup, continues: Option<Timeline>) {
    let generation = backup.timeline().generation + 1;
    let before = backup.store.objects.borrow().clone();
    backup.member.put();
    backup.after(INTERVAL);

    assert_eq!(backup.timeline().generation, generation);
    assert_eq!(backup::newest::start_ms(backup.timeline()), backup.time_ms());
    assert_eq!(backup.head().continues, continues);
    backup.assert_current();
    let mut others = backup.store.objects.borrow().clone();
    others.retain(|path, _| !path.starts_with(&backup.timeline().folder()));
    assert!(others == before, "{:?}", backup.store.uploads);
}

#[test]
fn head_whose_link_is_not_in_the_members_history_is_never_extended() {
    let edits: [fn(&mut Head); 2] = [|head| head.link.digest ^= 1, |head| head.link.index += 100];
    for edit in edits {
        let mut backup = Backup::started();
        let first = backup.timeline();
        backup.edit_head(&|head, _| edit(head));
        assert_new_timeline(&mut backup, Some(first));
    }
}

#[test]
fn timeline_is_left_if_its_head_is_lost_but_not_if_the_store_fails() {
    let mut backup = Backup::started();
    let first = backup.timeline();
    backup.store.fail(Call::Open, "head");
    backup.after(INTERVAL);
    // Now only the member's memory shows that the timeline is its own.
    backup.member.outrun_wal();
    backup.store.recover();
    backup.after(INTERVAL);
    backup.assert_current();
    assert_eq!(backup.timeline(), first);

    backup.store.objects.borrow_mut().remove(&first.path(Head::NAME));
    assert_new_timeline(&mut backup, Some(first));
}

#[test]
fn restarted_member_continues_its_timeline_unless_it_was_forced() {
    let mut backup = Backup::started();
    let first = backup.timeline();
    backup.member.put();
    backup.restart_on(backup.member.copy_disk(), settings());
    backup.settle();
    backup.assert_current();
    assert_eq!(backup.timeline(), first);
    assert_eq!(backup.catalog().ranges().len(), 1);

    backup.restart(Settings { starts_timeline: true, ..settings() });
    assert_new_timeline(&mut backup, Some(first));
}

#[test]
fn recreated_cluster_with_the_same_id_continues_nothing() {
    let mut backup = Backup::started();
    backup.restart_on(SimDisk::new(), settings());
    assert_new_timeline(&mut backup, None);
    assert!(backup.source.restore_obstacle().unwrap().contains("unrelated timelines"));
}

#[test]
fn start_from_an_old_copy_is_reported_unless_it_was_forced() {
    for starts_timeline in [false, true] {
        let mut backup = Backup::started();
        let first = backup.timeline();
        let copy = backup.member.copy_disk();
        backup.member.put();
        backup.after(INTERVAL);

        backup.restart_on(copy, Settings { starts_timeline, ..settings() });
        assert_new_timeline(&mut backup, Some(first));
        assert_eq!(backup.status().replaced.is_empty(), starts_timeline);
    }
}

#[test]
fn restored_member_continues_only_the_backup_of_its_former_cluster() {
    // The former member, whether the head names a full snapshot, and whether one is stored.
    for (former, is_named, is_stored) in
        [(OTHER, true, true), (OTHER, false, true), (OTHER, false, false), (9, true, true)]
    {
        let mut backup = Backup::started();
        let first = backup.timeline();
        backup.edit_head(&|head, _| {
            head.cluster = 1;
            head.member = OTHER;
            head.full.take_if(|_| !is_named);
        });
        backup.store.objects.borrow_mut().retain(|path, _| is_stored || !path.contains("full/"));

        let restored = Some("today".to_owned());
        backup.restart(Settings { former_members: vec![former], restored, ..settings() });
        assert_new_timeline(&mut backup, (former == OTHER && is_stored).then_some(first));
        assert_eq!(backup.status().restored, "today");
    }
}

#[test]
fn member_that_knows_an_earlier_timeline_takes_over_to_record_it() {
    for (generation, is_earlier) in [(0, true), (1, false)] {
        let mut backup = Backup::started();
        let known = Timeline { generation, id: 1 };
        backup.edit_head(&|head, _| head.member = OTHER);
        backup.restart(Settings { continues: Some(known), ..settings() });
        backup.settle();
        assert_eq!(backup.head().continues, is_earlier.then_some(known));
    }
}

#[test]
fn member_moves_to_a_newer_timeline_of_its_own_history() {
    let mut backup = Backup::started();
    backup.settle();
    let newer = Timeline { generation: 2, id: 1 };
    Head { full: None, ..backup.head() }.write(&backup.store, newer).unwrap();

    for _ in 0..13 {
        backup.after(INTERVAL);
    }
    assert_eq!(backup.status().timeline, newer.to_string());
    backup.assert_current();
}

#[test]
fn gap_is_left_only_after_other_members_had_time_to_fill_it() {
    for has_head_moved in [false, true] {
        let mut backup = Backup::started();
        backup.member.add_learner();
        backup.settle();
        if has_head_moved {
            backup.edit_head(&|head, _| head.link.index += 1);
        }
        backup.member.outrun_wal();

        backup.assert_waits(INTERVAL * 3 + INTERVAL / 8);
        assert_eq!(backup.catalog().ranges().len(), 2);
        backup.assert_current();
    }
}

#[test]
fn full_store_does_not_count_as_time_that_other_members_had() {
    // After a restart, the member cannot tell that the timeline is its own.
    for (has_restarted, intervals) in [(false, 3), (true, 6)] {
        // The store gets room at each phase of the member's retries.
        for rounds in 8..12 {
            let mut backup = Backup::started();
            backup.member.add_learner();
            declare_other(&backup, "plain\n");
            backup.settle();
            backup.member.outrun_wal();
            if has_restarted {
                backup.restart(settings());
            }

            backup.store.fail(Call::Upload, "");
            for _ in 0..rounds {
                backup.after(INTERVAL);
            }
            backup.store.recover();

            backup.assert_waits(INTERVAL * intervals + INTERVAL / 8);
            backup.assert_current();
        }
    }
}

#[test]
fn standby_keeps_its_timeline_after_the_wal_has_lost_the_heads_link() {
    let mut backup = Backup::started();
    let first = backup.timeline();
    backup.edit_head(&|head, _| head.member = OTHER);
    backup.restart(settings());
    backup.settle();
    assert_eq!(backup.head().member, OTHER);

    backup.member.outrun_wal();
    backup.edit_head(&|head, _| head.link.index += 1);
    backup.settle();
    backup.assert_current();
    assert_eq!(backup.timeline(), first);
}

#[test]
fn timeline_that_the_wal_cannot_confirm_is_followed_by_a_new_one() {
    for (revision, is_plausible) in [(1, true), (1000, false)] {
        let mut backup = Backup::started();
        let first = backup.timeline();
        backup.store.objects.borrow_mut().retain(|path, _| !path.contains("full/"));
        backup.edit_head(&|head, _| {
            head.full.as_mut().unwrap().revision = revision;
            backup.store.insert(first.path(head.full.unwrap()), b"");
        });
        backup.member.outrun_wal();
        backup.restart(settings());

        backup.assert_waits(INTERVAL * 6);
        assert_eq!(backup.timeline().generation, 2);
        assert_eq!(backup.head().continues, is_plausible.then_some(first));
        assert_eq!(backup.status().replaced, "");
    }
}

#[test]
fn member_without_a_quorum_does_not_judge_a_head_that_is_ahead() {
    let mut backup = Backup::started();
    backup.member.lose_quorum();
    let ahead = Head { link: backup::layout::Link { index: 100, digest: 1 }, ..backup.head() };
    backup.edit_head(&|head, _| *head = ahead);
    backup.settle();
    assert!(backup.status().error.contains("lags behind the backup"));

    backup.restart(settings());
    backup.settle();
    assert!(backup.status().error.contains("lags behind the backup"));
    assert_eq!(backup.head(), ahead);
}

#[test]
fn doubt_about_another_timeline_does_not_hold_up_the_members_own() {
    let mut backup = Backup::started();
    backup.member.lose_quorum();
    let link = backup::layout::Link { index: 100, digest: 1 };
    let ahead = Head { link, log: None, full: None, ..backup.head() };
    ahead.write(&backup.store, Timeline { generation: 2, id: 1 }).unwrap();

    // One of these rounds lists the timelines.
    for _ in 0..13 {
        backup.after(INTERVAL);
        assert_eq!(backup.status().error, "");
    }
}

#[test]
fn no_log_continues_data_that_a_resync_replaced() {
    let mut backup = Backup::started();
    let before = backup.head();
    let disk = backup.member.copy_disk();
    paths().state_files(&disk).write_numbers(StateFile::Resynced, &[before.root]).unwrap();
    backup.restart_on(disk, settings());
    backup.member.put();

    Uploader::new(backup.context()).last_round();
    assert_eq!(backup.head(), before);

    backup.settle();
    assert_eq!(backup.catalog().ranges().len(), 2);
    backup.assert_current();
}

#[test]
fn refused_root_costs_one_entry_and_follows_later_writes() {
    let mut backup = Backup::new(settings());
    backup.store.fail(Call::Upload, "head");
    backup.settle();
    let revision = backup.member.put();
    let index = backup.member.node.view().index.get();
    backup.after(INTERVAL);

    backup.store.recover();
    assert_eq!(backup.uploader.round().wait, Duration::ZERO);
    assert_eq!(backup.head().link.index, index);
    assert_eq!(backup.head().revision, revision);

    // Logs restore nothing without a full snapshot.
    backup.uploader.round();
    assert_eq!(backup.status().revision, 0);
}
