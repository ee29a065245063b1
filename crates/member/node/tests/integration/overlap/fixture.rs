//! The files from which each run starts, and the database that the leader sends.

use std::sync::Arc;
use std::time::Duration;

use env::RealClock;
use node::stepped::Worker;
use node::{Keep, Node, Options};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, InternalRaftRequest, RangeRequest, RequestOp, TxnRequest,
};
use proto::raftpb::{Entry, Message, MessageType, Snapshot};
use snap::Snapshots;

use crate::support::follower::{self, Follower};
use crate::support::metered::MeteredDisk;
use crate::support::put_request;

pub const MIB: u64 = 1 << 20;
pub const ROOMY: u64 = 1024 * MIB;
pub const PURGE_INTERVAL: Duration = Duration::from_secs(30);
/// The entries by which the leader's database is ahead. No run replicates as many.
const LEAD_ENTRIES: u64 = 1000;

/// Options with which no long job starts by itself.
pub fn options() -> Options {
    let mut options = Options {
        segment_bytes: 64 << 10,
        compaction_batch: 50,
        compaction_sleep: Duration::from_millis(10),
        snapshot_count: 1000,
        keep: Keep { wals: Some(100), snapshots: None },
        ..follower::options()
    };
    options.limits.disk_reserve_bytes = MIB;
    options
}

pub fn snapshots_on(disk: &Arc<MeteredDisk>) -> Snapshots {
    Snapshots::new(disk.clone(), Arc::new(RealClock::new()), &options().paths.snap)
}

pub fn compaction(revision: i64) -> InternalRaftRequest {
    let compaction = Some(CompactionRequest { revision, physical: false });
    InternalRaftRequest { compaction, ..Default::default() }
}

/// The encoded key-values of the fixture's prefixes.
pub fn data_of(node: &Node) -> Vec<bytes::Bytes> {
    let range = RangeRequest { key: "a".into(), range_end: "d".into(), ..Default::default() };
    node.view().read.range(&range).unwrap().kvs
}

/// A database of 12 MB in which three prefixes alternate. `a` is live, `b` is deleted, and `c` is
/// deleted and compacted. So a compaction and a defragmentation each rewrite all of it.
pub struct Fixture {
    pub disk: Arc<MeteredDisk>,
    pub revision: i64,
    pub data: Vec<bytes::Bytes>,
    /// The leader's snapshot, and its compacted and defragmented database.
    pub snapshot: Snapshot,
    pub database: Vec<u8>,
}

impl Fixture {
    pub async fn new() -> Self {
        let keep = Keep { wals: Some(1), snapshots: Some(1) };
        let options = Options {
            snapshot_count: 0,
            catchup_entries: 1,
            compaction_batch: 1000,
            keep,
            ..options()
        };
        let disk = MeteredDisk::new(ROOMY);
        let mut source = Follower::open_metered(&disk, &options).await;
        fill(&mut source).await;
        delete(&mut source, "c").await;
        compact(&mut source).await;
        delete(&mut source, "b").await;
        source.member.skip(PURGE_INTERVAL);
        source.member.settle().await;

        let node = source.member.node();
        let start = disk.copy(ROOMY);
        let revision = node.view().read.revision();
        let data = data_of(&node);

        compact(&mut source).await;
        let defrag = tokio::spawn(async move { node.maintenance().defragment().await });
        source.member.done(defrag).await.unwrap();
        append_empty_entries(&mut source).await;

        let snapshot = snapshots_on(&disk).load_newest().unwrap().snapshot.unwrap();
        let size = source.member.node().maintenance().sizes().committed();
        let mut database = source.member.stop().content(&options.paths.database()).unwrap();
        database.truncate(size as usize);
        Self { disk: start, revision, data, snapshot, database }
    }
}

async fn fill(source: &mut Follower) {
    let value = "v".repeat(2500);
    let put = |number: usize| {
        let key = format!("{}{number}", ["a", "b", "c"][number % 3]);
        RequestOp { request: put_request(&key, &value).put.map(Request::RequestPut) }
    };
    for first in (0..4200).step_by(300) {
        let txn =
            TxnRequest { success: (first..first + 300).map(put).collect(), ..Default::default() };
        source.replicate(&InternalRaftRequest { txn: Some(txn), ..Default::default() });
        source.member.settle().await;
    }
}

async fn delete(source: &mut Follower, prefix: &'static str) {
    let range_end = format!("{prefix}~").into();
    let delete = DeleteRangeRequest { key: prefix.into(), range_end, ..Default::default() };
    source.replicate(&InternalRaftRequest { delete_range: Some(delete), ..Default::default() });
    source.member.settle().await;
}

async fn compact(source: &mut Follower) {
    let node = source.member.node();
    let revision = node.view().read.revision();
    source.replicate(&compaction(revision));
    let compacted = tokio::spawn(async move { node.maintenance().compacted(revision).await });
    source.member.done(compacted).await.unwrap();
}

async fn append_empty_entries(source: &mut Follower) {
    let append = source.message(MessageType::App);
    let commit = append.index + LEAD_ENTRIES;
    let entry = |index| Entry { index, term: source.term, ..Entry::default() };
    let entries = (append.index + 1..=commit).map(entry).collect();
    source.receive(Message { entries, commit, ..append });
    source.member.run(20, &Worker::ALL).await;
}
