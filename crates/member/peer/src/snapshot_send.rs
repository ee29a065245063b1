//! Sends snapshots: the message, then the database, which a dedicated thread reads during the
//! transfer.
//!
//! Invariants: only a few chunks of a database are in memory at a time; every snapshot has exactly
//! one outcome, after which reading stops.

use std::io::{self, Read};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use http::header::CONTENT_TYPE;
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use proto::raftpb::Message;
use tokio::sync::mpsc;

use crate::address::PeerUrl;
use crate::chunks::Chunks;
use crate::connect;
use crate::http_pool::{BufferedResponse, PostError, check_post};
use crate::inbound::SnapshotOutcome;
use crate::limits::{RESPONSE_BYTES_MAX, SNAPSHOT_RESPONSE_TIMEOUT, SNAPSHOT_SEND_TIMEOUT};
use crate::message_stream;
use crate::peer_status::{Failure, PeerStatus};
use crate::pipeline::report_post_error;

const PATH: &str = "/raft/snapshot";

/// The size of one read from the database.
const CHUNK_BYTES: usize = 256 << 10;
/// The maximum number of chunks read ahead of the socket.
const CHUNKS_AHEAD_MAX: usize = 4;

/// A snapshot to send.
pub(crate) struct Outgoing {
    /// The `MsgSnap`.
    pub(crate) message: Message,
    /// The size of the database, in bytes.
    pub(crate) size: u64,
    /// The contents of the database.
    pub(crate) body: Box<dyn Read + Send>,
}

/// Reports the outcome on drop. The default is failure, which covers a transfer that is aborted by
/// a stop.
pub(crate) struct Report {
    peer_status: Arc<PeerStatus>,
    outcome: SnapshotOutcome,
}

impl Report {
    pub(crate) const fn new(peer_status: Arc<PeerStatus>) -> Self {
        Self { peer_status, outcome: SnapshotOutcome::Failed }
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        self.peer_status.shared.inbox.report_snapshot(self.peer_status.id, self.outcome);
    }
}

