//! The handlers under `/raft`: messages, snapshots, streams and probes.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use http_body::Body;
use http_body_util::{BodyExt, Limited};
use proto::raftpb::MessageType;
use telemetry::Timestamp;
use types::MemberId;

use crate::headers;
use crate::inbound::{Credits, Event};
use crate::limits::{MESSAGE_BYTES_MAX, POST_TIMEOUT};
use crate::members::Members;
use crate::message_stream;
use crate::reply::{self, Reply, ReplyBody};
use crate::shared::Shared;
use crate::snapshot_receive::{self, UNKNOWN_SENDER};
use crate::stream_kind::StreamKind;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

const MESSAGE: &str = "/raft";
const SNAPSHOT: &str = "/raft/snapshot";
const PROBING: &str = "/raft/probing";
const STREAM: &str = "/raft/stream/";

/// Every path that is served here. One that ends in `/` is a prefix.
pub const ROUTES: &[&str] = &[MESSAGE, SNAPSHOT, PROBING, STREAM];

/// Routes a request to its handler.
pub(crate) async fn serve<B>(shared: &Shared, members: &Members, request: Request<B>) -> Reply
where
    B: Body<Data = Bytes> + Send + Unpin,
    B::Error: Into<BoxError>,
{
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    match go_format::path::find_route(ROUTES, path) {
        Some(MESSAGE) => message(shared, members, &head, body).await,
        Some(SNAPSHOT) => snapshot(shared, members, &head, body).await,
        Some(PROBING) => probing(shared),
        Some(STREAM) => stream(shared, members, &head, &path[STREAM.len()..]),
        _ => reply::not_found(),
    }
}

/// Adds the cluster id header to a response.
fn with_cluster_id(shared: &Shared, mut reply: Reply) -> Reply {
    if let Ok(cluster) = HeaderValue::from_str(&shared.cluster.to_string()) {
        reply.headers_mut().insert(headers::CLUSTER_ID, cluster);
    }
    reply
}

/// Notes what the request says about its sender, and returns the sender's credits. An unknown sender
/// is registered as a remote.
fn sender(shared: &Shared, members: &Members, headers: &HeaderMap) -> Credits {
    let Some(from) = headers::member_id(headers::text(headers, headers::SERVER_FROM)) else {
        return shared.unknown_senders.clone();
    };
    let urls = headers::peer_urls(headers);
    if !urls.is_empty() {
        members.add_remote(from, &urls);
    }

    let Some(peer) = members.peer(from) else { return shared.unknown_senders.clone() };
    peer.status().note_support(headers);
    peer.status().credits.clone()
}

async fn message<B>(shared: &Shared, members: &Members, head: &Parts, body: B) -> Reply
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    if head.method != Method::POST {
        return reply::wrong_method("POST");
    }

    let reply = match headers::check(shared, &head.headers) {
        Ok(()) => {
            let credits = sender(shared, members, &head.headers);
            take_message(shared, &credits, &head.headers, body).await
        }
        Err(reason) => reply::text(StatusCode::PRECONDITION_FAILED, &reason.to_string()),
    };
    with_cluster_id(shared, reply)
}

async fn take_message<B>(shared: &Shared, credits: &Credits, headers: &HeaderMap, body: B) -> Reply
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    let bad = |warning: &str, error: &dyn std::fmt::Display, response: &str| {
        tracing::warn!("local-member-id" = %shared.local, %error, "{warning}");
        shared.metrics.received_failure(headers::text(headers, headers::SERVER_FROM));
        reply::text(StatusCode::BAD_REQUEST, response)
    };

    let collected = tokio::time::timeout(shared.scaled(POST_TIMEOUT), collect(credits, body)).await;
    let bytes = match collected.unwrap_or_else(|_| Err("i/o timeout".into())) {
        Ok(bytes) => bytes,
        Err(error) => {
            return bad("failed to read Raft message", &error, "error reading raft message");
        }
    };

    let size = bytes.len() as u64;
    let message = match message_stream::read(bytes) {
        Ok(message) => message,
        Err(error) => {
            let warning = "failed to unmarshal Raft message";
            return bad(warning, &error, "error unmarshalling raft message");
        }
    };
    shared.metrics.received_bytes(MemberId(message.from)).add(size);

    if let Err(reason) = shared.admit(&message) {
        return unprocessed(shared, &reason.to_string());
    }
    // A snapshot is useless without its database.
    if message.message_type == MessageType::Snap {
        return reply::text(StatusCode::BAD_REQUEST, "wrong raft message type");
    }

    // Unlike a stream, a post waits for room, which slows its sender down.
    let pushing = shared.inbox.push_when_possible(Event::Message(message), credits);
    let reason = match tokio::time::timeout(shared.scaled(POST_TIMEOUT), pushing).await {
        Ok(Ok(())) => return reply::no_content(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "timed out queueing the message for raft".to_owned(),
    };
    unprocessed(shared, &reason)
}

/// The 500 response for a message that does not reach raft. Go intends to use another status for
/// messages from a removed member or to the wrong one, but does not. Go senders would take that
/// status for their own removal and exit.
fn unprocessed(shared: &Shared, reason: &str) -> Reply {
    tracing::warn!(
        "local-member-id" = %shared.local,
        error = reason,
        "failed to process Raft message"
    );
    let mut reply = reply::text(StatusCode::INTERNAL_SERVER_ERROR, "error processing raft message");
    reply.headers_mut().insert(http::header::CONNECTION, HeaderValue::from_static("close"));
    reply
}

