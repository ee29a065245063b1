//! Logs that take longer than an interval, and a store that refuses the head.

use std::cell::RefCell;
use std::rc::Rc;

use backup::Target;
use backup::layout::Head;

use super::fixture::{Backup, INTERVAL};
use super::member::OTHER;
use super::store::Call;

/// Runs a round whose log takes three intervals. Another member writes `foreign` at its start. Returns
/// the different heads that the store had during the log.
fn slow_round(backup: &mut Backup, foreign: Option<Head>) -> Vec<Head> {
    let heads = Rc::new(RefCell::new(Vec::new()));
    let recorded = Rc::clone(&heads);
    let store = backup.store.clone();
    let clock = backup.clock.clone();
    let timeline = backup.timeline();
    backup.store.delay_log(move |tick| {
        if let Some(head) = foreign {
            head.write(&store, timeline)?;
        }
        for _ in 0..24 {
            clock.advance(INTERVAL / 8);
            tick()?;
            recorded.borrow_mut().push(Head::read(&store, timeline)?);
        }
        Ok(())
    });
    backup.member.put();
    backup.uploader.round();

    heads.borrow_mut().dedup();
    heads.take()
}

/// The number of entries in all uploaded logs.
fn uploaded_entries(backup: &Backup) -> u64 {
    backup.catalog().objects().filter_map(|log| Some(log.link.index - log.after?.index)).sum()
}

#[test]
fn slow_log_changes_the_head_every_interval_and_claims_nothing() {
    let mut backup = Backup::started();
    let before = backup.head();

    let heads = slow_round(&mut backup, None);

    assert_eq!(heads, [0, 1, 2, 3].map(|heartbeats| Head { heartbeats, ..before }));
    assert_eq!(backup.head().heartbeats, 4);
    backup.assert_current();
    backup.after(INTERVAL);
    assert_eq!(backup.head().heartbeats, 0);
}

#[test]
fn member_stands_by_until_the_heartbeats_stop() {
    let mut backup = Backup::started();
    for heartbeats in 1..5 {
        backup.edit_head(&|head, _| *head = Head { member: OTHER, heartbeats, ..*head });
        backup.settle();
        backup.after(INTERVAL);
        assert_eq!(backup.head().member, OTHER);
    }
    backup.assert_waits(INTERVAL);
}

#[test]
fn member_whose_log_failed_sends_no_heartbeats_until_one_succeeds() {
    let mut backup = Backup::started();
    backup.store.fail(Call::Upload, "log/");
    assert_eq!(slow_round(&mut backup, None).len(), 4);
    assert_eq!(slow_round(&mut backup, None).len(), 1);

    backup.store.recover();
    backup.settle();
    assert_eq!(slow_round(&mut backup, None).len(), 4);
}

#[test]
fn slow_log_is_given_up_when_another_member_takes_over() {
    let mut backup = Backup::started();
    let foreign = Head { member: OTHER, heartbeats: 1, ..backup.head() };

    slow_round(&mut backup, Some(foreign));
    backup.settle();

    assert_eq!(backup.head(), foreign);
    assert_eq!(uploaded_entries(&backup), 0);
    assert_eq!(backup.source.status().failures, 0);
}

#[test]
fn requested_upload_goes_on_but_its_heartbeats_do_not_move_the_head_back() {
    let mut backup = Backup::started();
    let mut foreign = Head { member: OTHER, ..backup.head() };
    foreign.link.index += 1;
    let _outcome = backup.request_full();

    assert_eq!(slow_round(&mut backup, Some(foreign)), [foreign]);
    backup.assert_current();
}

/// Makes four puts, each with a round that fails at the head. Returns the last revision.
fn put_while_the_head_is_refused(backup: &mut Backup) -> i64 {
    backup.store.fail(Call::Upload, "head");
    let mut revision = 0;
    for _ in 0..4 {
        revision = backup.member.put();
        backup.settle();
        backup.after(INTERVAL * 2);
    }
    backup.store.recover();
    revision
}

#[test]
fn refused_head_repeats_no_entry_and_leaves_the_writes_restorable() {
    let mut backup = Backup::started();

    let revision = put_while_the_head_is_refused(&mut backup);

    let plan = backup.catalog().plan(Target::Newest).unwrap();
    assert_eq!(plan.logs.last().unwrap().revision, revision);
    backup.settle();
    backup.assert_current();
    assert_eq!(uploaded_entries(&backup), 4);
}

#[test]
fn standby_whose_head_is_refused_retries_only_the_head() {
    let mut backup = Backup::started();
    backup.edit_head(&|head, _| head.member = OTHER);

    put_while_the_head_is_refused(&mut backup);

    assert_eq!(uploaded_entries(&backup), 1);
    backup.settle();
    backup.after(INTERVAL);
    backup.assert_current();
    assert_eq!(uploaded_entries(&backup), 4);
}

#[test]
fn logs_of_a_refused_head_are_not_added_to_another_timeline() {
    let mut backup = Backup::started();
    put_while_the_head_is_refused(&mut backup);

    backup.store.objects.borrow_mut().clear();
    backup.delete_record();
    backup.after(INTERVAL);

    assert_eq!(backup.head().log, None);
    backup.assert_current();
}
