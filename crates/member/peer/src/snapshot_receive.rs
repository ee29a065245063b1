//! Receives snapshots: the message, then the database, which is written to disk in chunks.
//!
//! Invariants: raft receives a snapshot only after its database is durable under its final name; an
//! interrupted transfer leaves no file; only a few chunks are in memory at a time.

use bytes::Bytes;
use go_format::GoDuration;
use http::{HeaderMap, StatusCode};
use http_body::Body;
use http_body_util::BodyExt;
use proto::raftpb::{Message, MessageType};
use snap::{Received, Snapshots};
use tokio::sync::mpsc;
use types::{Index, MemberId};

use crate::frame;
use crate::headers;
use crate::inbound::{Credits, Event};
use crate::limits::{POST_TIMEOUT, SNAPSHOT_MESSAGE_BYTES_MAX, SNAPSHOT_STALL_TIMEOUT};
use crate::message_stream;
use crate::reply::{self, Reply};
use crate::shared::Shared;

/// The maximum number of chunks queued for the disk.
const CHUNKS_MAX: usize = 4;

/// Delays the response if the disk is full, because the leader sends the database again at once.
const DISK_FULL_PAUSE: std::time::Duration = std::time::Duration::from_secs(3);

/// The metric label for the sender of a snapshot that was rejected before it was read.
pub(crate) const UNKNOWN_SENDER: &str = "UNKNOWN_SNAPSHOT_SENDER";

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Receives a snapshot whose headers have been validated.
pub(crate) async fn receive<B>(
    shared: &Shared,
    credits: &Credits,
    headers: &HeaderMap,
    mut body: B,
) -> Reply
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    let started = shared.now();
    let Ok(_permit) = credits.snapshots.try_acquire() else {
        shared.metrics.snapshot_refused(headers::text(headers, headers::SERVER_FROM));
        let reason = "too many snapshots are being received";
        return reply::text(StatusCode::SERVICE_UNAVAILABLE, reason);
    };

    // The message is checked before any of the database is written.
    let (message, rest) = match read_message(shared, &mut body).await {
        Ok(read) => read,
        Err(error) => return undecodable(shared, headers, &error),
    };
    let from = MemberId(message.from);
    shared.metrics.received_bytes(from).add(message.encoded_len() as u64);
    let index = match &message.snapshot {
        Some(snapshot) if message.message_type == MessageType::Snap => snapshot.metadata.index,
        _ => return wrong_type(shared, &message),
    };
    if let Err(reason) = shared.admit(&message) {
        shared.metrics.snapshot_refused(&from.to_string());
        return unprocessed(shared, from, &reason.to_string());
    }

    let metrics = shared.metrics.snapshot_receive(&from.to_string());
    metrics.inflights.inc();
    let outcome = save(shared, &message, Index(index), rest, body).await;
    metrics.inflights.dec();
    let outcome = match outcome {
        Ok(()) => deliver(shared, credits, message).await,
        Err(reply) => Err(reply),
    };

    match outcome {
        Ok(()) => {
            metrics.success.inc();
            metrics.seconds.observe_duration(shared.now().since(started));
            reply::no_content()
        }
        Err(reply) => {
            metrics.failures.inc();
            reply
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error("unexpected EOF")]
    End,
    #[error("i/o timeout")]
    Timeout,
    #[error("{0}")]
    Body(BoxError),
    #[error("{0}")]
    Message(#[from] frame::Error),
}

/// The next chunk of a body; `None` at its end.
async fn next_chunk<B>(shared: &Shared, body: &mut B) -> Result<Option<Bytes>, ReadError>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    loop {
        let frame = tokio::time::timeout(shared.scaled(SNAPSHOT_STALL_TIMEOUT), body.frame()).await;
        match frame.map_err(|_| ReadError::Timeout)? {
            None => return Ok(None),
            Some(Err(error)) => return Err(ReadError::Body(error.into())),
            Some(Ok(frame)) => match frame.into_data() {
                Ok(chunk) if !chunk.is_empty() => return Ok(Some(chunk)),
                _ => {}
            },
        }
    }
}

/// Reads the leading message; also returns the bytes read past it.
async fn read_message<B>(shared: &Shared, body: &mut B) -> Result<(Message, Bytes), ReadError>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    let mut decoder = message_stream::Decoder::with_limit(SNAPSHOT_MESSAGE_BYTES_MAX);
    loop {
        let mut chunk = next_chunk(shared, body).await?.ok_or(ReadError::End)?;
        if let Some(message) = decoder.decode(&mut chunk)? {
            return Ok((message, chunk));
        }
    }
}

fn undecodable(shared: &Shared, headers: &HeaderMap, error: &ReadError) -> Reply {
    let from = headers::text(headers, headers::SERVER_FROM);
    tracing::warn!(
        "local-member-id" = %shared.local,
        "remote-snapshot-sender-id" = from,
        %error,
        "failed to decode Raft message"
    );
    shared.metrics.received_failure(from);
    shared.metrics.snapshot_refused(from);
    reply::text(StatusCode::BAD_REQUEST, &format!("failed to decode raft message ({error})"))
}

