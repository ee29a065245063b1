//! The server side of the peer endpoints (`docs/formats/peer.md`): matches the route, decodes the
//! request, calls a [`Handler`] and encodes the response.

use bytes::Bytes;
use membership::Member;
use prost::Message;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb as pb;
use proto::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use types::{Index, LeaseId, MemberId};

use super::deadlines::DeadlinesRequest;
use super::digest::DigestRequest;
use super::handler::{Handler, LeaseError, RepairError};
use super::repair::{BUSY, CopyKind};
use super::routes::{
    CHUNKS, COPIES, DEADLINES, DIGEST, DOWNGRADE_ENABLED, ENTRIES, HASH_KV, JSON, LEASES,
    LEASES_INTERNAL, MEMBERS, PROMOTE, PROTOBUF, RANK, SPACE, TEXT, VERSION, method, route,
};
use super::transport::{PeerRequest, PeerResponse};

/// Serves one request.
pub(crate) async fn serve(handler: &impl Handler, request: PeerRequest) -> PeerResponse {
    let Some(route) = route(&request.path) else { return text(404, "404 page not found") };
    if method(route) != Some(request.method) {
        return text(405, "Method Not Allowed");
    }
    // What follows a prefix route.
    let argument = &request.path[route.len()..];
    let response = match route {
        MEMBERS => json(format!("{}\n", Member::list_to_json(handler.view().cluster.members()))),
        VERSION => serve_version(handler),
        DOWNGRADE_ENABLED => serve_downgrade(handler).await,
        SPACE => ok(Some(TEXT), handler.disk_space().encode()),
        RANK => protobuf(&handler.rank()),
        PROMOTE => serve_promote(handler, argument, &request).await,
        HASH_KV => serve_hash_kv(handler, &request).await,
        LEASES => serve_renewal(handler, &request).await,
        LEASES_INTERNAL => serve_time_to_live(handler, &request).await,
        DIGEST => serve_digest(handler, &request).await,
        DEADLINES => serve_deadlines(handler, &request).await,
        COPIES => serve_copy(handler, &request).await,
        CHUNKS => serve_chunk(handler, argument).await,
        ENTRIES => serve_entry(handler, argument, &request).await,
        _ => unreachable!("{route} has no handler"),
    };
    // As in Go, only some responses carry the cluster ID.
    let has_cluster_id = match route {
        VERSION | LEASES | LEASES_INTERNAL => false,
        HASH_KV => response.status == 200,
        _ => true,
    };
    PeerResponse { cluster: has_cluster_id.then(|| handler.cluster_id()), ..response }
}

