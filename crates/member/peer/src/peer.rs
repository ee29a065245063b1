//! One peer: two streams in each direction, a pipeline and probes.

use std::io::Read;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::Monotonic;
use proto::raftpb::{Message, MessageType};
use tokio::task::AbortHandle;

use crate::address::PeerUrl;
use crate::peer_status::{LastProbe, PeerStatus};
use crate::pipeline::{self, Pipeline};
use crate::probe::{self, Route};
use crate::queue::Offer;
use crate::reader;
use crate::shared::Shared;
use crate::snapshot_send::{self, Outgoing, Report};
use crate::stream_kind::StreamKind;
use crate::stream_writer::{StreamBody, StreamWriter};
use types::{MemberId, locked};

/// The connections and tasks of one peer.
pub(crate) struct Peer {
    peer_status: Arc<PeerStatus>,
    appends: Arc<StreamWriter>,
    messages: Arc<StreamWriter>,
    pipeline: Pipeline,
    /// The stream readers and probes.
    tasks: Vec<AbortHandle>,
    /// The snapshot transfers in flight.
    snapshots: Mutex<Vec<AbortHandle>>,
}

impl Peer {
    /// Starts the tasks that connect, and reconnect, to a peer.
    pub(crate) fn start(shared: &Arc<Shared>, id: MemberId, urls: Vec<PeerUrl>) -> Self {
        let peer_status = Arc::new(PeerStatus::new(Arc::clone(shared), id, urls));
        let read = |kind| shared.runtime.spawn(reader::run(Arc::clone(&peer_status), kind));
        let probe = |route| shared.runtime.spawn(probe::run(Arc::clone(&peer_status), route));
        let tasks = [
            read(StreamKind::Appends),
            read(StreamKind::Messages),
            probe(Route::Messages),
            probe(Route::Snapshots),
        ];
        Self {
            appends: StreamWriter::new(Arc::clone(&peer_status), StreamKind::Appends),
            messages: StreamWriter::new(Arc::clone(&peer_status), StreamKind::Messages),
            pipeline: Pipeline::start(&peer_status),
            tasks: tasks.iter().map(tokio::task::JoinHandle::abort_handle).collect(),
            snapshots: Mutex::default(),
            peer_status,
        }
    }

    /// Sends a message over the best available channel.
    pub(crate) fn send(&self, message: Message) {
        let Some((message, queue_name)) = self.put(message) else { return };
        self.peer_status.report_unreachable();
        log_dropped(&self.peer_status, &message, queue_name);
    }

    /// Queues a message. If there is no room, returns it with the name of the queue that rejected
    /// it.
    fn put(&self, message: Message) -> Option<(Message, &'static str)> {
        // The streams are tried in this order, and the pipeline only if none is open.
        let writers: &[&Arc<StreamWriter>] = match message.message_type {
            MessageType::App => &[&self.appends, &self.messages],
            _ => &[&self.messages],
        };
        let mut message = message;
        for writer in writers {
            match writer.push(message) {
                Offer::Taken => return None,
                Offer::Full(refused) => return Some((refused, writer.kind().queue_name())),
                Offer::Closed(refused) => message = refused,
            }
        }
        match self.pipeline.push(message) {
            Offer::Taken => None,
            Offer::Full(message) | Offer::Closed(message) => Some((message, pipeline::NAME)),
        }
    }

    /// Sends a snapshot with its database.
    pub(crate) fn send_snapshot(&self, message: Message, size: u64, body: Box<dyn Read + Send>) {
        let report = Report::new(Arc::clone(&self.peer_status));
        let outgoing = Outgoing { message, size, body };
        let task = self.peer_status.shared.runtime.spawn(snapshot_send::send(outgoing, report));
        let mut snapshots = locked(&self.snapshots);
        snapshots.retain(|task| !task.is_finished());
        snapshots.push(task.abort_handle());
    }

    /// Opens a stream that the peer requested.
    pub(crate) fn attach(&self, kind: StreamKind) -> StreamBody {
        match kind {
            StreamKind::Appends => self.appends.attach(),
            StreamKind::Messages => self.messages.attach(),
        }
    }

    pub(crate) fn set_urls(&self, urls: Vec<PeerUrl>) {
        self.peer_status.set_urls(urls);
    }

    pub(crate) fn active_since(&self) -> Option<Monotonic> {
        self.peer_status.active_since()
    }

    pub(crate) fn has_outgoing_stream(&self) -> bool {
        self.peer_status.has_outgoing_stream()
    }

    pub(crate) fn round_trip(&self) -> Option<Duration> {
        let probes = *self.peer_status.probes();
        let times = probes.into_iter().filter_map(|probe| match probe {
            LastProbe::Took(time) => Some(time),
            LastProbe::Pending | LastProbe::Failed => None,
        });
        times.min()
    }

    pub(crate) fn has_failed_probe(&self) -> bool {
        self.peer_status.probes().contains(&LastProbe::Failed)
    }

    pub(crate) fn status(&self) -> &PeerStatus {
        &self.peer_status
    }

    /// Closes all connections.
    pub(crate) fn stop(&self) {
        let snapshots = locked(&self.snapshots);
        for task in self.tasks.iter().chain(snapshots.iter()) {
            task.abort();
        }
        self.appends.stop();
        self.messages.stop();
        self.pipeline.stop();
        self.peer_status.retire();
    }
}

/// A member that is not known as a peer yet. Messages to it use only the pipeline.
pub(crate) struct Remote {
    peer_status: Arc<PeerStatus>,
    pipeline: Pipeline,
}

impl Remote {
    pub(crate) fn start(shared: &Arc<Shared>, id: MemberId, urls: Vec<PeerUrl>) -> Self {
        let peer_status = Arc::new(PeerStatus::new(Arc::clone(shared), id, urls));
        let pipeline = Pipeline::start(&peer_status);
        Self { peer_status, pipeline }
    }

    pub(crate) fn send(&self, message: Message) {
        match self.pipeline.push(message) {
            Offer::Taken => {}
            Offer::Full(message) | Offer::Closed(message) => {
                log_dropped(&self.peer_status, &message, pipeline::NAME);
            }
        }
    }

    /// Retires the remote because a peer replaces it. Queued messages are still sent: by the time
    /// the log makes the remote a peer, a joining member has already queued its acknowledgement of
    /// that log here.
    pub(crate) fn finish(&self) {
        self.pipeline.finish();
        self.peer_status.retire();
    }

    pub(crate) fn stop(&self) {
        self.pipeline.stop();
        self.peer_status.retire();
    }
}

/// Counts and logs a message that was dropped because its queue was full.
fn log_dropped(peer_status: &PeerStatus, message: &Message, queue_name: &str) {
    let shared = &peer_status.shared;
    shared.metrics.sent_failure(peer_status.id);
    if let Some(count) = peer_status.sending_full.record(shared.now()) {
        tracing::warn!(
            "message-type" = %message.message_type,
            "local-member-id" = %shared.local,
            from = format!("{:x}", message.from),
            "remote-peer-id" = %peer_status.id,
            "remote-peer-name" = queue_name,
            "remote-peer-active" = peer_status.is_active(),
            count,
            "dropped internal Raft message since sending buffer is full"
        );
    }
}
