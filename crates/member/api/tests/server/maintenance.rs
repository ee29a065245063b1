//! Tests of status, hashes, snapshots and versions.

use env::RealDisk;
use futures_util::FutureExt;
use harness::poll::until_async;
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use service::Service;
use sha2::{Digest, Sha256};

use crate::fixture::{TestMember, anonymous, refusal};

#[tokio::test(flavor = "multi_thread")]
async fn status_reports_the_member_state() {
    let member = TestMember::start("status").await;
    member.version_decided().await;
    member.set("a", "1").await;
    let status = member.status(&anonymous(), pb::StatusRequest {}).await.unwrap();
    assert_eq!(status.version, "3.7.5");
    assert_eq!(status.leader, status.header.unwrap().member_id);
    assert_eq!(status.raft_term, status.header.unwrap().raft_term);
    assert!(0 < status.raft_applied_index && status.raft_applied_index <= status.raft_index);
    assert!(0 < status.db_size_in_use && status.db_size_in_use <= status.db_size);
    assert_eq!(status.db_size_quota, 2 << 30);
    assert_eq!(status.downgrade_info, Some(pb::DowngradeInfo::default()));
    assert!(status.errors.is_empty() && !status.is_learner);
    let health = member.health();
    assert!(health.has_leader && !health.is_learner && health.alarms.is_empty());
    assert_eq!(member.versions().server, "3.7.5");

    until_async("the storage version", async || member.versions().storage == "3.7.0").await;
    let status = member.status(&anonymous(), pb::StatusRequest {}).await.unwrap();
    assert_eq!(status.storage_version, "3.7.0");
}

#[tokio::test(flavor = "multi_thread")]
async fn hashes_reflect_the_stored_data() {
    let member = TestMember::start("hashes").await;
    // The versions are the last rows that a new member writes by itself.
    until_async("the storage version", async || member.versions().storage == "3.7.0").await;
    for number in 0..5 {
        member.set("a", &number.to_string()).await;
    }
    let hash = async || member.hash(&anonymous(), pb::HashRequest {}).await.unwrap();
    let hash_kv =
        async |revision| member.hash_kv(&anonymous(), pb::HashKvRequest { revision }).await;
    let (first, second) = (hash().await, hash().await);
    assert_eq!((first.hash, first.header.unwrap().revision), (second.hash, 6));
    let at_five = hash_kv(5).await.unwrap();
    let now = hash_kv(0).await.unwrap();
    assert_eq!((at_five.hash_revision, now.hash_revision), (5, 6));
    assert_eq!((now.compact_revision, now.header.unwrap().revision), (-1, 6));
    member.set("a", "more").await;
    assert_eq!(hash_kv(5).await.unwrap().hash, at_five.hash);
    assert_eq!(hash_kv(6).await.unwrap().hash, now.hash);
    assert_ne!(hash().await.hash, first.hash);

    member.compact_at(5).await.unwrap();
    let kept = hash_kv(5).await.unwrap();
    assert_eq!(kept.hash_revision, 5);
    assert_eq!(refusal(hash_kv(4).await), Some(EtcdError::Compacted));
    assert_eq!(refusal(hash_kv(9).await), Some(EtcdError::FutureRev));
    member.defragment(&anonymous(), pb::DefragmentRequest {}).await.unwrap();
    let before = hash_kv(0).await.unwrap();
    assert_eq!((before.compact_revision, before.hash_revision), (5, 7));
}

