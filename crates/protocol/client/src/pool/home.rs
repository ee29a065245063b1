//! The cluster that a client with `auto_sync` belongs to, and how an endpoint's cluster is found.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use proto::error::Error as EtcdError;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{MemberListRequest, ResponseHeader, WatchCreateRequest, WatchRequest};
use tokio_stream::StreamExt;

use crate::connect::Channel;
use crate::error::Error;
use crate::grpc::etcdserverpb::watch_client::WatchClient;
use crate::unary;

/// The cluster ID of an endpoint that was not checked or reports none, such as a learner.
pub(super) const UNKNOWN: u64 = 0;

/// A cluster ID: that of the first endpoint that responds, and then that of the latest member list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Home(Arc<AtomicU64>);

impl Home {
    pub(super) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }

    pub(crate) fn set(&self, cluster: u64) {
        if cluster != UNKNOWN {
            self.0.store(cluster, Relaxed);
        }
    }

    pub(super) fn set_if_unknown(&self, cluster: u64) {
        let _ = self.0.compare_exchange(UNKNOWN, cluster, Relaxed, Relaxed);
    }

    pub(super) fn admits(&self, cluster: u64) -> bool {
        cluster == UNKNOWN || cluster == self.get()
    }
}

/// The cluster ID of a connection's member. This needs neither a leader nor a valid token.
pub(super) async fn cluster_of(channel: &Channel) -> Result<u64, Error> {
    let list = unary::send_once(channel.clone(), &MemberListRequest::default()).await;
    let header = match list.map_err(Error::from) {
        Ok(list) => Ok(list.header),
        Err(error) if error.is_interruption() => Err(error),
        Err(_) => refused_watch(channel.clone()).await,
    };
    match header {
        Ok(header) => Ok(header.unwrap_or_default().cluster_id),
        Err(error) if error.known() == Some(EtcdError::NotSupportedForLearner) => Ok(UNKNOWN),
        Err(error) if error.is_interruption() => Err(error),
        Err(_) => Ok(UNKNOWN),
    }
}

/// Watches an empty range. Unlike the refusal of a call, that of a watch has a header.
async fn refused_watch(channel: Channel) -> Result<Option<ResponseHeader>, Error> {
    let empty = WatchCreateRequest { key: "a".into(), range_end: "a".into(), ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(empty)) };

    let (requests, receiver) = tokio::sync::mpsc::channel(1);
    requests.try_send(request).expect("a new channel has room");
    let receiver = tokio_stream::wrappers::ReceiverStream::new(receiver);
    let mut responses =
        WatchClient::new(channel).watch(tonic::Request::new(receiver)).await?.into_inner();
    Ok(responses.try_next().await?.and_then(|response| response.header))
}
