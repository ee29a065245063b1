//! A member whose data differs from the majority's, from its detection to its resync.

use std::sync::Arc;

use auth::Identity;
use data_dir::Paths;
use data_dir::state_file::StateFile;
use env::RealDisk;
use harness::poll::{until, until_async};
use node::Failure;
use prost::Message as _;
use proto::etcdserverpb::{AlarmType, CompactionRequest, InternalRaftRequest};
use proto::mvccpb::KeyValue;
use proto::outage::Outage;
use proto::oxetcd::v1::ResyncRequest;
use types::{RecordKey, Revision};

use crate::repair::begin_copy;
use crate::support::cluster::Cluster;
use crate::support::{get, soon};

/// Opens a stopped member's database, once the last of its tasks has released the file.
pub fn open_database(paths: &Paths) -> (backend::Backend, backend::Committer) {
    let mut options = backend::Options::new(paths.database());
    options.checksums = Some(paths.checksums());
    let open = || backend::open(Arc::new(RealDisk), options.clone());
    until("the database is unlocked", open)
}

/// Writes the key `stray` at revision 3 into a stopped member's database.
fn add_stray_key(paths: &Paths) {
    let (mut backend, mut committer) = open_database(paths);

    let stray = KeyValue {
        key: "stray".into(),
        create_revision: 3,
        mod_revision: 3,
        version: 1,
        ..KeyValue::default()
    };
    let key = RecordKey { revision: Revision::new(3, 0), tombstone: false };
    backend.put_record(key, bytes::Bytes::from(stray.encode_to_vec()));

    let position = backend.last_committed().position().clone();
    committer.prepare(backend.freeze(position)).unwrap();
    committer.finish().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_differs_from_the_majority_is_out_of_service_and_keeps_its_database() {
    let mut cluster = Cluster::with_fixed_leader("diverged", 3, |_| {}).await;
    let paths = cluster.options[2].paths.clone();
    cluster.put(3, "k", "v").await;
    cluster.stop(3);
    add_stray_key(&paths);
    cluster.start(3).unwrap();

    let is_marked = async || paths.state_files(&RealDisk).has(StateFile::Diverged).unwrap();
    until_async("the marker", is_marked).await;
    until_async("the outage", async || cluster.node(3).outages().has(Outage::Diverged)).await;
    assert!(!cluster.node(1).outages().has(Outage::Diverged));
    assert_eq!(begin_copy(cluster.node(3), "a1").await, Err(503));

    // A restart does not wait for another comparison.
    cluster.stop(3);
    cluster.start(3).unwrap();
    assert!(cluster.node(3).outages().has(Outage::Diverged));

    let member = cluster.node(3).member_id().get();
    let resync =
        async || cluster.node(3).agreement().resync(ResyncRequest { member, from: 0 }).await;
    until_async("the request for a resync", resync).await;
    assert_eq!(soon("the restart", cluster.node(3).failed()).await, Failure::Resync);
    cluster.stop(3);
    // A resync leaves a locked database alone. A server shuts its runtime down before it restarts.
    drop(open_database(&paths));
    cluster.start(3).unwrap();

    until_async("its return", async || cluster.node(3).outages().current().is_none()).await;
    assert_eq!(get(cluster.node(3), "stray").await, None);
    let kept = paths.kept_database(cluster.node(3).agreement().resynced_at());
    assert!(std::fs::read(kept).unwrap().windows(5).any(|bytes| bytes == b"stray"));
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_check_raises_the_corrupt_alarm_for_the_member_that_differs() {
    let mut cluster = Cluster::with_fixed_leader("corrupt-alarm", 3, |options| {
        options.enforce_agreement = false;
        options.checks.compaction = Some(options.settings.tick);
    })
    .await;
    cluster.put(3, "k", "v").await;
    cluster.stop(3);
    add_stray_key(&cluster.options[2].paths);

    cluster.put(1, "k", "w").await;
    let compaction = Some(CompactionRequest { revision: 3, physical: false });
    let request = InternalRaftRequest { compaction, ..Default::default() };
    cluster.node(1).propose(Identity::default(), request).await.unwrap();
    // Without a majority of equal hashes, the alarm would name no member.
    until_async("the hash", async || cluster.node(2).view().read.hashed_compactions() == [3]).await;
    cluster.start(3).unwrap();

    let member = cluster.node(3).member_id();
    let is_raised = async || cluster.node(1).view().alarms.is_raised_by(member, AlarmType::Corrupt);
    until_async("the alarm", is_raised).await;
    cluster.stop_all();
}

/// The WAL of the next start begins at the snapshot, and so lacks the beginning of its term.
#[tokio::test(flavor = "multi_thread")]
async fn member_that_stops_just_after_a_snapshot_has_stored_that_term() {
    let mut cluster = Cluster::with_fixed_leader("stored-terms", 3, |options| {
        options.snapshot_count = 20;
    })
    .await;

    // During its start a member stores the record at every tick, and afterwards once a second.
    soon("a ready member", cluster.node(1).ready()).await;
    tokio::time::sleep(std::time::Duration::from_millis(1200)).await;
    for _ in 0..45 {
        cluster.put(1, "k", "v").await;
    }
    let term = cluster.node(1).view().term.get();
    cluster.stop(1);

    let text = std::fs::read_to_string(cluster.options[0].paths.member().join("history")).unwrap();
    // Each span is an array that begins with its term.
    assert!(text.contains(&format!("[{term},")), "{text}");
    cluster.stop_all();
}
