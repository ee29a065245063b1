//! Enumerates the key reads and writes of a request, at any depth of nested transactions.
//!
//! Authorization, quota, the overlap check, the read-only test and metrics all use this one
//! traversal, so that none of them can miss a field that names a key. It makes no access decisions
//! itself.
//!
//! Invariants: the traversal is iterative, so no nesting overflows the stack; it yields every field
//! of a request that names stored keys.

use bytes::Bytes;
use types::{KeyRange, LeaseId};

use crate::etcdserverpb::request_op::Request;
use crate::etcdserverpb::{
    Compare, DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest,
};

/// A request that reads or writes keys.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub enum Op<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    DeleteRange(&'a DeleteRangeRequest),
    Txn(&'a TxnRequest),
}

/// One read or write.
#[derive(Clone, Debug)]
pub struct Access<'a> {
    /// The kind of access.
    pub kind: Kind<'a>,
    /// The keys accessed.
    pub range: KeyRange,
    /// The number of enclosing transactions; 0 for a standalone request.
    pub txn_depth: usize,
}

/// How a range of keys is accessed.
#[derive(Clone, Copy, Debug)]
pub enum Kind<'a> {
    /// Keys are read.
    Range(&'a RangeRequest),
    /// Keys are compared.
    Compare(&'a Compare),
    /// A put or delete returns the previous key-values (`prev_kv`).
    PrevKv,
    /// A key is written. `ignore_value` and `ignore_lease` keep existing data without revealing it,
    /// so they do not count as reads.
    Put(&'a PutRequest),
    /// Keys are deleted.
    DeleteRange(&'a DeleteRangeRequest),
}

impl Access<'_> {
    /// Whether the access modifies state; otherwise it reveals state.
    #[must_use]
    pub const fn is_write(&self) -> bool {
        match self.kind {
            Kind::Put(_) | Kind::DeleteRange(_) => true,
            Kind::Range(_) | Kind::Compare(_) | Kind::PrevKv => false,
        }
    }

    /// The lease that a put attaches its key to, which must exist.
    #[must_use]
    pub fn lease(&self) -> Option<LeaseId> {
        match self.kind {
            Kind::Put(put) => Some(LeaseId(put.lease)).filter(|lease| lease.is_some()),
            _ => None,
        }
    }
}

/// One step of the traversal of a request.
#[derive(Clone, Debug)]
pub enum Step<'a> {
    /// A read or write.
    Access(Access<'a>),
    /// A transaction starts; its compares follow, then both branches.
    Txn(&'a TxnRequest),
    /// The operations of the innermost open transaction's `success` follow.
    Success,
    /// The operations of the innermost open transaction's `failure` follow.
    Failure,
    /// The innermost open transaction ends.
    End,
}

/// All steps of the traversal, in request order. An operation's own access comes before its
/// `prev_kv` access.
pub fn steps<'a>(op: impl Into<Op<'a>>) -> Steps<'a> {
    Steps { todo: vec![Todo::Op(op.into())], txn_depth: 0 }
}

/// Every read and write in the request, in both branches of each transaction.
pub fn accesses<'a>(op: impl Into<Op<'a>>) -> impl Iterator<Item = Access<'a>> {
    steps(op).filter_map(|step| match step {
        Step::Access(access) => Some(access),
        _ => None,
    })
}

/// Whether the request has no write in any branch.
pub fn is_read_only<'a>(op: impl Into<Op<'a>>) -> bool {
    accesses(op).all(|access| !access.is_write())
}

/// Whether a member may serve the request from its local state: a serializable range, or a
/// transaction of only such ranges. As in Go, a transaction with a nested one never qualifies.
/// Unlike in Go, neither does one with only compares, because nothing in it requests
/// serializability.
pub fn is_serializable<'a>(op: impl Into<Op<'a>>) -> bool {
    let mut transactions = 0;
    let mut ranges = 0;
    for step in steps(op) {
        match step {
            Step::Access(Access { kind: Kind::Range(range), .. }) if range.serializable => {
                ranges += 1
            }
            Step::Access(Access { kind: Kind::Range(_), .. }) => return false,
            Step::Access(access) if access.is_write() => return false,
            Step::Txn(_) if transactions > 0 => return false,
            Step::Txn(_) => transactions += 1,
            Step::Access(_) | Step::Success | Step::Failure | Step::End => {}
        }
    }
    ranges > 0
}

/// The largest total cost of any one path through the branches.
///
/// With the cost of a put, this is how Go's quota counts a transaction.
pub fn largest_cost<'a>(op: impl Into<Op<'a>>, cost: impl Fn(&Access<'a>) -> u64) -> u64 {
    /// The costs of an open transaction: its finished `success` branch, and the branch being
    /// summed.
    struct Branches {
        success: u64,
        current: u64,
    }

    // The first element stands for the whole request, and collects the result.
    let mut open = vec![Branches { success: 0, current: 0 }];
    for step in steps(op) {
        let top = open.last_mut().expect("the outermost is never closed");
        match step {
            Step::Access(access) => top.current += cost(&access),
            Step::Txn(_) => open.push(Branches { success: 0, current: 0 }),
            Step::Success => {}
            Step::Failure => top.success = std::mem::take(&mut top.current),
            Step::End => {
                let largest = top.success.max(top.current);
                open.pop();
                open.last_mut().expect("the outermost is never closed").current += largest;
            }
        }
    }
    open[0].current
}

