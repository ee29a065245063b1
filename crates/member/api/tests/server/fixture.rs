//! A single-member cluster for tests.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ::auth::password::Cost;
use api::Server;
use apply::Quota;
use data_dir::Paths;
use env::{RealClock, RealDisk};
use harness::poll::until_async;
use node::{Member, Node, Options};
use peer_api::{Alone, Network};
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::mvccpb::KeyValue;
use proto::raw;
use service::{Caller, Service};

/// A member with its API. Its data directory is removed on drop.
pub struct TestMember {
    pub server: Server,
    member: Option<Member>,
    data_dir: PathBuf,
}

impl TestMember {
    pub async fn start(name: &str) -> Self {
        Self::with_options(name, &|_| {}).await
    }

    pub async fn with_quota(name: &str, quota: Quota) -> Self {
        Self::with_options(name, &|options| options.settings.quota = quota).await
    }

    pub async fn with_options(name: &str, change: &dyn Fn(&mut Options)) -> Self {
        Self::on_network(name, Arc::new(Alone), change).await
    }

    pub async fn on_network(
        name: &str,
        network: Arc<dyn Network>,
        change: &dyn Fn(&mut Options),
    ) -> Self {
        let data_dir =
            std::env::temp_dir().join(format!("oxetcd-api-{}-{name}", std::process::id()));
        let _ = std::fs::remove_dir_all(&data_dir);
        let mut options = options(Paths::new(&data_dir, None), Quota::Bytes(2 << 30));
        change(&mut options);

        let clock = Arc::new(RealClock::new());
        let registry = telemetry::Registry::new();
        let member = tokio::task::block_in_place(|| {
            node::start(Arc::new(RealDisk), clock, &network, &registry, &options).unwrap()
        });
        let server = Server::new(member.node().clone(), settings());
        member.node().ready().await;
        Self { server, member: Some(member), data_dir }
    }

    pub fn node(&self) -> &Node {
        self.member.as_ref().unwrap().node()
    }

    /// A server that streams even a short list in several chunks.
    pub fn with_small_chunks(&self) -> Server {
        self.server.clone().with_chunk_bytes_max(64)
    }

    pub fn paths(&self) -> Paths {
        Paths::new(&self.data_dir, None)
    }

    /// Returns when the cluster has decided on its version.
    pub async fn version_decided(&self) {
        until_async("the cluster version", async || self.versions().cluster == "3.7.0").await;
    }

    /// Compacts after the watch hub has caught up with the current revision.
    pub async fn compact_at(&self, revision: i64) -> Result<pb::CompactionResponse, Status> {
        let now = self.status(&anonymous(), pb::StatusRequest {}).await?.header.unwrap().revision;
        until_async("the watch hub catches up", async || {
            let (requests, mut replies) = self.watch(&anonymous()).await.unwrap();
            let create = RequestUnion::CreateRequest(pb::WatchCreateRequest::default());
            requests.send(pb::WatchRequest { request_union: Some(create) }).await;
            replies.next().await.unwrap().unwrap().header.unwrap().revision >= now
        })
        .await;
        self.compact(&anonymous(), pb::CompactionRequest { revision, physical: true }).await
    }

    /// Moves all records into a new file, of which neither the member nor the OS caches a leaf.
    pub async fn evict(&self) {
        self.defragment(&anonymous(), pb::DefragmentRequest {}).await.unwrap();
        let path = self.paths().database();
        let file = env::Disk::open(&RealDisk, &path, env::OpenMode::Read).unwrap();
        file.forget_cached(0, file.len().unwrap());
    }

    /// Puts a key on behalf of `caller`. Returns the revision.
    pub async fn put_as(&self, caller: &Caller, key: &str, value: &str) -> Result<i64, Status> {
        let put = pb::PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..pb::PutRequest::default()
        };
        Ok(self.put(caller, put).await?.header.unwrap().revision)
    }

    pub async fn set(&self, key: &str, value: &str) -> i64 {
        self.put_as(&anonymous(), key, value).await.unwrap()
    }

    /// The key-value pairs of a range.
    pub async fn get(&self, key: &str, range_end: &str) -> Vec<(String, String)> {
        kvs(&self.range(&anonymous(), range(key, range_end)).await.unwrap().kvs)
    }
}

