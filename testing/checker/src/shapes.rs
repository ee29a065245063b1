//! The shapes of a transaction: generates each, and counts those that were executed.
//!
//! Random generators reach some shapes rarely or never, such as a write in only the `failure` branch.
//! The shapes are therefore listed, so that no count depends on a seed.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseOp, TxnRequest,
    TxnResponse,
};

use crate::key_cache::{RESULTS, TARGETS};

/// The value of a key before its transaction.
const INITIAL_VALUE: &[u8] = b"initial";
/// The number of keys that one transaction creates. It is below the default `--max-txn-ops`.
const BATCH_KEYS: usize = 100;

/// An operation other than a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs)]
pub enum Operation {
    Range,
    Put,
    Delete,
}

/// The whole content of a branch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Branch {
    /// No operation.
    Empty,
    /// One operation.
    Plain(Operation),
    /// A transaction whose only operation is in its `success` branch.
    NestedSuccess(Operation),
    /// A transaction whose only operation is in its `failure` branch.
    NestedFailure(Operation),
}

/// A form of transaction, and the branch that it takes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs, reason = "the fields are named as in the messages")]
pub enum Shape {
    /// A pair of branches.
    Branches { success: Branch, failure: Branch, succeeded: bool },
    /// A single compare.
    Compare { target: CompareTarget, result: CompareResult, succeeded: bool },
}

impl Shape {
    /// Every pair of branches and every kind of compare, each with both outcomes.
    #[must_use]
    pub fn all() -> Vec<Self> {
        let mut branches = vec![Branch::Empty];
        for operation in [Operation::Range, Operation::Put, Operation::Delete] {
            branches.push(Branch::Plain(operation));
            branches.push(Branch::NestedSuccess(operation));
            branches.push(Branch::NestedFailure(operation));
        }

        let mut all = Vec::new();
        for succeeded in [true, false] {
            for &success in &branches {
                for &failure in &branches {
                    all.push(Self::Branches { success, failure, succeeded });
                }
            }
            for target in TARGETS {
                for result in RESULTS {
                    all.push(Self::Compare { target, result, succeeded });
                }
            }
        }
        all
    }

    /// A transaction on `key`. A `Compare` shape has its outcome only if the key has its initial value.
    pub(crate) fn request(self, key: &Bytes, value: &Bytes) -> TxnRequest {
        match self {
            Self::Branches { success, failure, succeeded } => TxnRequest {
                compare: vec![constant(key, succeeded)],
                success: success.operations(key, value),
                failure: failure.operations(key, value),
            },
            Self::Compare { target, result, succeeded } => TxnRequest {
                compare: vec![compare(key, target, result, succeeded)],
                success: vec![Operation::Put.request(key, value)],
                failure: vec![Operation::Delete.request(key, value)],
            },
        }
    }
}

impl Operation {
    fn request(self, key: &Bytes, value: &Bytes) -> RequestOp {
        let key = key.clone();
        let request = match self {
            Self::Range => Request::RequestRange(RangeRequest { key, ..Default::default() }),
            Self::Put => {
                Request::RequestPut(PutRequest { key, value: value.clone(), ..Default::default() })
            }
            Self::Delete => {
                Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() })
            }
        };
        RequestOp { request: Some(request) }
    }
}

impl Branch {
    fn operations(self, key: &Bytes, value: &Bytes) -> Vec<RequestOp> {
        let nested = |operation: Operation, succeeded| {
            let mut txn = nest(&[succeeded], vec![operation.request(key, value)]);
            txn.compare.push(constant(key, succeeded));
            vec![RequestOp { request: Some(Request::RequestTxn(txn)) }]
        };
        match self {
            Self::Empty => Vec::new(),
            Self::Plain(operation) => vec![operation.request(key, value)],
            Self::NestedSuccess(operation) => nested(operation, true),
            Self::NestedFailure(operation) => nested(operation, false),
        }
    }

    /// `None` for a mixture of operations, in which one could hide the mishandling of another.
    fn of(operations: &[RequestOp]) -> Option<Self> {
        let only = match operations {
            [] => return Some(Self::Empty),
            [only] => only.request.as_ref()?,
            _ => return None,
        };
        match only {
            Request::RequestRange(_) => Some(Self::Plain(Operation::Range)),
            Request::RequestPut(_) => Some(Self::Plain(Operation::Put)),
            Request::RequestDeleteRange(_) => Some(Self::Plain(Operation::Delete)),
            Request::RequestTxn(txn) => match (Self::of(&txn.success)?, Self::of(&txn.failure)?) {
                (Self::Plain(operation), Self::Empty) => Some(Self::NestedSuccess(operation)),
                (Self::Empty, Self::Plain(operation)) => Some(Self::NestedFailure(operation)),
                _ => None,
            },
        }
    }
}

/// A compare whose outcome does not depend on the state of `key`.
fn constant(key: &Bytes, holds: bool) -> Compare {
    compare(key, CompareTarget::Version, CompareResult::Less, holds)
}