/// Reads a posted message, keeping the total size of the sender's concurrent posts within a limit.
async fn collect<B>(credits: &Credits, body: B) -> Result<Bytes, BoxError>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    let declared = body.size_hint().upper().unwrap_or(MESSAGE_BYTES_MAX as u64);
    let size = usize::try_from(declared).unwrap_or(usize::MAX);
    if size > MESSAGE_BYTES_MAX {
        return Err("the message is too large".into());
    }

    let _permit = credits.posts.acquire().await?;
    let _bytes = credits.post_bytes.acquire_many(u32::try_from(size)?).await?;

    let mut body = Limited::new(body, size);
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        if let Ok(data) = frame?.into_data() {
            bytes.extend_from_slice(&data);
        }
    }
    Ok(Bytes::from(bytes.into_boxed_slice()))
}

async fn snapshot<B>(shared: &Shared, members: &Members, head: &Parts, body: B) -> Reply
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    if head.method != Method::POST {
        shared.metrics.snapshot_refused(UNKNOWN_SENDER);
        return reply::wrong_method("POST");
    }

    let reply = match headers::check(shared, &head.headers) {
        Ok(()) => {
            let credits = sender(shared, members, &head.headers);
            snapshot_receive::receive(shared, &credits, &head.headers, body).await
        }
        Err(reason) => {
            shared.metrics.snapshot_refused(UNKNOWN_SENDER);
            reply::text(StatusCode::PRECONDITION_FAILED, &reason.to_string())
        }
    };
    with_cluster_id(shared, reply)
}

/// Responds to a probe with the current time.
fn probing(shared: &Shared) -> Reply {
    let now = Timestamp { unix_nanos: shared.clock.wall().0, offset_seconds: 0 };
    let mut reply = reply::with_body(format!("{{\"OK\":true,\"Now\":\"{now}\"}}\n"));
    let text = HeaderValue::from_static("text/plain; charset=utf-8");
    reply.headers_mut().insert(CONTENT_TYPE, text);
    reply
}

/// Opens a stream; `rest` is what follows `/raft/stream/`.
fn stream(shared: &Shared, members: &Members, head: &Parts, rest: &str) -> Reply {
    if head.method != Method::GET {
        return reply::wrong_method("GET");
    }

    let mut reply = match open_stream(shared, members, &head.headers, rest) {
        Ok(body) => http::Response::new(body),
        Err((status, reason)) => reply::text(status, &reason),
    };
    if let Ok(version) = HeaderValue::from_str(&shared.advertised_version().to_string()) {
        reply.headers_mut().insert(headers::SERVER_VERSION, version);
    }
    reply.headers_mut().insert(headers::BOUND_PROPOSALS, HeaderValue::from_static("true"));
    with_cluster_id(shared, reply)
}

/// Splits `KIND/SENDER`. Returns `None` for an unknown kind, or another number of segments.
fn split_stream_path(rest: &str) -> Option<(StreamKind, &str)> {
    let (kind, from) = rest.split_once('/')?;
    if from.contains('/') {
        return None;
    }
    Some((StreamKind::from_segment(kind)?, from))
}

fn open_stream(
    shared: &Shared,
    members: &Members,
    headers: &HeaderMap,
    rest: &str,
) -> Result<ReplyBody, (StatusCode, String)> {
    let refuse = |status, reason: &str| Err((status, reason.to_owned()));
    if let Err(reason) = headers::check(shared, headers) {
        return refuse(StatusCode::PRECONDITION_FAILED, &reason.to_string());
    }

    let Some((kind, from)) = split_stream_path(rest) else {
        return refuse(StatusCode::NOT_FOUND, "invalid path");
    };
    let Some(from) = headers::member_id(from) else {
        tracing::warn!(
            "local-member-id" = %shared.local,
            path = from,
            "failed to parse path into ID"
        );
        return refuse(StatusCode::NOT_FOUND, "invalid from");
    };

    // Status 410 is how a removed member learns of its removal.
    if shared.is_removed(from) {
        tracing::warn!(
            "local-member-id" = %shared.local,
            "remote-peer-id-from" = %from,
            "rejected stream from remote peer because it was removed"
        );
        return refuse(StatusCode::GONE, "removed member");
    }
    let Some(peer) = members.peer(from) else {
        // The sender may belong to another cluster with the same id, or this member may be lagging
        // and not know it yet. In that case, responses to its posted messages must reach it.
        members.add_remote(from, &headers::peer_urls(headers));
        tracing::warn!(
            "local-member-id" = %shared.local,
            "remote-peer-id-from" = %from,
            "cluster-id" = %shared.cluster,
            "failed to find remote peer in cluster"
        );
        return refuse(StatusCode::NOT_FOUND, "error sender not found");
    };

    // The URL that the sender has dialed may belong to this member now instead of the intended one.
    let to = headers::text(headers, headers::RAFT_TO);
    if to != shared.local.to_string() {
        tracing::warn!(
            "local-member-id" = %shared.local,
            "remote-peer-id-header" = to,
            "remote-peer-id-from" = %from,
            "cluster-id" = %shared.cluster,
            "ignored streaming request; ID mismatch"
        );
        return refuse(StatusCode::PRECONDITION_FAILED, "to field mismatch");
    }

    Ok(ReplyBody::stream(peer.attach(kind)))
}