/// The calls of `KV`, with their responses in memory.
impl TestMember {
    pub async fn range(
        &self,
        caller: &Caller,
        request: pb::RangeRequest,
    ) -> Result<raw::RangeResponse, Status> {
        self.server.range(caller, request).await?.into_whole().await
    }

    pub async fn put(
        &self,
        caller: &Caller,
        request: pb::PutRequest,
    ) -> Result<raw::PutResponse, Status> {
        self.server.put(caller, request).await?.into_whole().await
    }

    pub async fn delete_range(
        &self,
        caller: &Caller,
        request: pb::DeleteRangeRequest,
    ) -> Result<raw::DeleteRangeResponse, Status> {
        self.server.delete_range(caller, request).await?.into_whole().await
    }

    pub async fn txn(
        &self,
        caller: &Caller,
        request: pb::TxnRequest,
    ) -> Result<raw::TxnResponse, Status> {
        self.server.txn(caller, request).await?.into_whole().await
    }
}

impl Deref for TestMember {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl Drop for TestMember {
    fn drop(&mut self) {
        let member = self.member.take().unwrap();
        // Show the member's failure in the output of a failing test.
        if let Some(reason) = member.node().failure() {
            eprintln!("the member has failed: {reason}");
        }
        tokio::task::block_in_place(|| member.stop());
        let _ = std::fs::remove_dir_all(&self.data_dir);
    }
}

pub fn settings() -> api::Settings {
    api::Settings {
        txn_ops_max: 128,
        request_bytes_max: 1 << 20,
        bcrypt_cost: Cost::new(4).unwrap(),
        election: Duration::from_secs(1),
    }
}

pub fn options(paths: Paths, quota: Quota) -> Options {
    Options {
        name: "m1".to_owned(),
        paths,
        initial_cluster: "m1=http://127.0.0.1:2380".to_owned(),
        peer_urls: vec!["http://127.0.0.1:2380".parse().unwrap()],
        client_urls: vec!["http://127.0.0.1:2379".to_owned()],
        unsafe_no_fsync: true,
        compaction_sleep: Duration::ZERO,
        settings: node::Settings { request_bytes_max: 1 << 20, quota, ..node::Settings::default() },
        ..Options::default()
    }
}

pub fn anonymous() -> Caller {
    Caller::default()
}

pub fn range(key: &str, range_end: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
        ..pb::RangeRequest::default()
    }
}

pub fn kvs(encoded: &[bytes::Bytes]) -> Vec<(String, String)> {
    let text = |bytes: &bytes::Bytes| String::from_utf8(bytes.to_vec()).unwrap();
    let decode = |kv: &bytes::Bytes| proto::decode::<KeyValue>(kv.clone()).unwrap();
    encoded.iter().map(decode).map(|kv| (text(&kv.key), text(&kv.value))).collect()
}

pub fn pairs(expected: &[(&str, &str)]) -> Vec<(String, String)> {
    expected.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// The error of a result, which must be one of etcd's.
pub fn refusal<T>(result: Result<T, Status>) -> Option<EtcdError> {
    let status = result.err()?;
    let error = EtcdError::from_text(&status.message).unwrap_or_else(|| panic!("{status}"));
    assert_eq!(status, error.into());
    Some(error)
}

/// Collects all chunks of a range stream.
pub async fn chunks(
    mut replies: service::Replies<raw::RangeStreamResponse>,
) -> Result<Vec<raw::RangeResponse>, Status> {
    let mut all = Vec::new();
    while let Some(chunk) = replies.next().await {
        all.push(chunk?.range_response.unwrap());
    }
    Ok(all)
}
