//! The pipeline: posts messages one per request while no stream is available for them.

use std::sync::Arc;

use bytes::Bytes;
use http::Method;
use http::header::CONTENT_TYPE;
use proto::raftpb::Message;
use tokio::task::AbortHandle;

use crate::headers::Incompatible;
use crate::http_pool::{CachedConnection, PostError, check_post};
use crate::limits::{PIPELINE_CONNECTIONS, PIPELINE_MESSAGES_MAX, POST_TIMEOUT};
use crate::peer_status::{Failure, PeerStatus};
use crate::queue::{Offer, Queue};

const PATH: &str = "/raft";

/// Go's name in log lines.
pub(crate) const NAME: &str = "pipeline";

/// Posts messages to one member.
pub(crate) struct Pipeline {
    queue: Arc<Queue>,
    workers: Vec<AbortHandle>,
}

impl Pipeline {
    pub(crate) fn start(peer_status: &Arc<PeerStatus>) -> Self {
        let queue = Arc::new(Queue::new(PIPELINE_MESSAGES_MAX));
        let start = |_| {
            let worker = work(Arc::clone(peer_status), Arc::clone(&queue));
            peer_status.shared.runtime.spawn(worker).abort_handle()
        };
        let workers = (0..PIPELINE_CONNECTIONS).map(start).collect();
        Self { queue, workers }
    }

    pub(crate) fn push(&self, message: Message) -> Offer {
        self.queue.push(message)
    }

    /// Stops accepting messages. Queued messages are still posted, subject to the post timeout.
    pub(crate) fn finish(&self) {
        self.queue.finish();
    }

    pub(crate) fn stop(&self) {
        self.queue.close();
        for worker in &self.workers {
            worker.abort();
        }
    }
}

async fn work(peer_status: Arc<PeerStatus>, queue: Arc<Queue>) {
    let mut cached = CachedConnection::default();
    while let Some(message) = queue.pop().await {
        let bytes = Bytes::from(message.encode_to_vec());
        let size = bytes.len();
        let shared = &peer_status.shared;
        let timed = shared.statistics_for(&message).map(|statistics| (statistics, shared.now()));

        match post(&peer_status, &mut cached, bytes).await {
            Ok(()) => {
                peer_status.activate();
                peer_status.sent_bytes.add(size as u64);
                if let Some((statistics, began)) = timed {
                    statistics.record_sent(peer_status.id, began, shared.now(), size);
                }
            }
            Err(error) => {
                let failure = Failure { source: NAME, action: "write" };
                peer_status.deactivate(failure, &error.to_string());
                peer_status.report_unreachable();
                shared.metrics.sent_failure(peer_status.id);
                if let Some((statistics, _)) = timed {
                    statistics.record_failure(peer_status.id);
                }
            }
        }
    }
}

async fn post(
    peer_status: &PeerStatus,
    cached: &mut CachedConnection,
    bytes: Bytes,
) -> Result<(), PostError> {
    let shared = &peer_status.shared;
    let url = peer_status.pick().ok_or(PostError::NoUrl)?;
    let make = || {
        let head = shared.request(Method::POST, &url, PATH);
        head.header(CONTENT_TYPE, "application/protobuf")
            .body(dial::http1::full_body(bytes.clone()))
    };

    let response = cached.exchange(shared, &url, shared.scaled(POST_TIMEOUT), make).await;
    let outcome = match response {
        Ok(response) => check_post(&url, PATH, &response),
        Err(error) => Err(error.into()),
    };

    if let Err(error) = &outcome {
        peer_status.failed(&url);
        report_post_error(peer_status, error);
    }
    outcome
}

/// Logs the errors that mean more than a lost message.
pub(crate) fn report_post_error(peer_status: &PeerStatus, error: &PostError) {
    match error {
        PostError::Incompatible(Incompatible::Version) => {
            tracing::error!("remote-peer-id" = %peer_status.id, "request sent was ignored by peer");
        }
        PostError::Incompatible(Incompatible::Cluster) => tracing::error!(
            "remote-peer-id" = %peer_status.id,
            "local-member-cluster-id" = %peer_status.shared.cluster,
            "request sent was ignored due to cluster ID mismatch"
        ),
        _ => {}
    }
}
