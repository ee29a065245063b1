//! The sending side of a stream. The peer opens the stream, and messages go out as the response
//! body.
//!
//! The connection's own task takes messages from the queue and encodes them when the socket is
//! writable, so that a slow peer delays only itself. While it is idle, the sender of a small message
//! polls it instead of the runtime ([`lend`]).
//!
//! Invariants: a writer has at most one stream, and a new one closes the old; a stream that is
//! blocked for the write timeout is dropped, along with its queued messages.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;
use http_body::{Body, Frame};
use proto::raftpb::{Message, MessageType};
use tokio::time::{Interval, MissedTickBehavior};
use types::locked;

use crate::append_stream;
use crate::chunks::Chunks;
use crate::limits::STREAM_MESSAGES_MAX;
use crate::message_stream;
use crate::peer_status::{Failure, PeerStatus};
use crate::queue::{Offer, Queue, weight};
use crate::stream_kind::StreamKind;

/// The number of bytes to encode before handing them to the socket.
const BATCH_BYTES: usize = 64 << 10;
/// The most bytes in one chunk of the body. The watchdog sees progress only when the connection
/// takes the next chunk, which must happen within the write timeout also on a slow link.
const CHUNK_BYTES_MAX: usize = 32 << 10;
/// How long a stream that has timed out may need for its buffered bytes, on a link of 30 kB/s.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(90);

/// The sending side of the streams of one kind to one peer.
pub(crate) struct StreamWriter {
    peer_status: Arc<PeerStatus>,
    kind: StreamKind,
    slot: Mutex<Slot>,
}

enum Slot {
    Empty,
    Attached(Arc<Attachment>),
    /// The stream has timed out. Until this time, its connection may still be sending.
    Draining(Monotonic),
    Stopped,
}

/// An open stream.
struct Attachment {
    queue: Queue,
    /// When the socket was last writable, in monotonic nanoseconds.
    last_writable: AtomicU64,
}

impl StreamWriter {
    pub(crate) fn new(peer_status: Arc<PeerStatus>, kind: StreamKind) -> Arc<Self> {
        Arc::new(Self { peer_status, kind, slot: Mutex::new(Slot::Empty) })
    }

    pub(crate) fn kind(&self) -> StreamKind {
        self.kind
    }

    /// Queues a message; returns `Offer::Closed` if no stream is open.
    pub(crate) fn push(&self, message: Message) -> Offer {
        match &*self.slot() {
            Slot::Attached(attachment) => attachment.queue.push(message),
            // On other connections, large appends would starve the draining one, and time out too.
            Slot::Draining(until)
                if is_large_append(&message) && self.peer_status.shared.now() < *until =>
            {
                Offer::Full(message)
            }
            Slot::Empty | Slot::Draining(_) | Slot::Stopped => Offer::Closed(message),
        }
    }

    /// Opens a stream and returns its body. Closes the previous stream, if any.
    pub(crate) fn attach(self: &Arc<Self>) -> StreamBody {
        let shared = &self.peer_status.shared;
        let attachment = Arc::new(Attachment {
            queue: Queue::new(STREAM_MESSAGES_MAX),
            last_writable: AtomicU64::new(shared.now().0),
        });
        {
            let mut slot = self.slot();
            match std::mem::replace(&mut *slot, Slot::Attached(Arc::clone(&attachment))) {
                Slot::Empty | Slot::Draining(_) => {}
                Slot::Attached(old) => self.close(&old),
                Slot::Stopped => {
                    attachment.queue.close();
                    *slot = Slot::Stopped;
                }
            }
        }

        self.peer_status.activate();
        tracing::info!(
            "stream-writer-type" = %self.kind,
            "local-member-id" = %shared.local,
            "remote-peer-id" = %self.peer_status.id,
            "established TCP streaming connection with remote peer"
        );

        shared.runtime.spawn(watchdog(Arc::clone(self), Arc::clone(&attachment)));
        StreamBody::new(Arc::clone(self), attachment)
    }

    /// Closes the current stream and refuses new ones.
    pub(crate) fn stop(&self) {
        let slot = std::mem::replace(&mut *self.slot(), Slot::Stopped);
        if let Slot::Attached(attachment) = slot {
            self.close(&attachment);
        }
    }

    /// Closes a stream deliberately.
    fn close(&self, attachment: &Attachment) {
        let lost = attachment.queue.close();
        if lost > 0 {
            self.peer_status.report_unreachable();
        }
        tracing::warn!(
            "stream-writer-type" = %self.kind,
            "local-member-id" = %self.peer_status.shared.local,
            "remote-peer-id" = %self.peer_status.id,
            "closed TCP streaming connection with remote peer"
        );
    }

