//! Logs whose length differs from their upload, and intact logs that must not count as lost.

use backup::Settings;
use backup::layout::{Object, Recipients};

use super::checks::{CHECK_INTERVAL, CUT, RECIPIENT, edit};
use super::fixture::{Backup, INTERVAL, MILLI, settings};
use super::member::OTHER;
use super::store::Call;
use crate::job::Kind::{self, Check, Full};
use crate::removal::remove_before;

fn started(keys: &str) -> Backup {
    let recipients = Recipients::parse(keys).unwrap();
    let mut backup = Backup::new(Settings { recipients, ..settings() });
    backup.settle();
    backup
}

fn upload_log(backup: &mut Backup) -> Object {
    backup.member.put();
    backup.after(INTERVAL);
    backup.head().log.unwrap()
}

/// The checks and the full snapshots when the next check is due.
fn check(backup: &mut Backup) -> Vec<Kind> {
    let mut jobs = backup.after(CHECK_INTERVAL);
    jobs.retain(|kind| matches!(kind, Check | Full));
    jobs
}

#[track_caller]
fn assert_finds(backup: &mut Backup, jobs: &[Kind], gaps: usize) {
    let failures = backup.source.status().failures;
    assert_eq!(check(backup), jobs);
    backup.assert_current();
    assert_eq!(backup.status().gaps.len(), gaps);
    assert_eq!(backup.source.status().failures - failures, gaps as u64);
}

/// As if the store held another valid upload of one of the logs.
fn miscount(backup: &Backup) {
    backup.edit_head(&|_, ledger| ledger.logs.as_mut().unwrap().bytes += 1);
}

#[test]
fn cut_log_is_named_until_a_snapshot_replaces_it() {
    let mut backup = started("");
    let logs = [(); 3].map(|()| upload_log(&mut backup));
    edit(&backup, logs[1], CUT);

    backup.clock.advance(CHECK_INTERVAL);
    let job = backup.uploader.round().job.unwrap();
    backup.run(job);
    assert!(backup.status().error.ends_with(&format!("{} is corrupt", logs[1])));

    assert_eq!(backup.settle(), [Full, Check]);
    let [gap] = &backup.status().gaps[..] else { panic!("{:?}", backup.status()) };
    assert!(gap.starts_with(&format!("between {}", logs[0].point())), "{gap}");
    assert_eq!(check(&mut backup), [Check]);
    backup.assert_current();
}

#[test]
fn encrypted_logs_of_another_length_are_replaced_but_only_an_empty_one_is_a_loss() {
    for (change, gaps) in [(CUT, 0), (Vec::clear, 1)] {
        let mut backup = started(RECIPIENT);
        let log = upload_log(&mut backup);
        edit(&backup, log, change);
        assert_finds(&mut backup, &[Check, Full, Check], gaps);
    }
}

#[test]
fn intact_logs_of_another_length_are_read_once() {
    let mut backup = started("");
    upload_log(&mut backup);
    miscount(&backup);
    assert_finds(&mut backup, &[Check], 0);

    backup.store.fail(Call::Open, "log/");
    upload_log(&mut backup);
    assert_finds(&mut backup, &[Check], 0);
}

#[test]
fn log_that_the_store_fails_to_send_is_not_corrupt() {
    let mut backup = started("");
    upload_log(&mut backup);
    miscount(&backup);
    backup.store.fail(Call::Open, "log/");
    assert_eq!(check(&mut backup), [Check]);

    backup.store.recover();
    assert_finds(&mut backup, &[Check], 0);
}

// The remaining tests encrypt, so that every mismatch shows as a full snapshot.

#[test]
fn overlapping_logs_of_another_uploader_are_no_mismatch() {
    let mut backup = started(RECIPIENT);
    let [first, second] = [(); 2].map(|()| upload_log(&mut backup));
    let earlier = Object { time_ms: first.time_ms - 1, ..first };
    let both = Object { after: first.after, ..second };
    for (log, bytes) in [(earlier, 5000), (both, 300)] {
        backup.store.insert(backup.timeline().path(log), &vec![0; bytes]);
        assert_finds(&mut backup, &[Check], 0);
    }
}

#[test]
fn sum_continues_after_a_takeover_and_a_refused_head() {
    let mut backup = started(RECIPIENT);
    let first = upload_log(&mut backup);
    backup.edit_head(&|head, _| head.member = OTHER);
    backup.restart(Settings { recipients: Recipients::parse(RECIPIENT).unwrap(), ..settings() });
    backup.settle();
    backup.after(INTERVAL * 2);

    backup.store.fail(Call::Upload, "head");
    upload_log(&mut backup);
    upload_log(&mut backup);
    backup.store.recover();
    upload_log(&mut backup);
    assert_finds(&mut backup, &[Check], 0);

    edit(&backup, first, Vec::clear);
    assert_finds(&mut backup, &[Check, Full, Check], 1);
}

#[test]
fn sum_starts_again_after_an_uploader_that_keeps_none() {
    let mut backup = started(RECIPIENT);
    upload_log(&mut backup);
    backup.edit_head(&|_, ledger| ledger.logs = None);
    assert_finds(&mut backup, &[Check], 0);

    let log = upload_log(&mut backup);
    assert_finds(&mut backup, &[Check], 0);
    edit(&backup, log, Vec::clear);
    assert_finds(&mut backup, &[Check, Full, Check], 1);
}

#[test]
fn sum_has_the_logs_during_a_snapshot_and_not_the_expired_ones() {
    let mut backup = started(RECIPIENT);
    upload_log(&mut backup);
    let _outcome = backup.request_full();
    let done = backup.uploader.round().job.unwrap().run(&mut backup.context());
    let during = upload_log(&mut backup);
    backup.uploader.finish(done);
    backup.after(MILLI);

    remove_before(&backup.store, backup.timeline(), u64::MAX, u64::MAX, "test").unwrap();
    assert_finds(&mut backup, &[Check], 0);
    edit(&backup, during, Vec::clear);
    assert_finds(&mut backup, &[Check, Full, Check], 1);
}

#[test]
fn log_during_a_check_is_no_mismatch() {
    let mut backup = started(RECIPIENT);
    upload_log(&mut backup);
    backup.clock.advance(CHECK_INTERVAL);
    let job = backup.uploader.round().job.unwrap();
    assert_eq!(job.kind, Check);
    upload_log(&mut backup);

    backup.run(job);
    assert_finds(&mut backup, &[Check], 0);
}