fn wrong_type(shared: &Shared, message: &Message) -> Reply {
    let from = MemberId(message.from);
    tracing::warn!(
        "local-member-id" = %shared.local,
        "remote-snapshot-sender-id" = %from,
        "message-type" = %message.message_type,
        "unexpected Raft message type"
    );
    shared.metrics.snapshot_refused(&from.to_string());
    reply::text(StatusCode::BAD_REQUEST, "wrong raft message type")
}

/// Writes the database to disk.
async fn save<B>(
    shared: &Shared,
    message: &Message,
    index: Index,
    first: Bytes,
    body: B,
) -> Result<(), Reply>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    let from = MemberId(message.from);
    tracing::info!(
        "local-member-id" = %shared.local,
        "remote-snapshot-sender-id" = %from,
        "incoming-snapshot-index" = index.0,
        "incoming-snapshot-message-size-bytes" = message.encoded_len(),
        "receiving database snapshot"
    );

    match write(shared, index, first, body).await {
        Ok(received) => {
            shared.metrics.received_bytes(from).add(received.bytes);
            tracing::info!(
                "local-member-id" = %shared.local,
                "remote-snapshot-sender-id" = %from,
                "incoming-snapshot-index" = index.0,
                "incoming-snapshot-size-bytes" = received.bytes,
                "download-took" = %GoDuration::from(received.total),
                "received and saved database snapshot"
            );
            Ok(())
        }
        Err(error) => {
            tracing::warn!(
                "local-member-id" = %shared.local,
                "remote-snapshot-sender-id" = %from,
                "incoming-snapshot-index" = index.0,
                %error,
                "failed to save incoming database snapshot"
            );
            if matches!(error, WriteError::Disk(snap::Error::DiskFull { .. })) {
                tokio::time::sleep(DISK_FULL_PAUSE).await;
            }
            let reason = format!("failed to save KV snapshot ({error})");
            Err(reply::text(StatusCode::INTERNAL_SERVER_ERROR, &reason))
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error("{0}")]
    Read(#[from] ReadError),
    #[error("{0}")]
    Disk(#[from] snap::Error),
    #[error("the snapshot writer was interrupted")]
    Cut,
}

/// A command for the writer thread.
enum Step {
    Write(Bytes),
    Finish,
}

async fn write<B>(
    shared: &Shared,
    index: Index,
    first: Bytes,
    mut body: B,
) -> Result<Received, WriteError>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    let (steps, to_write) = mpsc::channel(CHUNKS_MAX);
    let snapshots = shared.snapshots.clone();
    let writer = shared.runtime.spawn_blocking(move || write_steps(&snapshots, index, to_write));

    let copy = async {
        let mut chunk = Some(first);
        while let Some(bytes) = chunk {
            if steps.send(Step::Write(bytes)).await.is_err() {
                // The writer has failed; its result carries the error.
                return Ok(());
            }
            chunk = next_chunk(shared, &mut body).await?;
        }
        // As above, the writer's result carries any error.
        let _ = steps.send(Step::Finish).await;
        Ok(())
    };
    let copied: Result<(), ReadError> = copy.await;

    // Closing the channel makes the writer discard an unfinished file. It is awaited even after a
    // read error, so that the file is gone before the response.
    drop(steps);
    let written = writer.await.map_err(|_| WriteError::Cut)?;
    copied?;
    written
}

/// Writes the chunks. Discards the file if the channel closes before `Step::Finish`.
fn write_steps(
    snapshots: &Snapshots,
    index: Index,
    mut steps: mpsc::Receiver<Step>,
) -> Result<Received, WriteError> {
    let mut writer = snapshots.receive(index)?;
    loop {
        match steps.blocking_recv() {
            Some(Step::Write(bytes)) => writer.write(&bytes)?,
            Some(Step::Finish) => return Ok(writer.finish()?),
            None => return Err(WriteError::Cut),
        }
    }
}

/// Queues the snapshot for raft.
async fn deliver(shared: &Shared, credits: &Credits, message: Message) -> Result<(), Reply> {
    let from = MemberId(message.from);
    let pushing = shared.inbox.push_when_possible(Event::Snapshot(message), credits);
    let reason = match tokio::time::timeout(shared.scaled(POST_TIMEOUT), pushing).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "timed out queueing the message for raft".to_owned(),
    };
    Err(unprocessed(shared, from, &reason))
}

/// The 500 response for a snapshot that does not reach raft.
fn unprocessed(shared: &Shared, from: MemberId, reason: &str) -> Reply {
    tracing::warn!(
        "local-member-id" = %shared.local,
        "remote-snapshot-sender-id" = %from,
        error = reason,
        "failed to process Raft message"
    );
    let reason = format!("failed to process raft message ({reason})");
    reply::text(StatusCode::INTERNAL_SERVER_ERROR, &reason)
}