/// A compare with the given outcome, if `key` has its initial value.
fn compare(key: &Bytes, target: CompareTarget, result: CompareResult, holds: bool) -> Compare {
    let stored_to_operand = match (result, holds) {
        (CompareResult::Less, true) | (CompareResult::Equal, false) => Ordering::Less,
        (CompareResult::Greater | CompareResult::NotEqual, true) => Ordering::Greater,
        _ => Ordering::Equal,
    };
    let (number, value): (i64, &'static [u8]) = match stored_to_operand {
        Ordering::Less => (i64::MAX, b"z"),
        Ordering::Equal => (0, INITIAL_VALUE),
        Ordering::Greater => (-1, b"a"),
    };
    let operand = match target {
        CompareTarget::Version => TargetUnion::Version(number),
        CompareTarget::Create => TargetUnion::CreateRevision(number),
        CompareTarget::Mod => TargetUnion::ModRevision(number),
        CompareTarget::Lease => TargetUnion::Lease(number),
        CompareTarget::Value => TargetUnion::Value(value.into()),
    };

    // Only the revisions of a missing key are known in advance.
    let mut key = key.to_vec();
    if stored_to_operand.is_eq() && target != CompareTarget::Value {
        key.extend(b"/missing");
    }
    Compare {
        key: key.into(),
        target: target as i32,
        result: result as i32,
        target_union: Some(operand),
        range_end: Bytes::new(),
    }
}

/// The transactions that execute `shapes`, if they are sent in order. Each shape has its own key under
/// `prefix`, which an earlier transaction creates.
#[must_use]
pub fn requests(prefix: &str, shapes: &[Shape]) -> Vec<TxnRequest> {
    let keys: Vec<Bytes> = (0..shapes.len()).map(|it| format!("{prefix}{it}").into()).collect();
    let mut requests = Vec::new();
    for batch in keys.chunks(BATCH_KEYS) {
        let puts = batch.iter().map(|key| Operation::Put.request(key, &INITIAL_VALUE.into()));
        requests.push(TxnRequest { success: puts.collect(), ..TxnRequest::default() });
    }
    for (shape, key) in shapes.iter().zip(&keys) {
        requests.push(shape.request(key, &"changed".into()));
    }
    requests
}

/// How often each shape was executed.
#[derive(Clone, Debug, Default)]
pub struct ShapeCounts(BTreeMap<Shape, u64>);

impl ShapeCounts {
    /// Counts an executed transaction. `succeeded` is from its response.
    pub fn add(&mut self, txn: &TxnRequest, succeeded: bool) {
        let mut count = |shape| *self.0.entry(shape).or_default() += 1;
        if let Some(success) = Branch::of(&txn.success)
            && let Some(failure) = Branch::of(&txn.failure)
        {
            count(Shape::Branches { success, failure, succeeded });
        }
        if let [compare] = &txn.compare[..] {
            count(Shape::Compare { target: compare.target(), result: compare.result(), succeeded });
        }
    }

    /// The shapes that were never executed.
    #[must_use]
    pub fn missing(&self) -> Vec<Shape> {
        Shape::all().into_iter().filter(|shape| !self.0.contains_key(shape)).collect()
    }
}

/// Every path through one to three levels of transactions, outermost first. True is `success`.
#[must_use]
pub fn paths() -> Vec<Vec<bool>> {
    let mut paths = Vec::new();
    for depth in 1..=3 {
        for bits in 0..1 << depth {
            paths.push((0..depth).map(|level| (bits >> level) & 1 == 0).collect());
        }
    }
    paths
}

/// A transaction that has only `operations`, at the end of one of the [`paths`].
#[must_use]
pub fn nest(path: &[bool], mut operations: Vec<RequestOp>) -> TxnRequest {
    if path.len() > 1 {
        let inner = Request::RequestTxn(nest(&path[1..], operations));
        operations = vec![RequestOp { request: Some(inner) }];
    }
    if path[0] {
        TxnRequest { success: operations, ..TxnRequest::default() }
    } else {
        TxnRequest { failure: operations, ..TxnRequest::default() }
    }
}

/// The response of a transaction that took one of the [`paths`], and had one operation at its end.
#[must_use]
pub fn nest_response(path: &[bool], mut response: Response) -> TxnResponse {
    if path.len() > 1 {
        response = Response::ResponseTxn(nest_response(&path[1..], response));
    }
    let responses = vec![ResponseOp { response: Some(response) }];
    TxnResponse { header: None, succeeded: path[0], responses }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shape_is_missing_until_its_branch_is_taken() {
        let failure = Branch::NestedFailure(Operation::Delete);
        let shape = Shape::Branches { success: Branch::Empty, failure, succeeded: false };
        let txn = shape.request(&"key".into(), &"value".into());
        let mut counts = ShapeCounts::default();
        assert_eq!(counts.missing().len(), 2 * (10 * 10 + 5 * 4));

        counts.add(&txn, true);
        assert!(counts.missing().contains(&shape));
        counts.add(&txn, false);
        assert!(!counts.missing().contains(&shape));
    }
}
