//! `etcdserverpb.KV`.
//!
//! Read-only requests are served from a view. All others are proposed, once they have passed the
//! [checks of a write](crate::write).

mod range_stream;

pub(crate) use self::range_stream::open as range_stream;

use std::sync::Arc;

use apply::{NestedCost, Response};
use env::Monotonic;
use node::{ApplyResult, ReadKind, Slow};
use prost::Message;
use proto::access::{Op, is_read_only, is_serializable};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use proto::raw;
use proto::redacted::Redacted;
use telemetry::OnAbandon;

use crate::Server;
use crate::authorize::Principal;
use crate::large_response::Outcome;
use crate::read::{Query, read_error};
use crate::write::Write;
use service::stream::Boxed;
use service::{Error, Read, Reply, Rule, check};

pub(crate) async fn range(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::RangeRequest,
) -> Result<Reply<raw::RangeResponse>, Error> {
    // The RPC's rule admits a learner, which serves only serializable reads.
    if !request.serializable {
        server.check_member(principal.caller, Rule::Keys)?;
    }
    check::range(&request)?;

    let start = server.node.now();
    let request = Arc::new(request);
    let abandoned = OnAbandon::new(|| count_abandoned(server, ReadKind::Range, start, &*request));
    let response = read_range(server, principal, &request).await;
    abandoned.disarm();

    // Kubernetes reads a missing key to learn the revision, and then waits until its watch has
    // reached it. The hub sends that watch a progress notification (see `watch::Probes`).
    if let Ok(Outcome::Whole(raw::RangeResponse { header: Some(header), count: 0, .. }, _)) =
        &response
        && !request.serializable
        && request.range_end.is_empty()
        && let Some(connection) = principal.caller.connection
    {
        server.node.record_watch_probe(connection, request.key.clone(), header.revision);
    }

    let took = server.node.now().since(start);
    server.node.metrics().requests.read(ReadKind::Range, took, response.is_ok(), || Slow {
        request: request.redacted(),
        response: response.as_ref().map(summarize_range).unwrap_or_default(),
        error: response.as_ref().err().map(|error| error.message.to_string()),
    });
    Ok(server.reply(principal.caller, response?))
}

/// Summarizes the response to a range for the slow-request warning.
fn summarize_range(outcome: &Outcome<raw::RangeResponse>) -> String {
    let (count, bytes) = match outcome {
        Outcome::Whole(response, _) => (response.kvs.len(), response.encoded_len()),
        Outcome::Large(large, ..) => (large.range_keys.iter().sum(), large.encoded_len()),
    };
    format!("range_response_count:{count} size:{bytes}")
}

/// Records a read whose client has left as failed, and warns if it was slow.
#[cold]
fn count_abandoned(server: &Server, kind: ReadKind, start: Monotonic, request: &impl Redacted) {
    let is_ok = false;
    server.node.metrics().requests.read(kind, server.node.now().since(start), is_ok, || Slow {
        request: request.redacted(),
        response: String::new(),
        error: Some("context canceled".to_owned()),
    });
}

async fn read_range(
    server: &Server,
    principal: &Principal<'_>,
    request: &Arc<pb::RangeRequest>,
) -> Result<Outcome<raw::RangeResponse>, Error> {
    let refreshed =
        if request.serializable { None } else { Some(server.linearize(principal).await?) };
    server.read(refreshed.as_ref().unwrap_or(principal), request).await
}

pub(crate) async fn put(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::PutRequest,
) -> Result<Reply<raw::PutResponse>, Error> {
    check::put(&request)?;
    let mut checked = server.check_write(principal, Write::Keys(Op::Put(&request))).await?;

    let request = InternalRaftRequest { put: Some(request), ..InternalRaftRequest::default() };
    let result = checked.propose(request).await;
    let ApplyResult { response, index, .. } = checked.finish(result)?;

    principal.note_applied(index);
    let Response::Put(mut response) = response else {
        return complete(server, principal, response).await;
    };
    server.fill_header(&mut response.header, &server.node.view());
    Ok(response.into())
}

