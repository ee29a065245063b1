//! How the space of purged WAL segments is freed, and what follows a failed purge.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use apply::Quota;
use env::{Disk, OpenMode};
use node::stepped::Worker;
use node::{Keep, Options};
use simenv::{Fault, Operation};
use types::Index;

use crate::support::follower::{Follower, options};
use crate::support::metered::MeteredDisk;
use crate::support::put_request;

const SEGMENT_BYTES: u64 = 5 << 20;

/// A member whose next step purges one segment.
async fn about_to_purge(available: u64) -> (Follower, Arc<MeteredDisk>) {
    about_to_purge_with(available, options()).await
}

async fn about_to_purge_with(available: u64, base: Options) -> (Follower, Arc<MeteredDisk>) {
    let options = Options {
        segment_bytes: SEGMENT_BYTES,
        snapshot_count: 2,
        catchup_entries: 1,
        keep: Keep { wals: Some(1), snapshots: None },
        ..base
    };
    let disk = MeteredDisk::new(available);
    let mut follower = Follower::open_metered(&disk, &options).await;
    for bytes in [[900_000; 6], [1; 6]].concat() {
        follower.replicate(&put_request("k", &"v".repeat(bytes)));
        follower.member.settle().await;
    }
    assert_eq!(disk.segments().len(), 2);

    follower.member.skip(Duration::from_secs(30));
    (follower, disk)
}

#[tokio::test]
async fn segment_is_freed_in_steps_unless_the_disk_is_nearly_full() {
    for (available, is_gradual) in [(1 << 30, true), (300 << 20, false)] {
        let (mut follower, disk) = about_to_purge(available).await;
        let before = disk.meter().available;
        follower.member.run(30, &Worker::ALL).await;

        assert!(disk.meter().available >= before + SEGMENT_BYTES);
        assert_eq!(disk.meter().freed_max <= 4 << 20, is_gradual);
    }
}

#[tokio::test]
async fn reader_keeps_the_whole_segment() {
    let (mut follower, disk) = about_to_purge(1 << 30).await;
    let reader = disk.open(&disk.segments()[0], OpenMode::Read).unwrap();
    follower.member.run(30, &Worker::ALL).await;

    assert_eq!(disk.segments().len(), 1);
    assert!(reader.len().unwrap() >= SEGMENT_BYTES);
}

#[tokio::test]
async fn power_cut_brings_back_no_truncated_segment() {
    let (mut follower, disk) = about_to_purge(1 << 30).await;
    let oldest = disk.segments().remove(0);
    follower.member.run(30, &Worker::ALL).await;

    assert!(!follower.member.after_power_cut().files().contains(&oldest));
}

#[tokio::test]
async fn segment_that_the_backup_lacks_is_kept_within_the_limits() {
    const ROOMY: u64 = 1 << 30;
    // The backup's end and whether it has a full snapshot, the quota, and the free space.
    for (case, end, quota, available, is_kept) in [
        ("not uploaded", Some((1, true)), ROOMY, ROOMY, true),
        ("the store has not responded since the start", None, ROOMY, ROOMY, true),
        ("uploaded", Some((u64::MAX, true)), ROOMY, ROOMY, false),
        ("no full snapshot", Some((1, false)), ROOMY, ROOMY, false),
        ("above twice the quota", Some((1, true)), SEGMENT_BYTES / 2, ROOMY, false),
        ("no room for a defragmentation", Some((1, true)), ROOMY, SEGMENT_BYTES, false),
    ] {
        let mut base = Options { has_backup: true, ..options() };
        base.settings.quota = Quota::Bytes(quota);
        // Without the guard, no trim removes the segment.
        base.limits.disk_reserve_bytes = 0;
        let (mut follower, disk) = about_to_purge_with(ROOMY, base).await;
        if let Some((index, has_full)) = end {
            follower.member.node().disk_guard().keep_wal_from(Index(index), has_full);
        }
        disk.meter().available = available;

        follower.member.run(30, &Worker::ALL).await;

        assert_eq!(disk.segments().len() == 2, is_kept, "{case}");
    }
}

async fn purge_errors(follower: &mut Follower) -> Vec<String> {
    follower.member.run(30, &Worker::ALL).await;
    let node = follower.member.node();
    assert_eq!(node.failure(), None);
    let check = tokio::spawn(async move { node.inspection().self_check().await });
    follower.member.done(check).await.purge_errors
}

#[tokio::test]
async fn segment_that_cannot_be_opened_is_reported_until_a_purge_removes_it() {
    let (mut follower, disk) = about_to_purge(1 << 30).await;
    let oldest = disk.segments().remove(0);
    let name = oldest.display().to_string();
    follower.member.disk.set_fault(move |operation, path| {
        let is_denied = operation == Operation::Open && path == oldest;
        is_denied.then_some(Fault::Error(ErrorKind::PermissionDenied))
    });
    assert!(purge_errors(&mut follower).await.concat().contains(&name));
    assert_eq!(disk.segments().len(), 2);

    follower.member.disk.clear_fault();
    follower.member.skip(Duration::from_secs(30));
    assert!(purge_errors(&mut follower).await.is_empty());
    assert_eq!(disk.segments().len(), 1);
}
