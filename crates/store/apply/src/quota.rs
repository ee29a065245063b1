//! What a request costs against `--quota-backend-bytes` (etcd `server/storage/quota.go`).
//!
//! Members may differ in their quotas and sizes. So at apply time, the quota only raises the
//! alarm. It changes neither the state nor the response.

use proto::access::{self, Access, Kind, Op};
use proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};

const LEASE_COST: u64 = 64;
const KEY_COST: u64 = 256;

/// The limit on the database size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Quota {
    /// No limit.
    Unlimited,
    /// The size must stay below this many bytes.
    Bytes(u64),
}

/// How the operations of nested transactions are counted (`docs/dev/formats/apply.md`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NestedCost {
    /// Like any other operation: from cluster version 3.6 on, and always at proposal time.
    Counted,
    /// Not counted: below cluster version 3.6.
    Free,
}

impl Quota {
    /// The quota in bytes, or 0 if unlimited.
    #[must_use]
    pub const fn bytes(self) -> u64 {
        match self {
            Self::Unlimited => 0,
            Self::Bytes(bytes) => bytes,
        }
    }

    /// Whether a database of `size` bytes has room for a request of this cost. A request of cost 0
    /// always fits.
    #[must_use]
    pub const fn has_room(self, size: u64, cost: u64) -> bool {
        match self {
            Self::Unlimited => true,
            Self::Bytes(bytes) => cost == 0 || size.saturating_add(cost) < bytes,
        }
    }
}

/// The cost of a put in bytes: its key and value plus a fixed overhead.
#[must_use]
pub fn put_cost(put: &PutRequest) -> u64 {
    KEY_COST + put.key.len() as u64 + put.value.len() as u64
}

/// The cost of a transaction in bytes: that of its more expensive branch.
#[must_use]
pub fn txn_cost(txn: &TxnRequest, nested: NestedCost) -> u64 {
    // Most transactions have no nested one, and need no traversal.
    if let (Some(success), Some(failure)) = (flat_cost(&txn.success), flat_cost(&txn.failure)) {
        return success.max(failure);
    }
    let is_counted = nested == NestedCost::Counted;
    env::planted!("quota-ignores-nested", is_counted = false);
    access::largest_cost(Op::Txn(txn), |access: &Access<'_>| match access.kind {
        Kind::Put(put) if is_counted || access.txn_depth <= 1 => put_cost(put),
        _ => 0,
    })
}

/// The cost of a branch; `None` if it has a nested transaction.
fn flat_cost(branch: &[RequestOp]) -> Option<u64> {
    let cost = |op| match op {
        Op::Put(put) => Some(put_cost(put)),
        Op::Range(_) | Op::DeleteRange(_) => Some(0),
        Op::Txn(_) => None,
    };
    branch.iter().filter_map(Op::of).map(cost).sum()
}

/// The cost of a lease grant in bytes.
#[must_use]
pub const fn lease_cost() -> u64 {
    LEASE_COST
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::request_op;

    use super::*;

    fn op(request: request_op::Request) -> RequestOp {
        RequestOp { request: Some(request) }
    }

    fn put(value: usize) -> RequestOp {
        let put = PutRequest {
            key: b"key".as_slice().into(),
            value: vec![0; value].into(),
            ..PutRequest::default()
        };
        op(request_op::Request::RequestPut(put))
    }

    fn txn(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> TxnRequest {
        TxnRequest { success, failure, ..TxnRequest::default() }
    }

    fn nested(inner: TxnRequest) -> RequestOp {
        op(request_op::Request::RequestTxn(inner))
    }

    #[test]
    fn transaction_costs_its_more_expensive_branch() {
        let both = txn(vec![put(10), put(20)], vec![put(1000)]);
        assert_eq!(txn_cost(&both, NestedCost::Counted), KEY_COST + 3 + 1000);
        assert_eq!(txn_cost(&txn(Vec::new(), Vec::new()), NestedCost::Counted), 0);
    }

    #[test]
    fn nested_puts_are_charged_only_when_counted() {
        let inner = txn(vec![put(500)], vec![put(700)]);
        let deeper = txn(vec![nested(txn(vec![nested(inner)], Vec::new()))], vec![put(20)]);
        assert_eq!(txn_cost(&deeper, NestedCost::Counted), KEY_COST + 3 + 700);
        assert_eq!(txn_cost(&deeper, NestedCost::Free), KEY_COST + 3 + 20);
    }
}
