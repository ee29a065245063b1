//! A gRPC connection to one member, with a client for each service.

use anyhow::{Context, Result};
use client::grpc::etcdserverpb::cluster_client::ClusterClient;
use client::grpc::etcdserverpb::kv_client::KvClient;
use client::grpc::etcdserverpb::lease_client::LeaseClient;
use client::grpc::etcdserverpb::maintenance_client::MaintenanceClient;
use client::grpc::etcdserverpb::watch_client::WatchClient;
use client::{Channel, Options, Tls, connect, connect_tls};
use proto::etcdserverpb::{
    HashKvRequest, HashKvResponse, RangeRequest, RangeResponse, StatusRequest, StatusResponse,
};
use std::time::Duration;
use tonic::Status;

/// The service clients that share one connection.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "named after the gRPC services")]
pub struct Api {
    pub kv: KvClient<Channel>,
    pub lease: LeaseClient<Channel>,
    pub watch: WatchClient<Channel>,
    pub maintenance: MaintenanceClient<Channel>,
    pub cluster: ClusterClient<Channel>,
}

impl Api {
    /// Connects to `host:port`.
    ///
    /// # Errors
    /// If the connection fails or times out.
    pub async fn connect(endpoint: &str, dial_timeout: Duration) -> Result<Self> {
        Self::connect_with(endpoint, dial_timeout, None).await
    }

    pub(crate) async fn connect_with(
        endpoint: &str,
        dial_timeout: Duration,
        tls: Option<&Tls>,
    ) -> Result<Self> {
        let options = Options { dial_timeout, ..Options::default() };
        let dial = Box::pin(async {
            match tls {
                Some(tls) => connect_tls(endpoint, &options, tls).await,
                None => connect(endpoint, &options).await,
            }
        });
        let channel = tokio::time::timeout(dial_timeout, dial).await;
        let channel = channel.with_context(|| format!("timed out connecting to {endpoint}"))??;
        let max = usize::MAX;
        Ok(Self {
            kv: KvClient::new(channel.clone()).max_decoding_message_size(max),
            lease: LeaseClient::new(channel.clone()).max_decoding_message_size(max),
            watch: WatchClient::new(channel.clone()).max_decoding_message_size(max),
            maintenance: MaintenanceClient::new(channel.clone()).max_decoding_message_size(max),
            cluster: ClusterClient::new(channel).max_decoding_message_size(max),
        })
    }

    /// Reads all keys from this member with a serializable range.
    ///
    /// # Errors
    /// The status that the member returns.
    pub async fn all(&self) -> Result<RangeResponse, Status> {
        let all = RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            serializable: true,
            ..RangeRequest::default()
        };
        Ok(self.kv.clone().range(all).await?.into_inner())
    }

    /// Calls `HashKV`.
    ///
    /// # Errors
    /// The status that the member returns.
    pub async fn hash_kv(&self, revision: i64) -> Result<HashKvResponse, Status> {
        Ok(self.maintenance.clone().hash_kv(HashKvRequest { revision }).await?.into_inner())
    }

    /// Calls `Status`.
    ///
    /// # Errors
    /// The status that the member returns.
    pub async fn status(&self) -> Result<StatusResponse, Status> {
        Ok(self.maintenance.clone().status(StatusRequest {}).await?.into_inner())
    }
}
