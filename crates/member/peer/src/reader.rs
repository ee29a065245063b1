//! The receiving side of a stream. This member opens the stream, and reopens it whenever it breaks.

use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dial::http1::{Connection, full_body};
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use proto::raftpb::Message;
use proto::version::Version;
use tokio::time::MissedTickBehavior;
use types::MemberId;

use crate::address::PeerUrl;
use crate::append_stream;
use crate::connect;
use crate::frame;
use crate::headers::{self, Incompatible};
use crate::inbound::Refused;
use crate::limits::{
    EXIT_REPORT_PERIOD, FIRST_REDIAL_INTERVAL, REDIAL_INTERVAL, RESPONSE_BYTES_MAX,
};
use crate::message_stream::{self, is_link_heartbeat};
use crate::peer_status::{Failure, PeerStatus};
use crate::stream_kind::StreamKind;

/// The first version that has these streams.
const STREAMS_SINCE: Version = Version::new(2, 1, 0);

/// An open stream.
struct Stream {
    body: Incoming,
    /// Keeps the body's connection open.
    _connection: Connection,
}

/// Why a stream cannot be opened.
#[derive(Debug, thiserror::Error)]
enum DialError {
    #[error("no valid URL")]
    NoUrl,
    #[error("{0}")]
    Exchange(#[from] connect::Error),
    #[error("unsupported stream type")]
    Unsupported,
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    #[error("peer {peer} failed to find local node {local}")]
    Unknown { peer: String, local: String },
    #[error("{0}")]
    Incompatible(Incompatible),
    #[error("unhandled error {0:?} when precondition failed")]
    Precondition(String),
    #[error("unhandled http status {0}")]
    Status(u16),
}

impl DialError {
    /// Whether nothing listens at the peer's address.
    fn is_refusal(&self) -> bool {
        matches!(self, Self::Exchange(connect::Error::Connect { source, .. })
            if source.kind() == ErrorKind::ConnectionRefused)
    }
}

/// Why reading a stream stopped.
#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error("EOF")]
    End,
    #[error("i/o timeout")]
    Timeout,
    #[error("{0}")]
    Http(#[from] connect::Error),
    #[error("{0}")]
    Stream(#[from] frame::Error),
    #[error("raft: stopped")]
    Stopped,
}

/// Keeps a stream open. Returns when the inbound queue is stopped.
pub(crate) async fn run(peer_status: Arc<PeerStatus>, kind: StreamKind) {
    let failure = |action| Failure { source: kind.name(), action };
    let shared = &peer_status.shared;
    let mut next_dial = tokio::time::sleep(Duration::ZERO);
    let mut interval = REDIAL_INTERVAL;
    let mut lost_at = None;
    loop {
        // Until a restarted peer has this stream, it sends through its pipeline, which overflows.
        let peer_is_back = async {
            peer_status.dialed.notified().await;
            tokio::time::sleep(FIRST_REDIAL_INTERVAL).await;
        };
        tokio::select! {
            () = next_dial => {}
            () = peer_is_back => {}
        }

        // The interval runs from the start of a dial, so a stream that has lasted is reopened at
        // once.
        let dialed_at = shared.now();
        next_dial = tokio::time::sleep(interval);
        interval = REDIAL_INTERVAL.min(2 * interval);
        let stream = match dial(&peer_status, kind).await {
            Ok(stream) => stream,
            Err(DialError::Unsupported) => continue,
            Err(error) => {
                peer_status.deactivate(failure("dial"), &error.to_string());
                // The member exits, unless the peer predates a restore and will be resynced.
                if matches!(error, DialError::Removed) {
                    tokio::time::sleep(shared.read_timeout).await;
                }
                // Only a refusal soon after both directions have closed is taken for the peer's
                // exit.
                let is_recent =
                    lost_at.is_some_and(|at| shared.now().since(at) < EXIT_REPORT_PERIOD);
                if is_recent && error.is_refusal() && !peer_status.has_outgoing_stream() {
                    shared.exits.report(peer_status.id);
                }
                continue;
            }
        };

        peer_status.activate();
        tracing::info!(
            "stream-reader-type" = %kind,
            "local-member-id" = %peer_status.shared.local,
            "remote-peer-id" = %peer_status.id,
            "established TCP streaming connection with remote peer"
        );

        let error = read(&peer_status, kind, stream).await;
        lost_at = Some(shared.now());
        // An exiting process may close its listener last, so the first dial can be inconclusive.
        if shared.now().since(dialed_at) >= REDIAL_INTERVAL {
            interval = FIRST_REDIAL_INTERVAL;
        }

        tracing::warn!(
            "stream-reader-type" = %kind,
            "local-member-id" = %peer_status.shared.local,
            "remote-peer-id" = %peer_status.id,
            %error,
            "lost TCP streaming connection with remote peer"
        );
        match error {
            ReadError::Stopped => return,
            // As in Go, a clean end leaves the peer active. The next dial shows whether it is down.
            ReadError::End => {}
            error => peer_status.deactivate(failure("read"), &error.to_string()),
        }
    }
}

async fn dial(peer_status: &PeerStatus, kind: StreamKind) -> Result<Stream, DialError> {
    let url = peer_status.pick().ok_or(DialError::NoUrl)?;
    let outcome = dial_url(peer_status, kind, &url).await;
    if outcome.is_err() {
        peer_status.failed(&url);
    }
    outcome
}

async fn dial_url(
    peer_status: &PeerStatus,
    kind: StreamKind,
    url: &PeerUrl,
) -> Result<Stream, DialError> {
    let shared = &peer_status.shared;
    let mut connection = connect::http(&*shared.connector, url, shared.dial_timeout).await?;

    let path = format!("/raft/stream/{}/{}", kind.segment(), shared.local);
    let request = shared
        .request(Method::GET, url, &path)
        .header(headers::RAFT_TO, peer_status.id.to_string())
        .body(full_body(Bytes::new()))
        .map_err(connect::Error::from)?;
    let response =
        tokio::time::timeout(shared.scaled(shared.read_timeout), connection.send(request)).await;
    let response = response.map_err(|_| connect::Error::Timeout { action: "wait for a stream" })?;
    let (head, body) = response.map_err(connect::Error::from)?.into_parts();

    let version = headers::version(&head.headers, headers::SERVER_VERSION);
    if version.is_none_or(|version| version < STREAMS_SINCE) {
        return Err(DialError::Unsupported);
    }

    match head.status {
        StatusCode::OK => {
            peer_status.note_support(&head.headers);
            Ok(Stream { body, _connection: connection })
        }
        StatusCode::GONE => {
            shared.inbox.report_removed(peer_status.id);
            Err(DialError::Removed)
        }
        StatusCode::NOT_FOUND => {
            let peer = peer_status.id.to_string();
            let local = shared.local.to_string();
            Err(DialError::Unknown { peer, local })
        }
        StatusCode::PRECONDITION_FAILED => {
            let text = dial::http1::read_body(body, RESPONSE_BYTES_MAX);
            let text = tokio::time::timeout(shared.read_timeout, text).await;
            let text = text.map_err(|_| connect::Error::Timeout { action: "read a response" })?;
            let text = text.map_err(connect::Error::Body)?;
            Err(refused(peer_status, &text, headers::text(&head.headers, headers::CLUSTER_ID)))
        }
        status => Err(DialError::Status(status.as_u16())),
    }
}

/// Interprets and logs a 412 response.
fn refused(peer_status: &PeerStatus, text: &[u8], their_cluster: &str) -> DialError {
    let shared = &peer_status.shared;
    let Some(reason) = Incompatible::from_response(text) else {
        return DialError::Precondition(String::from_utf8_lossy(text).into_owned());
    };
    match reason {
        Incompatible::Version => tracing::warn!(
            "local-member-id" = %shared.local,
            "remote-peer-id" = %peer_status.id,
            error = %reason,
            "request sent was ignored by remote peer due to server version incompatibility"
        ),
        Incompatible::Cluster => tracing::warn!(
            "remote-peer-id" = %peer_status.id,
            "remote-peer-cluster-id" = their_cluster,
            "local-member-id" = %shared.local,
            "local-member-cluster-id" = %shared.cluster,
            error = %reason,
            "request sent was ignored by remote peer due to cluster ID mismatch"
        ),
    }
    DialError::Incompatible(reason)
}

enum Decoder {
    Appends(append_stream::Decoder),
    Messages(message_stream::Decoder),
}

impl Decoder {
    fn new(peer_status: &PeerStatus, kind: StreamKind) -> Self {
        match kind {
            StreamKind::Appends => {
                Self::Appends(append_stream::Decoder::new(peer_status.shared.local, peer_status.id))
            }
            StreamKind::Messages => Self::Messages(message_stream::Decoder::new()),
        }
    }

    fn decode(&mut self, input: &mut Bytes) -> Result<Option<Message>, frame::Error> {
        match self {
            Self::Appends(decoder) => decoder.decode(input),
            Self::Messages(decoder) => decoder.decode(input),
        }
    }
}

/// Reads a stream until it breaks. If it is silent for longer than an idle stream would be, a
/// second one is opened in parallel, and the peer then closes the old one. After a period of packet
/// loss, TCP's retransmission backoff could stall the old stream for as long again.
async fn read(peer_status: &PeerStatus, kind: StreamKind, mut stream: Stream) -> ReadError {
    let mut decoder = Decoder::new(peer_status, kind);
    let half = peer_status.shared.read_timeout / 2;
    let mut silent_halves = 0;
    let mut replacement = None;
    loop {
        let frame = tokio::select! {
            biased;
            frame = stream.body.frame() => frame,
            // Both sides track the position of an append stream from its start, so the decoder is
            // new too.
            opened = opened(&mut replacement) => {
                stream = opened;
                replacement = None;
                decoder = Decoder::new(peer_status, kind);
                silent_halves = 0;
                continue;
            }
            () = tokio::time::sleep(half) => {
                silent_halves += 1;
                if silent_halves == 2 {
                    return ReadError::Timeout;
                }
                replacement.get_or_insert_with(|| Box::pin(open_replacement(peer_status, kind)));
                continue;
            }
        };

        let frame = match frame {
            Some(Ok(frame)) => frame,
            Some(Err(error)) => return connect::Error::from(error).into(),
            None => return ReadError::End,
        };
        silent_halves = 0;
        // Ignore trailers, which no peer sends.
        let Ok(mut chunk) = frame.into_data() else { continue };
        if let Err(error) = receive(peer_status, &mut decoder, &mut chunk) {
            return error;
        }
    }
}

/// Delivers the messages that this chunk completes.
fn receive(
    peer_status: &PeerStatus,
    decoder: &mut Decoder,
    chunk: &mut Bytes,
) -> Result<(), ReadError> {
    while let Some(message) = decoder.decode(chunk)? {
        let bytes = message.encoded_len() as u64;
        if is_link_heartbeat(&message) {
            // Another connection to the peer may have failed since this one was opened.
            peer_status.activate();
            // As in Go, link heartbeats are counted under member id 0.
            peer_status.shared.metrics.received_bytes(MemberId(message.from)).add(bytes);
        } else {
            peer_status.received_bytes.add(bytes);
        }
        deliver(peer_status, message)?;
    }
    Ok(())
}

/// Dials until a replacement stream is open.
async fn open_replacement(peer_status: &PeerStatus, kind: StreamKind) -> Stream {
    let mut attempts = tokio::time::interval(REDIAL_INTERVAL);
    attempts.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        attempts.tick().await;
        // Dial errors are reported once the old stream counts as broken.
        if let Ok(stream) = dial(peer_status, kind).await {
            return stream;
        }
    }
}

/// Waits for the replacement stream; pends forever if none is being opened.
async fn opened(replacement: &mut Option<Pin<Box<impl Future<Output = Stream>>>>) -> Stream {
    match replacement {
        Some(replacement) => replacement.as_mut().await,
        None => std::future::pending().await,
    }
}

/// Queues a message for raft, or drops it if the queue is full.
fn deliver(peer_status: &PeerStatus, message: Message) -> Result<(), ReadError> {
    if is_link_heartbeat(&message) || is_dropped() {
        return Ok(());
    }

    let shared = &peer_status.shared;
    let kind = message.message_type;
    let from = message.from;
    if shared.admit(&message).is_err() {
        return Ok(());
    }

    // The reader never waits for room. Raft tolerates a lost message.
    match shared.inbox.push(message, &peer_status.credits) {
        Ok(()) => Ok(()),
        Err(Refused::Stopped) => Err(ReadError::Stopped),
        Err(Refused::Full) => {
            if let Some(count) = peer_status.receiving_full.record(shared.now()) {
                tracing::warn!(
                    "message-type" = %kind,
                    "local-member-id" = %shared.local,
                    from = format!("{from:x}"),
                    "remote-peer-id" = %peer_status.id,
                    "remote-peer-active" = peer_status.is_active(),
                    count,
                    "dropped internal Raft message since receiving buffer is full (overloaded network)"
                );
            }
            shared.metrics.received_failure(&peer_status.id.to_string());
            Ok(())
        }
    }
}

/// Whether the fail point that drops messages is active.
fn is_dropped() -> bool {
    env::fail_point!("raftDropHeartbeat", |_| true);
    false
}