/// Sends a snapshot and reports the outcome.
pub(crate) async fn send(outgoing: Outgoing, mut report: Report) {
    let peer_status = Arc::clone(&report.peer_status);
    let shared = &peer_status.shared;
    let metrics = shared.metrics.snapshot_send(peer_status.id);
    let started = shared.now();
    let index = outgoing.message.snapshot.as_ref().map_or(0, |snapshot| snapshot.metadata.index);
    let bytes = outgoing.size + outgoing.message.encoded_len() as u64;
    tracing::info!(
        "snapshot-index" = index,
        "remote-peer-id" = %peer_status.id,
        bytes,
        "sending database snapshot"
    );

    metrics.inflights.inc();
    let outcome = match Arc::clone(&shared.snapshots_sent).try_acquire_owned() {
        Ok(_permit) => post(&peer_status, outgoing).await,
        Err(_) => Err(SendError::TooMany),
    };
    metrics.inflights.dec();

    match outcome {
        Ok(()) => {
            peer_status.activate();
            peer_status.sent_bytes.add(bytes);
            metrics.success.inc();
            metrics.seconds.observe_duration(shared.now().since(started));
            tracing::info!(
                "snapshot-index" = index,
                "remote-peer-id" = %peer_status.id,
                bytes,
                "sent database snapshot"
            );
            report.outcome = SnapshotOutcome::Finished;
        }
        Err(error) => {
            tracing::warn!(
                "snapshot-index" = index,
                "remote-peer-id" = %peer_status.id,
                bytes,
                %error,
                "failed to send database snapshot"
            );
            let failure = Failure { source: "sendMsgSnap", action: "post" };
            peer_status.deactivate(failure, &error.to_string());
            peer_status.report_unreachable();
            shared.metrics.sent_failure(peer_status.id);
            metrics.failures.inc();
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error("too many snapshots are being sent")]
    TooMany,
    #[error("{0}")]
    Post(#[from] PostError),
    #[error("failed to read the whole database")]
    Database,
    #[error("no progress for {0:?}")]
    Stalled(Duration),
}

async fn post(peer_status: &PeerStatus, outgoing: Outgoing) -> Result<(), SendError> {
    let url = peer_status.pick().ok_or(PostError::NoUrl)?;
    let outcome = post_to(peer_status, &url, outgoing).await;
    if let Err(error) = &outcome {
        peer_status.failed(&url);
        if let SendError::Post(error) = error {
            report_post_error(peer_status, error);
        }
    }
    outcome
}

async fn post_to(
    peer_status: &PeerStatus,
    url: &PeerUrl,
    outgoing: Outgoing,
) -> Result<(), SendError> {
    let shared = &peer_status.shared;
    let opening = connect::http(&*shared.connector, url, shared.dial_timeout).await;
    let mut connection = opening.map_err(PostError::from)?;

    let progress = Arc::new(Progress::default());
    let body = SnapshotBody::start(peer_status, outgoing, Arc::clone(&progress));
    let head = shared.request(Method::POST, url, PATH);
    let request = head.header(CONTENT_TYPE, "application/octet-stream").body(body.boxed_unsync());
    let request = request.map_err(|error| PostError::from(connect::Error::from(error)))?;

    let exchange = async {
        let response = connection.send(request).await.map_err(connect::Error::from)?;
        let status = response.status();
        let body = dial::http1::read_body(response.into_body(), RESPONSE_BYTES_MAX);
        let body = tokio::time::timeout(shared.read_timeout, body).await;
        let body = body.map_err(|_| connect::Error::Timeout { action: "read a response" })?;
        Ok(BufferedResponse { status, body: body.map_err(connect::Error::Body)? })
    };
    // The size of a database has no bound, so only a stall ends the transfer.
    let response: Result<_, connect::Error> = tokio::select! {
        response = exchange => response,
        error = watchdog(&progress, shared.scaled(SNAPSHOT_SEND_TIMEOUT)) => return Err(error),
    };

    match response {
        Ok(response) => Ok(check_post(url, PATH, &response)?),
        Err(_) if progress.is_broken() => Err(SendError::Database),
        Err(error) => Err(PostError::Exchange(error).into()),
    }
}

/// The progress of sending a body.
#[derive(Default)]
struct Progress {
    bytes: AtomicU64,
    is_complete: AtomicBool,
    is_broken: AtomicBool,
}

impl Progress {
    fn is_broken(&self) -> bool {
        self.is_broken.load(Ordering::Relaxed)
    }
}

/// Returns when the transfer has stalled.
async fn watchdog(progress: &Progress, stall_timeout: Duration) -> SendError {
    let mut before = 0;
    let mut idle = Duration::ZERO;
    let step = stall_timeout / 30;
    loop {
        tokio::time::sleep(step).await;
        let bytes = progress.bytes.load(Ordering::Relaxed);
        idle = if bytes == before { idle + step } else { Duration::ZERO };
        before = bytes;

        // After the last byte, the receiver still has to persist the database.
        let timeout = if progress.is_complete.load(Ordering::Relaxed) {
            SNAPSHOT_RESPONSE_TIMEOUT.max(stall_timeout)
        } else {
            stall_timeout
        };
        if idle >= timeout {
            return SendError::Stalled(timeout);
        }
    }
}

/// The request body of a snapshot: the message, then the database.
struct SnapshotBody {
    head: Chunks,
    /// The database bytes still to send.
    missing: u64,
    database: mpsc::Receiver<io::Result<Bytes>>,
    progress: Arc<Progress>,
}

impl SnapshotBody {
    /// Starts the thread that reads the database.
    fn start(peer_status: &PeerStatus, outgoing: Outgoing, progress: Arc<Progress>) -> Self {
        let Outgoing { message, size, body } = outgoing;
        let mut head = Chunks::default();
        message_stream::encode(&message, &mut head);
        let (chunks, database) = mpsc::channel(CHUNKS_AHEAD_MAX);
        peer_status.shared.runtime.spawn_blocking(move || read(body, size, &chunks));
        Self { head, missing: size, database, progress }
    }
}

/// Reads the whole database, as fast as chunks are consumed. Stops if the receiver is dropped.
fn read(mut body: Box<dyn Read + Send>, size: u64, chunks: &mpsc::Sender<io::Result<Bytes>>) {
    let mut missing = size;
    loop {
        // Request one extra byte to detect a database that is longer than declared.
        let wanted = missing.saturating_add(1).min(CHUNK_BYTES as u64);
        let mut chunk = vec![0; wanted as usize];
        let result = match body.read(&mut chunk) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => Err(error),
            Ok(0) if missing == 0 => return,
            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) if count as u64 > missing => {
                Err(io::Error::other("the database is longer than its declared size"))
            }
            Ok(count) => {
                missing -= count as u64;
                chunk.truncate(count);
                Ok(Bytes::from(chunk))
            }
        };

        let is_over = result.is_err();
        let is_abandoned = chunks.blocking_send(result).is_err();
        if is_abandoned || is_over {
            return;
        }
    }
}

impl Body for SnapshotBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        let this = self.get_mut();
        let chunk = match this.head.pop() {
            Some(chunk) => Poll::Ready(Some(Ok(chunk))),
            None => this.database.poll_recv(context).map(|chunk| match chunk {
                Some(Ok(chunk)) => {
                    this.missing -= chunk.len() as u64;
                    Some(Ok(chunk))
                }
                // The reader thread exited in the middle of the file.
                None if this.missing > 0 => Some(Err(io::ErrorKind::UnexpectedEof.into())),
                other => other,
            }),
        };

        match &chunk {
            Poll::Ready(Some(Ok(chunk))) => {
                this.progress.bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            }
            Poll::Ready(Some(Err(error))) => {
                tracing::warn!(%error, "failed to read the database of a snapshot");
                this.progress.is_broken.store(true, Ordering::Relaxed);
            }
            Poll::Ready(None) => this.progress.is_complete.store(true, Ordering::Relaxed),
            Poll::Pending => {}
        }
        chunk.map_ok(Frame::data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both timers run on one thread, so a busy machine cannot reorder them.
    #[tokio::test]
    async fn watchdog_fires_only_after_a_send_buffer_could_drain_at_30_kb_a_second() {
        const SPEEDUP: u32 = 200;
        let drain_time = Duration::from_secs((2 << 20) / 30_000);
        let progress = Progress::default();
        let mut stalled = Box::pin(watchdog(&progress, SNAPSHOT_SEND_TIMEOUT / SPEEDUP));

        assert!(tokio::time::timeout(drain_time / SPEEDUP, &mut stalled).await.is_err());
        assert!(matches!(stalled.await, SendError::Stalled(_)));
    }
}
