//! Members in one process, and the network between them.

pub mod cluster;
pub mod follower;
pub mod leader;
pub mod metered;
pub mod stall;
pub mod stepped;
pub mod trio;
pub mod wire;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use auth::Identity;
use data_dir::Paths;
use env::{Disk, RealClock, RealDisk};
use harness::poll::{DEADLINE, until_async};
use node::{Member, Node, Options, Settings};
use peer_api::Network;
use proto::error::Status;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest, RangeRequest};

/// A temporary directory, removed on drop.
pub struct Folder(pub PathBuf);

impl Folder {
    pub fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("oxetcd-node-{}-{name}", std::process::id()));
        let _ = std::fs::remove_dir_all(&path);
        Self(path)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// The options of a single-member cluster.
pub fn options(data: &Path) -> Options {
    let tick = Duration::from_millis(50);
    Options {
        name: "m1".to_owned(),
        paths: Paths::new(data, None),
        initial_cluster: "m1=http://127.0.0.1:2380".to_owned(),
        peer_urls: vec!["http://127.0.0.1:2380".parse().unwrap()],
        client_urls: vec!["http://127.0.0.1:2379".to_owned()],
        snapshot_count: 20,
        catchup_entries: 5,
        limits: node::Limits { buffer_bytes: 4 << 20, ..node::Limits::default() },
        compaction_batch: 10,
        compaction_sleep: Duration::ZERO,
        settings: Settings {
            tick,
            election: 10 * tick,
            request_bytes_max: 1 << 20,
            ..Settings::default()
        },
        ..Options::default()
    }
}

/// Starts a member.
pub fn start(options: &Options, network: &Arc<dyn Network>) -> Result<Member, node::Error> {
    start_on(Arc::new(RealDisk), options, network)
}

/// Starts a member on a disk.
pub fn start_on(
    disk: Arc<dyn Disk>,
    options: &Options,
    network: &Arc<dyn Network>,
) -> Result<Member, node::Error> {
    let registry = telemetry::Registry::new();
    let clock = Arc::new(RealClock::new());
    tokio::task::block_in_place(|| node::start(disk, clock, network, &registry, options))
}

/// Stops a member.
pub fn stop(member: Member) {
    tokio::task::block_in_place(|| member.stop());
}

/// Puts a key and returns the revision.
pub async fn put(node: &Node, key: &str, value: &str) -> Result<i64, Status> {
    Ok(node.propose(Identity::default(), put_request(key, value)).await?.revision)
}

/// The request that puts a key.
pub fn put_request(key: &str, value: &str) -> InternalRaftRequest {
    let put = PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..PutRequest::default()
    };
    InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() }
}

/// Reads a key, linearizably.
pub async fn get(node: &Node, key: &str) -> Option<String> {
    until_async("a read index", async || node.linearize().await).await;
    get_here(node, key)
}

/// Reads a key from the local view.
pub fn get_here(node: &Node, key: &str) -> Option<String> {
    let range = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
    let response = node.view().read.range(&range).unwrap();
    let kv: proto::mvccpb::KeyValue = proto::decode(response.kvs.first()?.clone()).unwrap();
    Some(String::from_utf8(kv.value.to_vec()).unwrap())
}

/// Awaits a future, and panics on timeout.
pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    let result = tokio::time::timeout(DEADLINE, future).await;
    result.unwrap_or_else(|_| panic!("{what} timed out"))
}
