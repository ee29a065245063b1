//! Full snapshots that differ from their upload, and the gaps that losses leave.

use std::time::Duration;

use backup::Settings;
use backup::layout::{Object, Recipients};

use super::fixture::{Backup, HOUR, INTERVAL, MILLI, settings};
use super::member::OTHER;
use super::store::Call;
use crate::job::Kind::{Check, Full};
use crate::removal::remove_before;

pub const CHECK_INTERVAL: Duration = Duration::from_mins(5);
pub const RECIPIENT: &str = "age1pmjhx370xsx0pw7myk93y6g7hew9uy62xfqw7wj8szpfhma94qwszfzk9w";

pub fn edit(backup: &Backup, object: Object, change: fn(&mut Vec<u8>)) {
    let path = backup.timeline().path(object);
    change(backup.store.objects.borrow_mut().get_mut(&path).unwrap());
}

pub const CUT: fn(&mut Vec<u8>) = |content| content.truncate(content.len() - 1);
const FLIP: fn(&mut Vec<u8>) = |content| content[100] ^= 1;

/// Returns the new full snapshot.
fn upload_full(backup: &mut Backup) -> Object {
    backup.member.put();
    let _outcome = backup.request_full();
    backup.settle();
    backup.head().full.unwrap()
}

#[test]
fn listing_finds_a_cut_snapshot_and_a_start_an_altered_one_without_a_key() {
    for keys in ["", RECIPIENT] {
        let settings = || Settings { recipients: Recipients::parse(keys).unwrap(), ..settings() };
        let mut backup = Backup::new(settings());
        backup.settle();

        edit(&backup, backup.head().full.unwrap(), CUT);
        assert_eq!(backup.after(CHECK_INTERVAL), [Check, Full, Check]);

        // A snapshot is read only once.
        edit(&backup, backup.head().full.unwrap(), FLIP);
        assert_eq!(backup.after(CHECK_INTERVAL), [Check]);
        backup.restart(settings());
        assert_eq!(backup.settle(), [Check, Full, Check]);
        backup.assert_current();
    }
}

#[test]
fn snapshot_is_read_after_its_upload_and_is_replaced_even_if_an_earlier_one_serves() {
    let mut backup = Backup::started();
    backup.member.put();
    let _outcome = backup.request_full();
    let job = backup.uploader.round().job.unwrap();
    backup.run(job);
    let newest = backup.catalog().objects().filter(|it| it.after.is_none()).last().copied();
    edit(&backup, newest.unwrap(), FLIP);

    assert_eq!(backup.after(MILLI), [Check, Full, Check]);

    let status = backup.status();
    assert_eq!((status.gaps.len(), backup.source.status().failures), (0, 0));
}

#[test]
fn head_without_checksums_is_no_mismatch() {
    let mut backup = Backup::started();
    backup.edit_head(&|_, ledger| ledger.stored.clear());
    backup.store.fail(Call::Open, "full/");
    backup.restart(settings());
    assert_eq!(backup.settle(), [Check]);
    backup.assert_current();
}

#[test]
fn retention_keeps_the_snapshot_before_a_corrupt_one() {
    let mut backup = Backup::started();
    let first = backup.head().full.unwrap();
    let second = upload_full(&mut backup);
    upload_full(&mut backup);
    edit(&backup, second, CUT);
    assert_eq!(backup.after(CHECK_INTERVAL), [Check]);

    remove_before(&backup.store, backup.timeline(), second.link.index, u64::MAX, "test").unwrap();

    assert_eq!(backup.catalog().ranges()[0].first, first.point());
}

#[test]
fn standby_reports_the_uploaders_finding_until_the_object_is_back() {
    let mut backup = Backup::started();
    let path = backup.timeline().path(backup.head().full.unwrap());
    let content = backup.store.objects.borrow_mut().remove(&path).unwrap();
    backup.store.fail(Call::Upload, "full/");
    backup.after(CHECK_INTERVAL);

    backup.edit_head(&|head, _| head.member = OTHER);
    backup.restart(settings());
    assert_eq!(backup.settle(), []);
    assert!(backup.status().error.contains("not restorable"));

    backup.store.insert(path, &content);
    assert_eq!(backup.after(INTERVAL * 2), [Check]);
    backup.assert_current();
    assert_eq!(backup.status().gaps, [""; 0]);
}

#[test]
fn gap_is_shown_across_restarts_until_it_leaves_the_retention() {
    let settings = || Settings { retention: HOUR / 2, ..settings() };
    let causes: [&dyn Fn(&mut Backup); 3] = [
        &|backup| backup.member.outrun_wal(),
        // The member then starts another timeline.
        &|backup| {
            backup.member.outrun_wal();
            backup.restart(settings());
            backup.settle();
        },
        &|backup| {
            backup.member.put();
            backup.after(INTERVAL);
            backup.store.objects.borrow_mut().retain(|path, _| !path.contains("log/"));
        },
    ];
    for cause in causes {
        let mut backup = Backup::new(settings());
        backup.settle();
        cause(&mut backup);
        backup.after(CHECK_INTERVAL);
        let end = backup.head().full.unwrap().point();

        backup.restart(settings());
        backup.after(HOUR / 2 - MILLI);
        backup.assert_current();
        let [gap] = &backup.status().gaps[..] else { panic!("{:?}", backup.status()) };
        assert!(gap.starts_with("between revision 1 ") && gap.ends_with(&end.to_string()), "{gap}");

        backup.clock.advance(MILLI);
        assert_eq!(backup.status().gaps, [""; 0]);
    }
}