    /// Drops a broken stream, unless it was already closed deliberately.
    fn fail(&self, attachment: &Arc<Attachment>, reason: &str, next: Slot) {
        {
            let mut slot = self.slot();
            let is_current = |current: &Arc<Attachment>| Arc::ptr_eq(current, attachment);
            if !matches!(&*slot, Slot::Attached(current) if is_current(current)) {
                return;
            }
            *slot = next;
        }

        let lost = attachment.queue.close();
        if lost > 0 {
            self.peer_status.report_unreachable();
        }
        self.peer_status.deactivate(Failure { source: self.kind.name(), action: "write" }, reason);
        self.peer_status.shared.metrics.sent_failure(self.peer_status.id);
        tracing::warn!(
            "stream-writer-type" = %self.kind,
            "local-member-id" = %self.peer_status.shared.local,
            "remote-peer-id" = %self.peer_status.id,
            "lost TCP streaming connection with remote peer"
        );
    }

    /// The interval between link heartbeats on an idle stream.
    fn heartbeat_interval(&self) -> Duration {
        self.peer_status.shared.read_timeout / 3
    }

    fn slot(&self) -> MutexGuard<'_, Slot> {
        locked(&self.slot)
    }
}

fn is_large_append(message: &Message) -> bool {
    message.message_type == MessageType::App && weight(message) > BATCH_BYTES
}

/// Drops a stream whose socket is not writable for too long. An idle stream is writable at each
/// heartbeat.
async fn watchdog(writer: Arc<StreamWriter>, attachment: Arc<Attachment>) {
    let shared = &writer.peer_status.shared;
    let timeout = shared.write_timeout + writer.heartbeat_interval();
    while !attachment.queue.is_closed() {
        let last_writable = Monotonic(attachment.last_writable.load(Ordering::Relaxed));
        let stuck = shared.now().since(last_writable);
        if stuck >= timeout {
            let draining = Slot::Draining(shared.now() + DRAIN_TIME_MAX);
            return writer.fail(&attachment, "i/o timeout", draining);
        }
        tokio::time::sleep(timeout - stuck).await;
    }
}

/// The HTTP response body that carries a stream.
pub(crate) struct StreamBody {
    writer: Arc<StreamWriter>,
    attachment: Arc<Attachment>,
    encoder: Encoder,
    out: Chunks,
    heartbeat: Interval,
}

enum Encoder {
    Appends(append_stream::Encoder),
    Messages,
}

impl Encoder {
    fn encode(&mut self, message: &Message, out: &mut Chunks) {
        match self {
            Self::Appends(encoder) => encoder.encode(message, out),
            Self::Messages => message_stream::encode(message, out),
        }
    }
}

impl StreamBody {
    fn new(writer: Arc<StreamWriter>, attachment: Arc<Attachment>) -> Self {
        let encoder = match writer.kind {
            StreamKind::Appends => Encoder::Appends(append_stream::Encoder::default()),
            StreamKind::Messages => Encoder::Messages,
        };
        let mut heartbeat = tokio::time::interval(writer.heartbeat_interval());
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Otherwise the first tick would be due at once.
        heartbeat.reset();

        writer.peer_status.outgoing_streams.fetch_add(1, Ordering::Relaxed);
        writer.peer_status.dialed.notify_waiters();
        Self { writer, attachment, encoder, out: Chunks::default(), heartbeat }
    }

    fn encode(&mut self, message: &Message) {
        let PeerStatus { shared, id, .. } = &*self.writer.peer_status;
        let Some(statistics) = shared.statistics_for(message) else {
            return self.encoder.encode(message, &mut self.out);
        };

        let began = shared.now();
        let before = self.out.len();
        self.encoder.encode(message, &mut self.out);
        statistics.record_sent(*id, began, shared.now(), self.out.len() - before);
    }

    /// Encodes queued messages, up to one batch. If there are none, encodes a link heartbeat when
    /// one is due. Returns `None` once the stream is closed.
    fn poll_batch(&mut self, context: &mut Context<'_>) -> Poll<Option<()>> {
        while self.out.len() < BATCH_BYTES {
            match self.attachment.queue.poll_pop(context) {
                Poll::Ready(Some(message)) => self.encode(&message),
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => break,
            }
        }
        if self.out.is_empty() {
            ready!(self.heartbeat.poll_tick(context));
            self.encoder.encode(&message_stream::link_heartbeat(), &mut self.out);
        }
        Poll::Ready(Some(()))
    }
}

impl Body for StreamBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let this = self.get_mut();
        // The connection polls only when it can take more data, so each poll is progress.
        let peer_status = &this.writer.peer_status;
        this.attachment.last_writable.store(peer_status.shared.now().0, Ordering::Relaxed);

        if this.out.is_empty() {
            let Some(()) = ready!(this.poll_batch(context)) else { return Poll::Ready(None) };
        }

        let chunk = this.out.pop_at_most(CHUNK_BYTES_MAX);
        if let Some(chunk) = &chunk {
            this.writer.peer_status.sent_bytes.add(chunk.len() as u64);
        }
        Poll::Ready(chunk.map(|chunk| Ok(Frame::data(chunk))))
    }
}

impl Drop for StreamBody {
    fn drop(&mut self) {
        self.writer.peer_status.outgoing_streams.fetch_sub(1, Ordering::Relaxed);
        self.writer.fail(&self.attachment, "connection closed", Slot::Empty);
    }
}