pub(crate) async fn delete_range(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::DeleteRangeRequest,
) -> Result<Reply<raw::DeleteRangeResponse>, Error> {
    check::delete_range(&request)?;
    let write = Write::Keys(Op::DeleteRange(&request));
    let mut checked = server.check_write(principal, write).await?;

    let request =
        InternalRaftRequest { delete_range: Some(request), ..InternalRaftRequest::default() };
    let result = checked.propose(request).await;
    let ApplyResult { response, index, .. } = checked.finish(result)?;

    principal.note_applied(index);
    let Response::DeleteRange(mut response) = response else {
        return complete(server, principal, response).await;
    };
    server.fill_header(&mut response.header, &server.node.view());
    Ok(response.into())
}

pub(crate) async fn txn(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::TxnRequest,
) -> Result<Reply<raw::TxnResponse>, Error> {
    check::txn(&request, server.settings.txn_ops_max)?;
    // Only puts have a cost, which is quicker to find than a write.
    if apply::txn_cost(&request, NestedCost::Counted) == 0 && is_read_only(&request) {
        return read_txn(server, principal, request).await;
    }
    let mut checked = server.check_write(principal, Write::Keys(Op::Txn(&request))).await?;

    let request = InternalRaftRequest { txn: Some(request), ..InternalRaftRequest::default() };
    let result = checked.propose(request).await;
    let ApplyResult { response, index, .. } = checked.finish(result)?;

    principal.note_applied(index);
    let Response::Txn(mut response) = response else {
        return complete(server, principal, response).await;
    };
    server.fill_header(&mut response.header, &server.node.view());
    Ok(response.into())
}

/// Completes the response to a write that apply has left as a draft. Boxed, because few are.
fn complete<'a, T: Send + 'static>(
    server: &'a Server,
    principal: &'a Principal<'a>,
    response: Response,
) -> Boxed<'a, Result<Reply<T>, Error>> {
    let Response::Draft(draft) = response else { unreachable!("{response:?}") };
    Box::pin(async move {
        lend::leave().await;
        server.complete(principal.caller, draft).await
    })
}

async fn read_txn(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::TxnRequest,
) -> Result<Reply<raw::TxnResponse>, Error> {
    let refreshed =
        if is_serializable(&request) { None } else { Some(server.linearize(principal).await?) };
    let principal = refreshed.as_ref().unwrap_or(principal);

    // As in Go, the wait for the read index is not part of the measured time.
    let start = server.node.now();
    let request = Arc::new(request);
    let abandoned = OnAbandon::new(|| count_abandoned(server, ReadKind::Txn, start, &*request));
    let response = server.read(principal, &request).await;
    abandoned.disarm();

    let took = server.node.now().since(start);
    server.node.metrics().requests.read(ReadKind::Txn, took, response.is_ok(), || Slow {
        request: request.redacted(),
        response: response.as_ref().map(summarize_txn).unwrap_or_default(),
        error: response.as_ref().err().map(|error| error.message.to_string()),
    });

    if let (Some(call), Ok(outcome)) = (&principal.caller.audit, &response) {
        call.describe(|fields| match outcome {
            Outcome::Whole(response, _) => fields.executed_txn(response),
            Outcome::Large(large, ..) => {
                let succeeded = large.succeeded;
                fields.executed_txn(&raw::TxnResponse { succeeded, ..Default::default() });
            }
        });
    }
    Ok(server.reply(principal.caller, response?))
}

/// Summarizes the response to a read-only transaction for the slow-request warning.
fn summarize_txn(outcome: &Outcome<raw::TxnResponse>) -> String {
    let (counts, bytes) = match outcome {
        Outcome::Whole(response, _) => {
            let counts = response.responses.iter().filter_map(|op| match op.response.as_ref()? {
                raw::Response::ResponseRange(range) => Some(range.kvs.len()),
                _ => None,
            });
            (counts.collect(), response.encoded_len())
        }
        Outcome::Large(large, ..) => (large.range_keys.clone(), large.encoded_len()),
    };
    let counts: Vec<_> =
        counts.iter().map(|count| format!("range_response_count:{count}")).collect();
    format!("responses:<{}> size:{bytes}", counts.join(" "))
}

pub(crate) async fn compact(
    server: &Server,
    principal: &Principal<'_>,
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
            // A member whose disk hangs can still get a read index, but must fail its health check.
            if server.node.is_wal_stalled() {
                let reason = "etcdserver: the WAL's disk does not respond";
                return Err(Error::new(proto::error::Code::Unavailable, reason));
            }
            server.node.linearize().await?;
        }
        let response = server.timed(ReadKind::Range, || request.whole(&server.node.view().read));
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