fn serve_version(handler: &impl Handler) -> PeerResponse {
    let cluster = handler.view().cluster.version();
    let cluster = cluster.map_or_else(|| "not_decided".to_owned(), |known| known.to_string());
    let (server, storage) = handler.versions();
    json(format!(r#"{{"etcdserver":"{server}","etcdcluster":"{cluster}","storage":"{storage}"}}"#))
}

async fn serve_downgrade(handler: &impl Handler) -> PeerResponse {
    match handler.is_downgrade_enabled().await {
        Ok(enabled) => ok(Some("text/plain"), enabled.to_string()),
        Err(error) => text(500, &format!("failed linearized read: {}", error.message)),
    }
}

async fn serve_promote(handler: &impl Handler, id: &str, request: &PeerRequest) -> PeerResponse {
    let Ok(id) = id.parse().map(MemberId) else {
        return text(404, &format!("member {id} not found in cluster"));
    };
    match handler.promote(id, request.token.as_deref()).await {
        Ok(members) => json(format!("{}\n", Member::list_to_json(&members))),
        Err(error) => {
            tracing::warn!("member-id" = %id, %error, "failed to promote a member");
            promotion_error(&error)
        }
    }
}

async fn serve_hash_kv(handler: &impl Handler, request: &PeerRequest) -> PeerResponse {
    if request.cluster.is_some_and(|cluster| cluster != handler.cluster_id()) {
        return text(412, "cluster ID mismatch");
    }
    let revision = match serde_json::from_slice(&body(request)) {
        Ok(serde_json::Value::Object(fields)) => match fields.get("revision") {
            None => Some(0),
            Some(number) => number.as_i64(),
        },
        _ => None,
    };
    let Some(revision) = revision else { return text(400, "error unmarshalling request") };
    let now = handler.view().read.revision();
    match handler.hash_kv(revision).await {
        Ok(hash) => json(format!(
            r#"{{"header":{{"revision":{now}}},"hash":{},"compact_revision":{},"hash_revision":{}}}"#,
            hash.hash, hash.compact_revision, hash.revision
        )),
        Err(error) => text(400, &error.message),
    }
}

async fn serve_renewal(handler: &impl Handler, request: &PeerRequest) -> PeerResponse {
    let Ok(request) = pb::LeaseKeepAliveRequest::decode(body(request)) else {
        return text(400, "error unmarshalling request");
    };
    match handler.renew_lease(LeaseId(request.id)).await {
        Ok(ttl) => protobuf(&pb::LeaseKeepAliveResponse { header: None, id: request.id, ttl }),
        Err(error) => lease_error(&error, 400),
    }
}

async fn serve_time_to_live(handler: &impl Handler, request: &PeerRequest) -> PeerResponse {
    let request = LeaseInternalRequest::decode(body(request));
    let request = request.ok().and_then(|request| request.lease_time_to_live_request);
    let Some(request) = request else { return text(400, "error unmarshalling request") };
    match handler.lease_time_to_live(&request).await {
        Ok(response) => {
            let header = Some(pb::ResponseHeader::default());
            let response = pb::LeaseTimeToLiveResponse { header, ..response };
            protobuf(&LeaseInternalResponse { lease_time_to_live_response: Some(response) })
        }
        Err(error) => lease_error(&error, 500),
    }
}

async fn serve_digest(handler: &impl Handler, request: &PeerRequest) -> PeerResponse {
    if request.cluster != Some(handler.cluster_id()) {
        return text(412, "cluster ID mismatch");
    }
    match DigestRequest::decode(body(request)) {
        Ok(request) => protobuf(&handler.digest(request).await),
        Err(_) => text(400, "error unmarshalling request"),
    }
}

async fn serve_deadlines(handler: &impl Handler, request: &PeerRequest) -> PeerResponse {
    match DeadlinesRequest::decode(body(request)) {
        _ if request.cluster != Some(handler.cluster_id()) => text(412, "cluster ID mismatch"),
        Ok(request) => protobuf(&handler.deadlines(request).await),
        Err(_) => text(400, "error unmarshalling request"),
    }
}

async fn serve_copy(handler: &impl Handler, request: &PeerRequest) -> PeerResponse {
    if request.cluster != Some(handler.cluster_id()) {
        return text(412, "cluster ID mismatch");
    }
    let Some((kind, requester)) = CopyKind::decode(&body(request)) else {
        return text(400, "invalid body");
    };
    match handler.begin_copy(kind, requester).await {
        Ok(copy) => ok(None, copy.encode()),
        Err(error) => repair_error(&error, "no such copy"),
    }
}

/// `argument` is `<copy ID in hex>/<offset>`.
async fn serve_chunk(handler: &impl Handler, argument: &str) -> PeerResponse {
    let numbers = argument.split_once('/').and_then(|(copy, offset)| {
        Some((u64::from_str_radix(copy, 16).ok()?, offset.parse::<u64>().ok()?))
    });
    let Some((copy, offset)) = numbers else { return text(400, "invalid path") };
    match handler.read_chunk(copy, offset).await {
        Ok(chunk) => ok(None, chunk),
        Err(error) => repair_error(&error, "no such copy"),
    }
}

async fn serve_entry(handler: &impl Handler, index: &str, request: &PeerRequest) -> PeerResponse {
    if request.cluster != Some(handler.cluster_id()) {
        return text(412, "cluster ID mismatch");
    }
    let Ok(index) = index.parse().map(Index) else { return text(400, "invalid path") };
    match handler.committed_entry(index).await {
        Ok(entry) => {
            let mut body = Vec::with_capacity(entry.encoded_len());
            entry.encode(&mut body);
            ok(None, body)
        }
        Err(error) => repair_error(&error, "no such entry"),
    }
}

fn repair_error(error: &RepairError, not_found: &str) -> PeerResponse {
    match error {
        RepairError::Busy => text(BUSY, "another member is fetching a copy"),
        RepairError::NotFound => text(404, not_found),
        RepairError::Unavailable(reason) => text(503, reason),
        RepairError::Unreadable(reason) => text(500, reason),
    }
}

fn body(request: &PeerRequest) -> Bytes {
    request.body.as_ref().map(|(_, body)| body.clone()).unwrap_or_default()
}

fn promotion_error(error: &Status) -> PeerResponse {
    let is = |known: EtcdError| *error == known.into();
    if is(EtcdError::MemberNotFound) {
        text(404, &membership::Error::IdNotFound.to_string())
    } else if is(EtcdError::MemberNotLearner) {
        text(412, &membership::Error::NotLearner.to_string())
    } else if is(EtcdError::LearnerNotReady) {
        text(412, EtcdError::LearnerNotReady.text())
    } else {
        let body = Bytes::from_static(br#"{"message":"Internal Server Error"}"#);
        PeerResponse { status: 500, content_type: Some(JSON), body, ..PeerResponse::default() }
    }
}

/// `demoted` is the HTTP status to use if this member is not the leader.
fn lease_error(error: &LeaseError, demoted: u16) -> PeerResponse {
    match error {
        LeaseError::NotFound => text(404, "lease not found"),
        LeaseError::NotPrimary => text(demoted, EtcdError::NotPrimaryLessor.text()),
        LeaseError::Status(status) if *status == EtcdError::TimeoutWaitAppliedIndex.into() => {
            text(408, "waiting for node to catch up its applied index has timed out")
        }
        LeaseError::Status(status) => text(demoted, &status.message),
    }
}

fn text(status: u16, line: &str) -> PeerResponse {
    let body = Bytes::from(format!("{line}\n"));
    PeerResponse { status, content_type: Some(TEXT), body, ..PeerResponse::default() }
}

fn ok(content_type: Option<&'static str>, body: impl Into<Bytes>) -> PeerResponse {
    PeerResponse { status: 200, content_type, body: body.into(), ..PeerResponse::default() }
}

fn json(body: String) -> PeerResponse {
    ok(Some(JSON), body)
}

fn protobuf(message: &impl Message) -> PeerResponse {
    ok(Some(PROTOBUF), message.encode_to_vec())
}