/// The iterator that [`steps`] returns.
#[derive(Clone, Debug)]
pub struct Steps<'a> {
    /// The stack of remaining work; the next item is last.
    todo: Vec<Todo<'a>>,
    /// The number of open transactions.
    txn_depth: usize,
}

#[derive(Clone, Debug)]
enum Todo<'a> {
    Op(Op<'a>),
    PrevKv { key: &'a Bytes, range_end: Bytes },
    Compares(&'a [Compare]),
    Ops(&'a [RequestOp]),
    Emit(Step<'a>),
}

impl<'a> Iterator for Steps<'a> {
    type Item = Step<'a>;

    fn next(&mut self) -> Option<Step<'a>> {
        loop {
            let step = match self.todo.pop()? {
                Todo::Emit(step) => {
                    self.txn_depth -= usize::from(matches!(step, Step::End));
                    Some(step)
                }
                Todo::Op(op) => Some(self.begin(op)),
                Todo::PrevKv { key, range_end } => Some(self.access(Kind::PrevKv, key, &range_end)),
                Todo::Compares(compares) => self.compare(compares),
                Todo::Ops(ops) => {
                    self.descend(ops);
                    None
                }
            };
            if step.is_some() {
                return step;
            }
        }
    }
}

impl<'a> Steps<'a> {
    /// Returns the first step of an operation, and pushes its other steps.
    fn begin(&mut self, op: Op<'a>) -> Step<'a> {
        match op {
            Op::Range(range) => self.access(Kind::Range(range), &range.key, &range.range_end),
            Op::Put(put) => {
                if put.prev_kv {
                    self.todo.push(Todo::PrevKv { key: &put.key, range_end: Bytes::new() });
                }
                self.access(Kind::Put(put), &put.key, &Bytes::new())
            }
            Op::DeleteRange(delete) => {
                if delete.prev_kv {
                    let range_end = delete.range_end.clone();
                    self.todo.push(Todo::PrevKv { key: &delete.key, range_end });
                }
                self.access(Kind::DeleteRange(delete), &delete.key, &delete.range_end)
            }
            Op::Txn(txn) => {
                // `todo` is a stack, so these run from the last to the first.
                self.todo.extend([
                    Todo::Emit(Step::End),
                    Todo::Ops(&txn.failure),
                    Todo::Emit(Step::Failure),
                    Todo::Ops(&txn.success),
                    Todo::Emit(Step::Success),
                    Todo::Compares(&txn.compare),
                ]);
                self.txn_depth += 1;
                Step::Txn(txn)
            }
        }
    }

    fn compare(&mut self, compares: &'a [Compare]) -> Option<Step<'a>> {
        let (first, rest) = compares.split_first()?;
        self.todo.push(Todo::Compares(rest));
        Some(self.access(Kind::Compare(first), &first.key, &first.range_end))
    }

    fn descend(&mut self, ops: &'a [RequestOp]) {
        let Some((first, rest)) = ops.split_first() else { return };
        self.todo.push(Todo::Ops(rest));
        self.todo.extend(Op::of(first).map(Todo::Op));
    }

    fn access(&self, kind: Kind<'a>, key: &Bytes, range_end: &Bytes) -> Step<'a> {
        let range = KeyRange::parse(key.clone(), range_end.clone());
        Step::Access(Access { kind, range, txn_depth: self.txn_depth })
    }
}

impl<'a> Op<'a> {
    /// Converts a transaction's operation; `None` if no request is set in it.
    #[must_use]
    pub fn of(op: &'a RequestOp) -> Option<Self> {
        op.request.as_ref().map(|request| match request {
            Request::RequestRange(range) => Self::Range(range),
            Request::RequestPut(put) => Self::Put(put),
            Request::RequestDeleteRange(delete) => Self::DeleteRange(delete),
            Request::RequestTxn(txn) => Self::Txn(txn),
        })
    }

    /// The key-value request in a raft log entry, if it has one.
    #[must_use]
    pub fn in_entry(request: &'a InternalRaftRequest) -> Option<Self> {
        let InternalRaftRequest { range, put, delete_range, txn, .. } = request;
        range
            .as_ref()
            .map(Self::Range)
            .or_else(|| put.as_ref().map(Self::Put))
            .or_else(|| delete_range.as_ref().map(Self::DeleteRange))
            .or_else(|| txn.as_ref().map(Self::Txn))
    }
}

impl<'a> From<&'a RangeRequest> for Op<'a> {
    fn from(range: &'a RangeRequest) -> Self {
        Self::Range(range)
    }
}

impl<'a> From<&'a PutRequest> for Op<'a> {
    fn from(put: &'a PutRequest) -> Self {
        Self::Put(put)
    }
}

impl<'a> From<&'a DeleteRangeRequest> for Op<'a> {
    fn from(delete: &'a DeleteRangeRequest) -> Self {
        Self::DeleteRange(delete)
    }
}

impl<'a> From<&'a TxnRequest> for Op<'a> {
    fn from(txn: &'a TxnRequest) -> Self {
        Self::Txn(txn)
    }
}

#[cfg(test)]
#[path = "access_test.rs"]
mod tests;
