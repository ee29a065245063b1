//! `etcdserverpb.KV`.
//!
//! Read-only requests are served from a view. All others are proposed, and their permissions are
//! checked during apply; those of a transaction also before it is proposed.

mod large_range;
mod range_stream;

pub(crate) use self::large_range::RESPONSE_BYTES_MAX;
pub(crate) use self::range_stream::open as range_stream;

use std::sync::Arc;

use apply::{NestedCost, Response};
use env::Monotonic;
use mvcc::{Counts, LargeRange, ReadView};
use node::{ApplyResult, ReadKind, Slow};
use prost::Message;
use proto::access::{is_read_only, is_serializable};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{self as pb, AlarmType, InternalRaftRequest};
use proto::raw;
use proto::redacted::Redacted;
use telemetry::OnAbandon;

use self::large_range::LargeResponse;
use crate::server::Server;
use crate::server::authorize::Principal;
use crate::server::read::{Allowance, Run, read_error};
use service::{Error, RangeReply, Read, Rule, check};

/// The result of a range request.
enum Ranged {
    Whole(raw::RangeResponse),
    Large(Box<LargeResponse>),
}

impl Ranged {
    const fn header(&mut self) -> &mut Option<pb::ResponseHeader> {
        match self {
            Self::Whole(response) => &mut response.header,
            Self::Large(large) => &mut large.range.header,
        }
    }

    /// The summary for the slow-request warning.
    fn summarize(&self) -> String {
        let (count, bytes) = match self {
            Self::Whole(response) => (response.kvs.len(), response.encoded_len()),
            Self::Large(large) => (large.range.keys(), large.range.encoded_len()),
        };
        format!("range_response_count:{count} size:{bytes}")
    }
}

pub(crate) async fn range(
    server: &Server,
    principal: &Principal,
    request: pb::RangeRequest,
) -> Result<raw::RangeResponse, Error> {
    let run: Run<_, _> = |view, request, _| read_one(view, request, None);
    match serve_range(server, principal, request, run).await? {
        Ranged::Whole(response) => Ok(response),
        Ranged::Large(_) => unreachable!("a range without a budget is read whole"),
    }
}

pub(crate) async fn range_chunked(
    server: &Server,
    principal: &Principal,
    request: pb::RangeRequest,
) -> Result<RangeReply, Error> {
    Ok(match serve_range(server, principal, request, read_one).await? {
        Ranged::Whole(response) => RangeReply::Whole(response),
        Ranged::Large(large) => RangeReply::Chunked(large.into_chunks(server)),
    })
}

async fn serve_range(
    server: &Server,
    principal: &Principal,
    request: pb::RangeRequest,
    run: Run<pb::RangeRequest, Ranged>,
) -> Result<Ranged, Error> {
    if !request.serializable {
        server.check_member(&principal.caller, Rule::Keys)?;
    }
    check::range(&request)?;
    let start = server.node.now();
    let request = Arc::new(request);
    let abandoned = OnAbandon::new(|| count_abandoned(server, ReadKind::Range, start, &*request));
    let mut response = read_range(server, principal, &request, run).await;
    abandoned.disarm();
    let took = server.node.now().since(start);
    server.node.metrics().requests.read(ReadKind::Range, took, response.is_ok(), || Slow {
        request: request.redacted(),
        response: response.as_ref().map_or_else(|_| String::new(), Ranged::summarize),
        error: response.as_ref().err().map(|error| error.message.to_string()),
    });
    if let Ok(response) = &mut response {
        server.fill_header(response.header());
    }
    response
}

/// Records a read whose client has left as failed, and warns if it was slow.
#[cold]
fn count_abandoned(server: &Server, kind: ReadKind, start: Monotonic, request: &impl Redacted) {
    server.node.metrics().requests.read(kind, server.node.now().since(start), false, || Slow {
        request: request.redacted(),
        response: String::new(),
        error: Some("context canceled".to_owned()),
    });
}

