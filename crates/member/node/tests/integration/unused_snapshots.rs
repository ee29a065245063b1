//! Restarts with the leftovers of a snapshot that was received but never adopted.

use std::sync::Arc;

use env::{RealClock, RealDisk};
use harness::poll::until_async;
use node::{MaxClusterVersion, Options};
use proto::raftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata};
use proto::{version, walpb};
use snap::Snapshots;
use types::Index;
use wal::Wal;

use crate::support::cluster::Cluster;
use crate::support::{get, put};

fn snapshots(options: &Options) -> Snapshots {
    Snapshots::new(Arc::new(RealDisk), Arc::new(RealClock::new()), &options.paths.snap)
}

fn open_log(options: &Options) -> Wal {
    let how = wal::Options::new(Arc::new(RealClock::new()));
    Wal::open(Arc::new(RealDisk), &options.paths.wal, &Default::default(), how).unwrap().0
}

/// Stores a database as the peer listener does. Returns the content that would be installed for
/// that index.
fn receive_database(options: &Options, index: u64, content: &[u8]) -> Vec<u8> {
    let mut writer = snapshots(options).receive(Index(index)).unwrap();
    writer.write(content).unwrap();
    std::fs::read(writer.finish().unwrap().path).unwrap()
}

/// Simulates a kill right after recording a received snapshot `ahead` entries past the end of the
/// log. Returns the record.
fn receive_unused(options: &Options, voters: Vec<u64>, ahead: u64) -> walpb::Snapshot {
    let mut log = open_log(options);
    let (index, term) = (log.last_index().get() + ahead, log.hard_state().term);
    let conf_state = ConfState { voters, ..ConfState::default() };
    let metadata = SnapshotMetadata { conf_state: conf_state.clone(), index, term };
    let document = Snapshot { data: "{}".into(), metadata };
    snapshots(options).save(&document).unwrap();
    receive_database(options, index, b"old history");
    let record = walpb::Snapshot { index, term, conf_state: Some(conf_state) };
    log.save_snapshot(&record).unwrap();
    record
}

/// The snapshot's index is that of a forced removal entry, or of a later entry.
#[tokio::test(flavor = "multi_thread")]
async fn forced_cluster_ignores_snapshots_of_the_old_cluster() {
    let at_3_5: fn(&mut Options) =
        |options| options.settings.max_cluster_version = MaxClusterVersion::At(version::V3_5);
    for (level, ahead) in [(at_3_5, 8), (|_| {}, 2)] {
        let mut cluster = Cluster::bootstrap_with("forced-snapshot", 3, level);
        let alone = cluster.leader().await;
        put(cluster.node(alone), "k", "old").await.unwrap();
        let voters =
            cluster.node(alone).view().cluster.members().map(|member| member.id.get()).collect();
        (1..=3).for_each(|number| cluster.stop(number));
        let left = receive_unused(&cluster.options[alone - 1], voters, ahead);
        for force in [true, false] {
            cluster.options[alone - 1].force_new_cluster = force;
            cluster.options[alone - 1].snapshot_count = 1000;
            cluster.start(alone).unwrap();
            for _ in 0..10 {
                put(cluster.node(alone), "k", "new").await.unwrap();
            }
            assert_eq!(cluster.node(alone).view().cluster.members().count(), 1);
            cluster.stop(alone);
        }
        let paths = &cluster.options[alone - 1].paths;
        assert!(!wal::valid_snapshot_entries(&RealDisk, &paths.wal).unwrap().contains(&left));
        let document = format!("{:016x}-{:016x}.snap", left.term, left.index);
        assert!(!paths.snap.join(document).exists(), "a purge would keep it");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_received_database_is_not_reused_for_the_same_index() {
    let mut cluster = Cluster::bootstrap("unused-database", 1);
    put(cluster.node(1), "k", "old").await.unwrap();
    cluster.stop(1);
    for (force, is_wiped) in [(false, false), (true, false), (false, true)] {
        let left = receive_unused(&cluster.options[0], vec![1], 100);
        let paths = &cluster.options[0].paths;
        if is_wiped {
            std::fs::remove_dir_all(&paths.wal).unwrap();
            std::fs::remove_file(paths.database()).unwrap();
        }
        cluster.options[0].force_new_cluster = force;
        cluster.start(1).unwrap();
        let found = receive_database(&cluster.options[0], left.index, b"new history");
        assert_eq!(String::from_utf8(found).unwrap(), "new history", "{force} {is_wiped}");
        cluster.stop(1);
    }
}

/// Another leader sent the entries instead, and the member was killed before applying them.
#[tokio::test(flavor = "multi_thread")]
async fn restart_needs_no_database_for_an_overtaken_snapshot() {
    let mut cluster = Cluster::bootstrap("overtaken", 1);
    until_async("a version", async || cluster.node(1).view().cluster.version().is_some()).await;
    put(cluster.node(1), "k", "v").await.unwrap();
    let voters = vec![cluster.node(1).member_id().get()];
    cluster.stop(1);
    let options = &cluster.options[0];
    let walpb::Snapshot { index, term, .. } = receive_unused(options, voters, 1);
    snapshots(options).discard_after(Index(index - 1)).unwrap();
    let mut log = open_log(options);
    let state = HardState { commit: index, ..log.hard_state() };
    log.append(Some(state), &[Entry { index, term, ..Entry::default() }]).unwrap();
    log.close().unwrap();
    for _ in 0..2 {
        cluster.start(1).unwrap();
        assert_eq!(get(cluster.node(1), "k").await.as_deref(), Some("v"));
        cluster.stop(1);
    }
}
