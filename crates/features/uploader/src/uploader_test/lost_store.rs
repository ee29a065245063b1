//! A store that takes uploads, but that a restore could not use.

use std::io::ErrorKind;

use backup::Settings;
use backup::layout::Timeline;
use data_dir::state_file::StateFile;
use simenv::{Fault, Operation};

use super::fixture::{Backup, INTERVAL, URL, settings};
use super::member::{OTHER, paths};
use super::store::Call;

fn record(backup: &Backup) -> Option<String> {
    paths().state_files(&backup.member.disk).read(StateFile::BackupTimeline).unwrap()
}

fn write_record(backup: &Backup, text: &str) {
    paths().state_files(&backup.member.disk).write(StateFile::BackupTimeline, text).unwrap();
}

#[track_caller]
fn assert_recorded(backup: &Backup) {
    backup.assert_current();
    assert_eq!(record(backup), Some(format!("{} {URL}\n", backup.timeline())));
}

/// Runs the rounds up to the next listing, while a problem is reported.
fn list_again(backup: &mut Backup) {
    for _ in 0..3 {
        backup.after(INTERVAL);
    }
}

/// Asserts that the member reports `error`, and still uploads.
#[track_caller]
fn assert_reports(backup: &mut Backup, error: &str) {
    let revision = backup.member.put();
    list_again(backup);

    let status = backup.status();
    assert!(status.error.contains(error), "{status:?}");
    assert_eq!(status.revision, revision);
}

#[test]
fn missing_timeline_is_reported_across_restarts_until_it_is_back() {
    for is_running in [false, true] {
        let mut backup = Backup::started();
        let missing = format!("lacks timeline {}", backup.timeline());
        let volume = backup.store.objects.take();
        if !is_running {
            backup.restart(settings());
        }
        assert_reports(&mut backup, &missing);

        backup.restart(settings());
        assert_reports(&mut backup, &missing);

        backup.store.objects.replace(volume);
        list_again(&mut backup);
        assert_recorded(&backup);
    }
}

#[test]
fn deleting_the_record_accepts_the_new_store() {
    let mut backup = Backup::started();
    backup.store.objects.take();
    assert_reports(&mut backup, "delete /data/member/backup-timeline");

    backup.delete_record();
    list_again(&mut backup);
    assert_recorded(&backup);
}

#[test]
fn missing_timeline_is_forgotten_only_if_other_members_had_another() {
    let own = Backup::started().head().member;
    // Whether the missing timeline is the younger one, the head's writer, and the attester.
    for (is_younger, writer, attester, is_forgotten) in [
        (true, OTHER, None, true),
        (true, own, None, false),
        (false, OTHER, Some(OTHER), true),
        (false, OTHER, Some(own), false),
        (false, OTHER, None, false),
    ] {
        let mut backup = Backup::started();
        let missing = Timeline { generation: 1, id: if is_younger { u64::MAX } else { 1 } };
        write_record(&backup, &format!("{missing} {URL}\n"));
        backup.edit_head(&|head, ledger| {
            head.member = writer;
            ledger.witness = attester;
        });

        backup.restart(settings());
        list_again(&mut backup);

        if is_forgotten {
            assert_recorded(&backup);
        } else {
            assert_reports(&mut backup, "lacks timeline");
        }
    }
}

#[test]
fn wal_is_kept_after_a_start_only_if_the_store_had_a_full_snapshot() {
    for had_full in [false, true] {
        let mut backup = Backup::started();
        if !had_full {
            backup.delete_record();
        }
        backup.restart(settings());

        assert_eq!(backup.member.write_beyond_wal(), !had_full);
    }
}

#[test]
fn another_url_or_a_later_timeline_replaces_the_record() {
    let mut backup = Backup::started();
    write_record(&backup, &format!("{} {URL}/old\n", Timeline { generation: 1, id: 1 }));
    backup.restart(settings());
    backup.settle();
    assert_recorded(&backup);

    backup.restart(Settings { starts_timeline: true, ..settings() });
    backup.settle();
    assert_eq!(backup.timeline().generation, 2);
    assert_recorded(&backup);
}

#[test]
fn timeline_without_a_full_snapshot_is_not_recorded() {
    let mut backup = Backup::new(settings());
    backup.store.fail(Call::Upload, "full/");
    backup.settle();
    assert_eq!(record(&backup), None);
}

#[test]
fn corrupt_record_is_reported() {
    let mut backup = Backup::started();
    write_record(&backup, "?");
    backup.restart(settings());
    assert_reports(&mut backup, "backup-timeline: the file is corrupt");
}

#[test]
fn failed_write_of_the_record_is_repeated_and_stops_nothing() {
    let mut backup = Backup::new(settings());
    backup.member.disk.set_fault(|operation, path| {
        let fails = operation == Operation::Create && path.ends_with("backup-timeline.tmp");
        fails.then_some(Fault::Error(ErrorKind::StorageFull))
    });
    backup.settle();
    backup.assert_current();
    assert_eq!(record(&backup), None);

    backup.member.disk.set_fault(|_, _| None);
    backup.after(INTERVAL);
    assert_recorded(&backup);
}

#[test]
fn unreadable_object_that_a_restore_reads_is_reported() {
    for part in ["v1/choice", "v1/0-"] {
        let mut backup = Backup::started();
        backup.store.extend(Timeline { generation: 0, id: 1 }, 1, None);
        backup.store.fail(Call::Open, part);
        backup.restart(settings());
        assert_reports(&mut backup, "as a restore would: injected");

        backup.store.recover();
        list_again(&mut backup);
        backup.assert_current();
    }
}
