//! Continuous client traffic of every kind that ignores errors.

use std::time::Duration;

use client::grpc::etcdserverpb::cluster_client::ClusterClient;
use client::grpc::etcdserverpb::kv_client::KvClient;
use client::grpc::etcdserverpb::lease_client::LeaseClient;
use client::grpc::etcdserverpb::maintenance_client::MaintenanceClient;
use client::grpc::etcdserverpb::watch_client::WatchClient;
use client::{Channel, Options, connect};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseTimeToLiveRequest, MemberAddRequest, MemberRemoveRequest, MoveLeaderRequest, PutRequest,
    RangeRequest, StatusRequest, WatchCreateRequest, WatchRequest,
};
use tokio::runtime::Runtime;
use tokio_stream::StreamExt;

/// How long one round of calls may take.
const ROUND_TIMEOUT: Duration = Duration::from_secs(20);

/// A kind of request that a client repeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Keys,
    Watch,
    Leases,
    Compact,
    Members,
    Defragment,
}

/// Every kind of traffic.
pub const ALL: [Kind; 6] =
    [Kind::Keys, Kind::Watch, Kind::Leases, Kind::Compact, Kind::Members, Kind::Defragment];

impl Kind {
    async fn round(self, channel: Channel) -> Done {
        match self {
            Self::Keys => keys(channel).await,
            Self::Watch => watch(channel).await,
            Self::Leases => leases(channel).await,
            Self::Compact => compact(channel).await,
            Self::Members => members(channel).await,
            Self::Defragment => defragment(channel).await,
        }
    }
}

/// Traffic to a server, which stops when this is dropped.
pub struct Traffic {
    runtime: Option<Runtime>,
    channel: Channel,
}

impl Traffic {
    /// Connects without starting any background traffic.
    pub fn quiet(endpoint: &str) -> Self {
        let runtime = Runtime::new().unwrap();
        let options = Options { dial_timeout: ROUND_TIMEOUT, ..Options::default() };
        let channel = runtime.block_on(connect(endpoint, &options)).unwrap();
        Self { runtime: Some(runtime), channel }
    }

    /// Connects and starts one task for each kind.
    pub fn start(endpoint: &str, kinds: &[Kind]) -> Self {
        let traffic = Self::quiet(endpoint);
        for kind in kinds.iter().copied() {
            let channel = traffic.channel.clone();
            traffic.runtime.as_ref().unwrap().spawn(async move {
                loop {
                    // Errors and disconnects are expected.
                    let _ = tokio::time::timeout(ROUND_TIMEOUT, kind.round(channel.clone())).await;
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            });
        }
        traffic
    }

    /// Puts a key once.
    pub fn put(&self, key: &'static str) -> Result<(), String> {
        self.call(put(self.channel.clone(), key.to_owned(), 0))
    }

    /// The key's version, which is how often it was put.
    pub fn version_of(&self, key: &'static str) -> Result<i64, String> {
        let range = RangeRequest { key: key.into(), ..RangeRequest::default() };
        let found = self.call(KvClient::new(self.channel.clone()).range(range))?.into_inner();
        Ok(found.kvs.first().map_or(0, |kv| kv.version))
    }

    /// Defragments once.
    pub fn defragment(&self) -> Result<(), String> {
        self.call(defragment(self.channel.clone()))
    }

    /// The ID of the connected member.
    pub fn member_id(&self) -> Result<u64, String> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        let status = self.call(client.status(StatusRequest {}))?.into_inner();
        Ok(status.header.unwrap().member_id)
    }

    /// Requests that the connected member transfers its leadership.
    pub fn move_leader(&self, target_id: u64) -> Result<(), String> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        self.call(client.move_leader(MoveLeaderRequest { target_id })).map(drop)
    }

    fn call<T>(&self, call: impl Future<Output = Result<T, tonic::Status>>) -> Result<T, String> {
        let timely = async { tokio::time::timeout(ROUND_TIMEOUT, call).await };
        let response = self.runtime.as_ref().unwrap().block_on(timely);
        response.map_err(|late| late.to_string())?.map_err(|error| error.to_string())
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

type Done = Result<(), tonic::Status>;

async fn put(channel: Channel, key: String, lease: i64) -> Done {
    let put = PutRequest { key: key.into(), value: "value".into(), lease, ..PutRequest::default() };
    KvClient::new(channel).put(put).await.map(drop)
}

/// Puts keys and reads them with `RangeStream`.
async fn keys(channel: Channel) -> Done {
    for number in 0..20 {
        put(channel.clone(), format!("key{number}"), 0).await?;
    }
    let range =
        RangeRequest { key: "key".into(), range_end: "kez".into(), ..RangeRequest::default() };
    let mut pieces = KvClient::new(channel).range_stream(range).await?.into_inner();
    while pieces.message().await?.is_some() {}
    Ok(())
}

/// Watches until the first event.
async fn watch(channel: Channel) -> Done {
    let create = WatchCreateRequest {
        key: "key".into(),
        range_end: "kez".into(),
        ..WatchCreateRequest::default()
    };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::iter([create]).chain(tokio_stream::pending());
    let mut responses = WatchClient::new(channel).watch(requests).await?.into_inner();
    while let Some(response) = responses.message().await? {
        if !response.events.is_empty() {
            break;
        }
    }
    Ok(())
}

/// Grants a lease, keeps it alive, and requests its remaining TTL.
async fn leases(channel: Channel) -> Done {
    let mut client = LeaseClient::new(channel.clone());
    let grant = LeaseGrantRequest { ttl: 10, id: 0 };
    let id = client.lease_grant(grant).await?.into_inner().id;
    put(channel, "leased".to_owned(), id).await?;
    let requests = tokio_stream::iter([LeaseKeepAliveRequest { id }]);
    client.lease_keep_alive(requests).await?.into_inner().message().await?;
    client.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: true }).await?;
    Ok(())
}

/// Compacts physically to the current revision.
async fn compact(channel: Channel) -> Done {
    let mut client = KvClient::new(channel);
    let range = RangeRequest { key: "key".into(), count_only: true, ..RangeRequest::default() };
    let header = client.range(range).await?.into_inner().header;
    let revision = header.unwrap_or_default().revision;
    client.compact(CompactionRequest { revision, physical: true }).await.map(drop)
}

/// Adds a learner that never starts, and removes it.
async fn members(channel: Channel) -> Done {
    let mut client = ClusterClient::new(channel);
    let peer_urls = vec!["http://127.0.0.1:1".to_owned()];
    let added = client.member_add(MemberAddRequest { peer_urls, is_learner: true }).await?;
    let id = added.into_inner().member.unwrap_or_default().id;
    client.member_remove(MemberRemoveRequest { id }).await.map(drop)
}

async fn defragment(channel: Channel) -> Done {
    MaintenanceClient::new(channel).defragment(DefragmentRequest {}).await.map(drop)
}
