//! What counting needs from a message: its first key, and how the member serves it.
//!
//! The functions take `dyn Any`. Inlined into a caller that knows the type, they reduce to one arm.

use std::any::Any;

use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{self as pb, TxnRequest};
use proto::oxetcd::v1::{ActivityDetailsRequest, ActivityRequest, ReportRequest, SelfCheckRequest};
use proto::{access, raw, v3electionpb, v3lockpb, varint};

/// What a unary call waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// A change of keys or leases, through the raft log.
    Write,
    /// A linearizable read, which needs a read index.
    Read,
    /// A lock or an election, which waits for other clients, or a check, which waits for silent
    /// peers. Its latency says nothing of the member.
    Blocking,
    /// Anything else. Its time is not broken down.
    Other,
}

/// The kind and the first key of a request.
#[inline(always)]
pub(crate) fn of_request(request: &dyn Any) -> (Kind, Option<&Bytes>) {
    let read = |is_serializable| {
        if is_serializable { Kind::Other } else { Kind::Read }
    };
    if let Some(put) = request.downcast_ref::<pb::PutRequest>() {
        (Kind::Write, Some(&put.key))
    } else if let Some(range) = request.downcast_ref::<pb::RangeRequest>() {
        (read(range.serializable), Some(&range.key))
    } else if let Some(delete) = request.downcast_ref::<pb::DeleteRangeRequest>() {
        (Kind::Write, Some(&delete.key))
    } else if let Some(txn) = request.downcast_ref::<TxnRequest>() {
        let kind = if has_write(txn) { Kind::Write } else { read(access::is_serializable(txn)) };
        (kind, first_key(txn))
    } else if let Some(watch) = request.downcast_ref::<pb::WatchRequest>() {
        match &watch.request_union {
            Some(RequestUnion::CreateRequest(create)) => (Kind::Other, Some(&create.key)),
            _ => (Kind::Other, None),
        }
    } else if let Some(lock) = request.downcast_ref::<v3lockpb::LockRequest>() {
        (Kind::Blocking, Some(&lock.name))
    } else if let Some(campaign) = request.downcast_ref::<v3electionpb::CampaignRequest>() {
        (Kind::Blocking, Some(&campaign.name))
    } else if let Some(unlock) = request.downcast_ref::<v3lockpb::UnlockRequest>() {
        (Kind::Write, Some(&unlock.key))
    } else if request.is::<pb::LeaseGrantRequest>()
        || request.is::<pb::LeaseRevokeRequest>()
        || request.is::<v3electionpb::ProclaimRequest>()
        || request.is::<v3electionpb::ResignRequest>()
    {
        (Kind::Write, None)
    } else if request.is::<ReportRequest>() || request.is::<SelfCheckRequest>() {
        (Kind::Blocking, None)
    } else {
        (Kind::Other, None)
    }
}

/// Whether the request reads the activity itself, as `etcdctl top` does every second.
#[inline(always)]
pub(crate) fn reads_activity(request: &dyn Any) -> bool {
    request.is::<ActivityRequest>() || request.is::<ActivityDetailsRequest>()
}

fn operations(txn: &TxnRequest) -> impl Iterator<Item = &Request> {
    txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref())
}

/// Only a nested transaction needs the full traversal, which allocates.
fn has_write(txn: &TxnRequest) -> bool {
    operations(txn).any(|operation| match operation {
        Request::RequestRange(_) => false,
        Request::RequestPut(_) | Request::RequestDeleteRange(_) => true,
        Request::RequestTxn(nested) => !access::is_read_only(nested),
    })
}

/// The key of the first operation that is not a transaction, or else of the first compare.
fn first_key(txn: &TxnRequest) -> Option<&Bytes> {
    let of_operation = operations(txn).find_map(|operation| match operation {
        Request::RequestRange(range) => Some(&range.key),
        Request::RequestPut(put) => Some(&put.key),
        Request::RequestDeleteRange(delete) => Some(&delete.key),
        Request::RequestTxn(_) => None,
    });
    of_operation.or(txn.compare.first().map(|compare| &compare.key))
}

/// The first key in a response of a stream with the buffer that holds it, and the number of events.
#[inline(always)]
pub(crate) fn of_response(response: &dyn Any) -> (Option<(&[u8], &Bytes)>, usize) {
    if let Some(watch) = response.downcast_ref::<raw::WatchResponse>() {
        let first = watch.events.first();
        (first.and_then(|event| Some((event_key(event)?, event))), watch.events.len())
    } else if let Some(chunk) = response.downcast_ref::<raw::RangeStreamResponse>() {
        let first = chunk.range_response.as_ref().and_then(|range| range.kvs.first());
        (first.and_then(|record| Some((leading_field(record, 1)?, record))), 0)
    } else {
        (None, 0)
    }
}

/// The key of an encoded event: field 1 of its field 2. Only a deletion begins with its type.
fn event_key(event: &[u8]) -> Option<&[u8]> {
    let event = event.strip_prefix(&[1 << 3, 1]).unwrap_or(event);
    leading_field(leading_field(event, 2)?, 1)
}

/// The content of a message's first field, if that is length-delimited and has this number.
fn leading_field(message: &[u8], number: u8) -> Option<&[u8]> {
    let mut rest = message.strip_prefix(&[(number << 3) | 2])?;
    let len = varint::take(&mut rest).ok()?;
    rest.get(..usize::try_from(len).ok()?)
}

#[cfg(test)]
mod tests {
    use checker::shapes::{nest, paths};

    use super::*;

    #[test]
    fn transaction_with_a_write_in_any_branch_counts_as_a_write() {
        for (request, kind) in [
            (Request::RequestRange(Default::default()), Kind::Read),
            (Request::RequestPut(Default::default()), Kind::Write),
            (Request::RequestDeleteRange(Default::default()), Kind::Write),
        ] {
            for path in paths() {
                let txn = nest(&path, vec![pb::RequestOp { request: Some(request.clone()) }]);
                assert_eq!(of_request(&txn).0, kind, "{txn:?}");
            }
        }
    }
}
