//! `etcdserverpb.Watch`.

use std::sync::Arc;

use proto::etcdserverpb as pb;
use proto::raw;
use service::Requests;
use telemetry::Counter;
use tokio::sync::oneshot;
use tokio_stream::StreamExt;
use tonic::{Request, Response, Status, Streaming};

use crate::adapter::Adapter;
use crate::go_compat::reworded;
use crate::grpc::etcdserverpb::watch_server::Watch;
use crate::metadata;
use crate::stream::ReplyStream;
use crate::traffic::Traffic;

#[tonic::async_trait]
impl Watch for Adapter {
    type WatchStream = ReplyStream<raw::WatchResponse>;

    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let caller = metadata::caller(&request);
        let mut call = self.calls.watch.start();
        self.service.check_stream(&caller).map_err(|error| call.failed(error))?;
        let opened = self.service.watch(&caller).await;
        let (requests, replies) = opened.map_err(|error| call.failed(error))?;
        let (broken, is_broken) = oneshot::channel();
        let incoming = Incoming {
            stream: request.into_inner(),
            received_counter: call.received_counter(),
            traffic: Arc::clone(&self.traffic),
        };
        tokio::spawn(forward(incoming, requests, broken));
        let replies = ReplyStream::new(replies, &self.service, caller, call);
        Ok(Response::new(replies.or_broken(is_broken)))
    }
}

/// The caller's request stream, with its metrics.
struct Incoming {
    stream: Streaming<pb::WatchRequest>,
    received_counter: Counter,
    traffic: Arc<Traffic>,
}

/// Forwards the caller's requests until either side closes. If the caller only half-closes the
/// stream, its watches continue.
async fn forward(
    mut incoming: Incoming,
    requests: Requests<pb::WatchRequest>,
    broken: oneshot::Sender<Status>,
) {
    while let Some(request) = incoming.stream.next().await {
        match request {
            Ok(request) => {
                incoming.received_counter.inc();
                if !requests.send(request).await {
                    return;
                }
            }
            Err(status) => {
                incoming.traffic.receive_failed(&status, "watch");
                // The caller may have disconnected.
                let _ = broken.send(reworded(status));
                return;
            }
        }
    }
    requests.closed().await;
}