async fn read_range(
    server: &Server,
    principal: &Principal,
    request: &Arc<pb::RangeRequest>,
    run: Run<pb::RangeRequest, Ranged>,
) -> Result<Ranged, Error> {
    let refreshed = match request.serializable {
        true => None,
        false => Some(server.linearize(principal).await?),
    };
    server.read(refreshed.as_ref().unwrap_or(principal), ReadKind::Range, request, run).await
}

/// Reads a range, within the allowance if there is one. Also returns the operation counts for the
/// metrics.
fn read_one(
    view: &ReadView,
    request: &pb::RangeRequest,
    allowance: Option<Allowance>,
) -> mvcc::Result<(Ranged, Counts)> {
    let ranged = match allowance.filter(|_| LargeRange::supports(request)) {
        Some(allowance) => Ranged::Large(Box::new(LargeResponse::read(view, request, allowance)?)),
        None => Ranged::Whole(view.range(request)?),
    };
    Ok((ranged, Counts { ranges: 1, ..Counts::default() }))
}

pub(crate) async fn put(
    server: &Server,
    principal: &Principal,
    request: pb::PutRequest,
) -> Result<raw::PutResponse, Error> {
    server.check_quota(apply::put_cost(&request)).await?;
    check::put(&request)?;
    let request = InternalRaftRequest { put: Some(request), ..InternalRaftRequest::default() };
    let ApplyResult { response, index, .. } = server.propose(principal, request).await?;
    principal.note_applied(index);
    let Response::Put(mut response) = response else { unreachable!("{response:?}") };
    server.fill_header(&mut response.header);
    Ok(response)
}

pub(crate) async fn delete_range(
    server: &Server,
    principal: &Principal,
    request: pb::DeleteRangeRequest,
) -> Result<raw::DeleteRangeResponse, Error> {
    check::delete_range(&request)?;
    let request =
        InternalRaftRequest { delete_range: Some(request), ..InternalRaftRequest::default() };
    let ApplyResult { response, index, .. } = server.propose(principal, request).await?;
    principal.note_applied(index);
    let Response::DeleteRange(mut response) = response else { unreachable!("{response:?}") };
    server.fill_header(&mut response.header);
    Ok(response)
}

pub(crate) async fn txn(
    server: &Server,
    principal: &Principal,
    request: pb::TxnRequest,
) -> Result<raw::TxnResponse, Error> {
    server.check_quota(apply::txn_cost(&request, NestedCost::Counted)).await?;
    check::txn(&request, server.settings.txn_ops_max)?;
    let mut response = if is_read_only(&request) {
        read_txn(server, principal, request).await?
    } else {
        let refreshed = check_txn(server, principal, &request).await?;
        let request = InternalRaftRequest { txn: Some(request), ..InternalRaftRequest::default() };
        let ApplyResult { response, index, .. } =
            server.propose(refreshed.as_ref().unwrap_or(principal), request).await?;
        principal.note_applied(index);
        let Response::Txn(response) = response else { unreachable!("{response:?}") };
        response
    };
    server.fill_header(&mut response.header);
    Ok(response)
}

/// Rejects a transaction before proposing it if this member would reject it during apply while
/// other etcd patch releases would execute it, which would make their data diverge. Returns the
/// refreshed principal if the check needed a linearizable read.
async fn check_txn(
    server: &Server,
    principal: &Principal,
    txn: &pb::TxnRequest,
) -> Result<Option<Principal>, Error> {
    if refusal(server, principal, txn).is_none() {
        return Ok(None);
    }
    // The local state may be older than what the caller has seen.
    let principal = server.linearize(principal).await?;
    refusal(server, &principal, txn).map_or(Ok(Some(principal)), |refusal| Err(refusal.into()))
}

