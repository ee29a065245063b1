//! Stateless validation of requests (etcd `server/etcdserver/api/v3rpc/key.go`).

use proto::error::Error as EtcdError;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

use crate::overlap;
pub use crate::txn_count::encoded_txn;
use crate::txn_count::too_many_ops;

type Checked = Result<(), EtcdError>;

/// Validates a range request.
///
/// # Errors
/// If the key is empty or a sort option is unknown.
pub fn range(request: &RangeRequest) -> Checked {
    if request.key.is_empty() {
        return Err(EtcdError::EmptyKey);
    }
    if SortOrder::try_from(request.sort_order).is_err()
        || SortTarget::try_from(request.sort_target).is_err()
    {
        return Err(EtcdError::InvalidSortOption);
    }
    Ok(())
}

/// Validates a `RangeStream` request, which must be in key order and have no revision filters.
///
/// # Errors
/// As [`range`], or if the request has another sort order or a revision filter.
pub fn range_stream(request: &RangeRequest) -> Checked {
    range(request)?;

    // Ascending by key is the default order.
    let default_order = match request.sort_order() {
        SortOrder::None => true,
        SortOrder::Ascend => request.sort_target() == SortTarget::Key,
        SortOrder::Descend => false,
    };
    if !default_order {
        return Err(EtcdError::RangeStreamSortOrder);
    }

    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    if filters.iter().any(|filter| *filter != 0) {
        return Err(EtcdError::RangeStreamRevisionFilter);
    }
    Ok(())
}

/// Validates a put request.
///
/// # Errors
/// If the key is empty, or a value or lease is both given and ignored.
pub fn put(request: &PutRequest) -> Checked {
    if request.key.is_empty() {
        return Err(EtcdError::EmptyKey);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(EtcdError::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(EtcdError::LeaseProvided);
    }
    Ok(())
}

/// Validates a delete request.
///
/// # Errors
/// If the key is empty.
pub fn delete_range(request: &DeleteRangeRequest) -> Checked {
    if request.key.is_empty() { Err(EtcdError::EmptyKey) } else { Ok(()) }
}

/// Validates a transaction and all nested ones; `ops_max` is `--max-txn-ops`.
///
/// # Errors
/// The first violation. Overlapping writes are checked last.
pub fn txn(request: &TxnRequest, ops_max: usize) -> Checked {
    txn_ops(request, ops_max)?;
    overlap::check(&request.success)?;
    overlap::check(&request.failure)
}

/// Nested transactions get only the operation budget that their parent leaves, which bounds the
/// recursion here and in all later stages.
fn txn_ops(request: &TxnRequest, ops_max: usize) -> Checked {
    let lists = [request.compare.len(), request.success.len(), request.failure.len()];
    let ops = lists.into_iter().max().unwrap_or(0);
    let Some(left) = ops_max.checked_sub(ops) else { return Err(too_many_ops()) };
    if request.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(EtcdError::EmptyKey);
    }
    request.success.iter().chain(&request.failure).try_for_each(|op| request_op(op, left))
}

fn request_op(op: &RequestOp, ops_max: usize) -> Checked {
    match &op.request {
        Some(Request::RequestRange(request)) => range(request),
        Some(Request::RequestPut(request)) => put(request),
        Some(Request::RequestDeleteRange(request)) => delete_range(request),
        Some(Request::RequestTxn(request)) => txn_ops(request, ops_max),
        None => Err(EtcdError::KeyNotFound),
    }
}

#[cfg(test)]
#[path = "check_test.rs"]
mod tests;