#[test]
fn header_of_the_current_hash_has_the_hashed_revision() {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.max_blocking_threads(1).enable_all().build().unwrap().block_on(async {
        let member = TestMember::start("hash-header").await;
        let caller = anonymous();

        // The hash waits for the only blocking thread, so a write passes it.
        let (release, released) = std::sync::mpsc::sync_channel::<()>(0);
        tokio::task::spawn_blocking(move || released.recv());
        let mut hash = Box::pin(member.hash_kv(&caller, pb::HashKvRequest { revision: 0 }));
        assert!(hash.as_mut().now_or_never().is_none());
        let written = member.set("a", "1").await;
        drop(release);

        let hash = hash.await.unwrap();
        assert_eq!((hash.header.unwrap().revision, hash.hash_revision), (written, written));
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn current_hash_keeps_changing_after_a_compaction_at_revision_0() {
    let member = TestMember::start("hash-zero").await;
    let newest = async || {
        let newest = pb::HashKvRequest { revision: 0 };
        member.hash_kv(&anonymous(), newest).await.unwrap()
    };
    member.set("a", "1").await;
    // The second call returns when both compactions are done.
    member.compact_at(0).await.unwrap();
    member.compact_at(1).await.unwrap();
    let before = newest().await;
    member.set("a", "2").await;
    let after = newest().await;
    assert_eq!((before.hash_revision, after.hash_revision), (2, 3));
    assert_ne!(before.hash, after.hash);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_a_database_with_its_digest() {
    let member = TestMember::start("snapshot").await;
    member.version_decided().await;
    let value = "v".repeat(10_000);
    for number in 0..120 {
        member.set(&format!("k{number}"), &value).await;
    }
    let mut replies = member.snapshot(&anonymous(), pb::SnapshotRequest {}).await.unwrap();
    let mut messages = Vec::new();
    while let Some(message) = replies.next().await {
        messages.push(message.unwrap());
    }
    let (trailer, chunks) = messages.split_last().unwrap();
    let total: usize = chunks.iter().map(|chunk| chunk.blob.len()).sum();
    assert!(total > 1_200_000 && chunks.iter().all(|chunk| chunk.blob.len() <= 32 << 10));
    let mut file = Vec::new();
    for chunk in chunks {
        file.extend_from_slice(&chunk.blob);
        assert_eq!(chunk.remaining_bytes as usize, total - file.len());
        assert_eq!(chunk.version, trailer.version);
    }
    assert_eq!(trailer.blob, &Sha256::digest(&file)[..]);
    let path = std::env::temp_dir().join(format!("oxetcd-api-{}.db", std::process::id()));
    std::fs::write(&path, &file).unwrap();
    let state = backend::open_read_only(&RealDisk, &path).unwrap();
    std::fs::remove_file(&path).unwrap();
    let mut records = 0;
    state
        .scan_records(|_, _| {
            records += 1;
            Ok(())
        })
        .unwrap();
    assert_eq!((records, state.size()), (120, total as u64));
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfers_only_to_voters() {
    let member = TestMember::start("transfer").await;
    let me = member.status(&anonymous(), pb::StatusRequest {}).await.unwrap().leader;
    let to = |target_id| pb::MoveLeaderRequest { target_id };
    member.move_leader(&anonymous(), to(me)).await.unwrap();
    let moved = member.move_leader(&anonymous(), to(7)).await;
    assert_eq!(refusal(moved), Some(EtcdError::BadLeaderTransferee));
}

#[tokio::test(flavor = "multi_thread")]
async fn downgrade_targets_the_previous_version_and_is_enabled_once() {
    let member = TestMember::start("downgrade").await;
    member.version_decided().await;
    let downgrade = async |action: DowngradeAction, version: &str| {
        let request = pb::DowngradeRequest { action: action.into(), version: version.to_owned() };
        member.downgrade(&anonymous(), request).await
    };
    use DowngradeAction::{Cancel, Enable, Validate};
    assert_eq!(downgrade(Validate, "3.6").await.unwrap().version, "3.7");
    let wrong = Some(EtcdError::WrongDowngradeVersionFormat);
    assert_eq!(refusal(downgrade(Validate, "x").await), wrong);
    assert_eq!(refusal(downgrade(Enable, "3").await), wrong);
    let invalid = Some(EtcdError::InvalidDowngradeTargetVersion);
    assert_eq!(refusal(downgrade(Validate, "3.5").await), invalid);
    assert_eq!(refusal(downgrade(Enable, "3.7").await), invalid);
    // As in Go, canceling succeeds although there is no downgrade.
    assert_eq!(downgrade(Cancel, "").await.unwrap().version, "3.7");

    downgrade(Enable, "3.6").await.unwrap();
    let status = member.status(&anonymous(), pb::StatusRequest {}).await.unwrap();
    let expected = pb::DowngradeInfo { enabled: true, target_version: "3.6.0".to_owned() };
    assert_eq!(status.downgrade_info, Some(expected));
    assert!(downgrade(Enable, "3.6").await.is_err());
    downgrade(Cancel, "").await.unwrap();
    let status = member.status(&anonymous(), pb::StatusRequest {}).await.unwrap();
    assert_eq!(status.downgrade_info, Some(pb::DowngradeInfo::default()));
    let unknown = pb::DowngradeRequest { action: 9, ..Default::default() };
    let unknown = member.downgrade(&anonymous(), unknown).await;
    assert_eq!(refusal(unknown), Some(EtcdError::UnknownMethod));
}