/// The error that applying the transaction would give, for the errors that etcd releases disagree
/// on.
fn refusal(server: &Server, principal: &Principal, txn: &pb::TxnRequest) -> Option<EtcdError> {
    let view = server.node.view();
    if view.alarms.is_active(AlarmType::Corrupt) {
        return None;
    }
    if view.alarms.is_active(AlarmType::Nospace) && apply::txn_cost(txn, NestedCost::Counted) > 0 {
        return Some(EtcdError::NoSpace);
    }
    let permitted = view.auth.check_op(&principal.identity, txn, |lease| view.leases.keys(lease));
    permitted.err().map(EtcdError::from)
}

async fn read_txn(
    server: &Server,
    principal: &Principal,
    request: pb::TxnRequest,
) -> Result<raw::TxnResponse, Error> {
    let refreshed = match is_serializable(&request) {
        true => None,
        false => Some(server.linearize(principal).await?),
    };
    let principal = refreshed.as_ref().unwrap_or(principal);
    // As in Go, the wait for the read index is not part of the measured time.
    let start = server.node.now();
    let request = Arc::new(request);
    let run: Run<pb::TxnRequest, _> =
        |view, request, _| view.txn(request).map(|applied| (applied.response, applied.counts));
    let abandoned = OnAbandon::new(|| count_abandoned(server, ReadKind::Txn, start, &*request));
    let response = server.read(principal, ReadKind::Txn, &request, run).await;
    abandoned.disarm();
    let took = server.node.now().since(start);
    server.node.metrics().requests.read(ReadKind::Txn, took, response.is_ok(), || Slow {
        request: request.redacted(),
        response: response.as_ref().map_or_else(|_| String::new(), summarize_txn),
        error: response.as_ref().err().map(|error| error.message.to_string()),
    });
    response
}

/// Summarizes the response to a read-only transaction for the slow-request warning.
fn summarize_txn(response: &raw::TxnResponse) -> String {
    let counts = response.responses.iter().filter_map(|op| match op.response.as_ref()? {
        raw::Response::ResponseRange(range) => {
            Some(format!("range_response_count:{}", range.kvs.len()))
        }
        _ => None,
    });
    let counts = counts.collect::<Vec<_>>().join(" ");
    format!("responses:<{counts}> size:{}", response.encoded_len())
}

pub(crate) async fn compact(
    server: &Server,
    principal: &Principal,
    request: pb::CompactionRequest,
) -> Result<pb::CompactionResponse, Error> {
    let pb::CompactionRequest { revision, physical } = request;
    let request =
        InternalRaftRequest { compaction: Some(request), ..InternalRaftRequest::default() };
    let outcome = server.propose(principal, request).await.map(drop);
    // As in Go, a repeated request waits too, so a client can wait for each member in turn.
    if physical && (outcome.is_ok() || outcome == Err(EtcdError::Compacted.into())) {
        server.node.maintenance().compacted(revision).await?;
    }
    outcome?;
    Ok(pb::CompactionResponse { header: server.header_now() })
}

/// Reads the empty key, which cannot exist, with root's permissions.
pub(crate) async fn try_read(server: &Server, read: Read) -> Result<(), Error> {
    let start = server.node.now();
    let request = pb::RangeRequest { limit: 1, keys_only: true, ..pb::RangeRequest::default() };
    let response = async {
        if read == Read::Linearizable {
            server.node.linearize().await?;
        }
        let response =
            server.timed(ReadKind::Range, || read_one(&server.node.view().read, &request, None));
        response.map(|_| ()).map_err(|error| read_error(&server.node, error))
    };
    let abandoned = OnAbandon::new(|| count_abandoned(server, ReadKind::Range, start, &request));
    let response = response.await;
    abandoned.disarm();
    let took = server.node.now().since(start);
    server.node.metrics().requests.read(ReadKind::Range, took, response.is_ok(), || Slow {
        request: request.redacted(),
        response: String::new(),
        error: response.as_ref().err().map(|error| error.message.to_string()),
    });
    response
}
