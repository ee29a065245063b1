//! The client side of a watch stream, through the API.
//!
//! A learner does not serve watches, but its watch hub must still be correct, so it is used
//! directly.

use std::pin::Pin;
use std::sync::Arc;

use node::{WatchRequests, WatchStream};
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use proto::raw;
use service::{Caller, Replies, Requests, Service as _};
use types::KeyRange;
use watch::{Create, Filter};

use crate::clients::send::plain;
use crate::servers::ServerHandle;

/// A watch stream to one member.
pub(super) enum Stream {
    Api(ApiStream),
    Learner(WatchRequests, WatchStream),
}

/// A stream through the API.
pub(super) struct ApiStream {
    requests: Requests<WatchRequest>,
    replies: Replies<raw::WatchResponse>,
    /// Resolves when the member aborts the whole stream.
    cut: Pin<Box<dyn Future<Output = Status> + Send>>,
}

impl Stream {
    /// Opens a stream, or returns the member's error.
    pub(super) async fn open(handle: &ServerHandle, caller: Caller) -> Result<Self, Status> {
        if handle.node.is_learner() {
            let (requests, responses) = handle.node.open_watch();
            return Ok(Self::Learner(requests, responses));
        }
        handle.server.check_stream(&caller)?;
        let (requests, replies) = handle.server.watch(&caller).await?;
        let server = Arc::clone(&handle.server);
        let cut = Box::pin(async move { server.stream_aborted(&caller).await });
        Ok(Self::Api(ApiStream { requests, replies, cut }))
    }

    /// Whether the stream goes through the API, which checks permissions.
    pub(super) const fn is_api(&self) -> bool {
        matches!(self, Self::Api(_))
    }

    pub(super) async fn create(&mut self, request: &WatchCreateRequest) {
        match self {
            Self::Api(api_stream) => {
                api_stream.send_request(RequestUnion::CreateRequest(request.clone())).await;
            }
            Self::Learner(requests, _) => requests.create(create(request)).await,
        }
    }

    pub(super) async fn cancel(&mut self, watch_id: i64) {
        match self {
            Self::Api(api_stream) => {
                api_stream
                    .send_request(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }))
                    .await;
            }
            Self::Learner(requests, _) => requests.cancel(watch_id).await,
        }
    }

    pub(super) async fn progress(&mut self) {
        match self {
            Self::Api(api_stream) => {
                api_stream
                    .send_request(RequestUnion::ProgressRequest(WatchProgressRequest {}))
                    .await;
            }
            Self::Learner(requests, _) => requests.progress().await,
        }
    }

    /// The next response, or the status with which the stream closed.
    pub(super) async fn next(&mut self) -> Result<WatchResponse, Status> {
        let response = match self {
            Self::Api(ApiStream { replies, cut, .. }) => tokio::select! {
                biased;
                reply = replies.next() => reply.unwrap_or_else(|| Err(EtcdError::Stopped.into()))?,
                why = cut => return Err(why),
            },
            Self::Learner(_, responses) => {
                responses.next().await.ok_or_else(|| Status::from(EtcdError::Stopped))?
            }
        };
        plain(&response)
    }
}

impl ApiStream {
    async fn send_request(&mut self, union: RequestUnion) {
        // The reader notices a closed stream.
        let _ = self.requests.send(WatchRequest { request_union: Some(union) }).await;
    }
}

/// Converts a create request to the hub's type.
fn create(request: &WatchCreateRequest) -> Create {
    let filter = |filter: &i32| match FilterType::try_from(*filter) {
        Ok(FilterType::Noput) => Some(Filter::NoPut),
        Ok(FilterType::Nodelete) => Some(Filter::NoDelete),
        Err(_) => None,
    };
    Create {
        watch_id: request.watch_id,
        range: KeyRange::parse(request.key.clone(), request.range_end.clone()),
        start_revision: request.start_revision,
        filters: request.filters.iter().filter_map(filter).collect(),
        prev_kv: request.prev_kv,
        progress_notify: request.progress_notify,
        fragment: request.fragment,
    }
}
