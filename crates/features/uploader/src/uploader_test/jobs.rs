//! Full snapshots, hashes and checks: when they run, and when their results reach the head.

use std::io::Read as _;
use std::time::Duration;

use backup::StateHash;
use backup::layout::{self, Head, Identities};
use proto::etcdserverpb::{CompactionRequest, InternalRaftRequest};
use sha2::{Digest as _, Sha256};

use super::fixture::{Backup, HOUR, INTERVAL, MILLI};
use super::member::{OTHER, QUOTA_BYTES};
use super::store::Call;
use crate::job::Kind::{Check, Full, Hash};

const CHECK_INTERVAL: Duration = Duration::from_mins(5);

#[test]
fn full_snapshot_is_the_database_and_its_checksum_at_each_interval() {
    let mut backup = Backup::started();
    let revision = backup.member.put();
    assert_eq!(backup.after(HOUR - MILLI), [Check, Hash]);
    assert_eq!(backup.after(MILLI), [Full, Check]);

    let full = backup.head().full.unwrap();
    assert_eq!(full.revision, revision);
    assert_eq!(full.link, backup.head().link);
    let mut content = Vec::new();
    let object = layout::open(&backup.store, backup.timeline(), &full, &Identities::default());
    object.unwrap().read_to_end(&mut content).unwrap();
    let (database, checksum) = content.split_at(content.len() - 32);
    assert_eq!(database.len() as u64, backup.context().committed().unwrap().size());
    assert_eq!(checksum, &Sha256::digest(database)[..]);
}

#[test]
fn head_gets_the_hash_of_a_changed_state_once_in_an_interval() {
    let mut backup = Backup::started();
    backup.member.put();
    assert_eq!(backup.after(INTERVAL - MILLI), []);
    assert_eq!(backup.after(MILLI), [Hash]);
    assert_eq!(backup.head().hash, StateHash::of(&backup.member.node.view()).ok());
    assert_eq!(backup.after(INTERVAL), []);
}

#[test]
fn request_returns_when_the_head_names_a_snapshot_that_began_after_it() {
    let mut backup = Backup::started();
    backup.edit_head(&|head, _| head.member = OTHER);
    let mut first = backup.request_full();
    let job = backup.uploader.round().job.unwrap();
    backup.member.put();
    let done = job.run(&mut backup.context());

    let revision = backup.member.put();
    let mut second = backup.request_full();
    let mut third = backup.request_full();
    assert!(backup.uploader.round().job.is_none());
    assert!(backup.uploader.round().job.is_none());
    backup.uploader.finish(done);
    assert!(first.try_recv().is_err());

    let job = backup.uploader.round().job.unwrap();
    assert_eq!(first.try_recv(), Ok(Ok(())));
    assert_eq!(backup.head().full.unwrap().link.index, backup.head().link.index - 1);
    assert!(second.try_recv().is_err());

    backup.run(job);
    backup.edit_head(&|head, _| head.member = OTHER);
    backup.settle();
    assert_eq!(second.try_recv(), Ok(Ok(())));
    assert_eq!(third.try_recv(), Ok(Ok(())));
    assert_eq!(backup.head().full.unwrap().revision, revision);
}

#[test]
fn request_fails_if_its_snapshot_or_its_head_is_not_stored() {
    for part in ["full/", "head"] {
        let mut backup = Backup::started();
        let before = backup.head().full;
        let mut outcome = backup.request_full();
        let job = backup.uploader.round().job.unwrap();

        backup.store.fail(Call::Upload, part);
        backup.run(job);
        backup.settle();

        assert!(outcome.try_recv().unwrap().unwrap_err().ends_with("injected"));
        assert_eq!(backup.head().full, before);
    }
}

#[test]
fn snapshot_from_before_a_gap_or_a_new_timeline_is_taken_again() {
    let interruptions: [fn(&Backup); 2] = [
        |backup| backup.member.outrun_wal(),
        |backup| backup.store.insert(backup.timeline().path(Head::NAME), b"corrupt"),
    ];
    for interrupt in interruptions {
        let mut backup = Backup::started();
        let mut outcome = backup.request_full();
        let job = backup.uploader.round().job.unwrap();
        backup.run(job);
        interrupt(&backup);

        backup.uploader.round();
        let job = backup.uploader.round().job.unwrap();
        assert_eq!(backup.head().full, None);
        assert!(outcome.try_recv().is_err());

        backup.run(job);
        backup.settle();
        assert_eq!(outcome.try_recv(), Ok(Ok(())));
        backup.assert_current();
    }
}

#[test]
fn failed_job_is_reported_and_retried_with_a_doubling_wait() {
    for (kind, call, part, due) in
        [(Full, Call::Upload, "full/", HOUR), (Check, Call::List, "v1/", CHECK_INTERVAL)]
    {
        let mut backup = Backup::started();
        backup.store.fail(call, part);
        assert!(backup.after(due).contains(&kind));

        for factor in [1, 2, 4] {
            assert_eq!(backup.after(INTERVAL * factor - MILLI), []);
            assert!(backup.status().error.ends_with("injected"));
            assert_eq!(backup.after(MILLI), [kind]);
        }
        backup.store.recover();
        // A check follows each full snapshot.
        let expected: &[_] = if kind == Full { &[Full, Check] } else { &[Check] };
        assert_eq!(backup.after(INTERVAL * 8), expected);
        backup.assert_current();
    }
}

#[test]
fn panicked_job_is_reported() {
    let mut backup = Backup::started();
    backup.clock.advance(HOUR);
    assert!(backup.uploader.round().job.is_some());
    backup.uploader.finish(crate::Done::after_panic(&backup.source, "bug"));
    assert_eq!(backup.status().error, "a job panicked: bug");
}

#[test]
fn lost_object_is_replaced_by_a_full_snapshot_and_repeated_losses_back_off() {
    let mut backup = Backup::started();
    backup.member.put();
    backup.after(INTERVAL);
    let store = backup.store.clone();
    let lose = |part: &str| store.objects.borrow_mut().retain(|path, _| !path.contains(part));

    for part in ["log/", "full/"] {
        lose(part);
        assert_eq!(backup.after(CHECK_INTERVAL), [Check, Full, Check]);
        backup.assert_current();
    }

    lose("full/");
    assert_eq!(backup.after(CHECK_INTERVAL), [Check]);
    assert!(backup.status().error.contains("the newest point is not restorable"));
    assert_eq!(backup.after(CHECK_INTERVAL), [Full, Check]);
}

#[test]
fn snapshot_must_stop_when_unused_pages_take_half_of_the_remaining_quota() {
    for (bytes, must_stop) in [(QUOTA_BYTES / 4, false), (QUOTA_BYTES * 5 / 8, true)] {
        let backup = Backup::started();
        let sizes = backup.member.node.maintenance().sizes();
        backup.source.set_pinned(true);
        backup.member.put_bytes(bytes);
        let compaction = Some(CompactionRequest { revision: backup.member.put(), physical: true });
        backup.context().committed().unwrap();
        assert_eq!(backup.source.overgrown(), None);

        backup.member.propose(InternalRaftRequest { compaction, ..Default::default() });
        backup.member.run_until(&mut || sizes.referenced() < bytes as u64);
        assert_eq!(backup.source.overgrown().is_some(), must_stop);

        // The file has not grown during the next snapshot.
        backup.source.set_pinned(true);
        assert_eq!(backup.source.overgrown(), None);
    }
}
