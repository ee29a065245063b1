//! Finds the accesses of a request, and then in its response those that were executed.

use bytes::Bytes;
use proto::access::{Kind, Op, accesses};
use proto::raw::{Response, TxnResponse};
use types::KeyRange;

/// An operation's position in a transaction.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    in_success: bool,
    index: usize,
}

/// A requested read or write.
pub(crate) struct Access {
    pub(crate) op: &'static str,
    pub(crate) range: KeyRange,
    /// Its position in each enclosing transaction, outermost first.
    pub(crate) path: Vec<Position>,
}

/// What became of an access.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Execution {
    /// It is in a branch that did not run.
    Skipped,
    /// It is a delete, which removed this many keys.
    Deleted(i64),
    Done,
}

impl Access {
    /// Copies the range, so that the request's buffer can be freed.
    pub(crate) fn new(op: &'static str, range: &KeyRange, path: &[Position]) -> Self {
        let [key, end] = [range.start(), range_end(range)].map(Bytes::copy_from_slice);
        Self { op, range: KeyRange::parse(key, end), path: path.to_vec() }
    }

    pub(crate) fn bytes(&self) -> usize {
        let keys = self.range.start().len() + range_end(&self.range).len();
        size_of::<Self>() + keys + size_of_val(&self.path[..])
    }

    /// An operation of a branch that ran counts as executed if the response leaves it out.
    pub(crate) fn execution(&self, mut txn: &TxnResponse) -> Execution {
        for position in &self.path {
            match txn.responses.get(position.index).and_then(|it| it.response.as_ref()) {
                _ if position.in_success != txn.succeeded => return Execution::Skipped,
                Some(Response::ResponseTxn(nested)) => txn = nested,
                Some(Response::ResponseDeleteRange(delete)) if self.op == "delete" => {
                    return Execution::Deleted(delete.deleted);
                }
                _ => break,
            }
        }
        Execution::Done
    }
}

/// The `range_end` of a request for `range`.
pub(crate) fn range_end(range: &KeyRange) -> &[u8] {
    let open_end: &[u8] = if matches!(range, KeyRange::Key(_)) { b"" } else { b"\0" };
    range.end().unwrap_or(open_end)
}

/// The branch of the outermost transaction; empty outside one.
pub(crate) fn branch(path: &[Position]) -> &'static str {
    path.first().map_or("", |it| if it.in_success { "success" } else { "failure" })
}

/// Takes the name, the keys and the path of an access.
type Visit<'a> = dyn FnMut(&'static str, &KeyRange, &[Position]) + 'a;

/// Visits each access of an operation at `path`. The decoder has bounded the nesting.
pub(crate) fn visit_all(op: Op<'_>, path: &mut Vec<Position>, visit: &mut Visit<'_>) {
    let Op::Txn(txn) = op else {
        for access in accesses(op) {
            visit(name(access.kind), &access.range, path);
        }
        return;
    };

    for (in_success, ops) in [(true, &txn.success), (false, &txn.failure)] {
        for (index, op) in ops.iter().enumerate() {
            let Some(op) = Op::of(op) else { continue };
            path.push(Position { in_success, index });
            visit_all(op, path, visit);
            path.pop();
        }
    }

    for compare in &txn.compare {
        visit("compare", &KeyRange::parse(compare.key.clone(), compare.range_end.clone()), path);
    }
}

const fn name(kind: Kind<'_>) -> &'static str {
    match kind {
        Kind::Range(_) | Kind::PrevKv => "get",
        Kind::Compare(_) => "compare",
        Kind::Put(_) => "put",
        Kind::DeleteRange(_) => "delete",
    }
}

#[cfg(test)]
mod tests {
    use checker::shapes::{nest, nest_response, paths};
    use proto::etcdserverpb::request_op::Request;
    use proto::etcdserverpb::{self as pb, response_op};

    use super::*;

    /// The only access of a transaction that has `request` at `path`.
    fn access_at(path: &[bool], request: Request) -> Access {
        let txn = nest(path, vec![pb::RequestOp { request: Some(request) }]);
        let mut found = Vec::new();
        visit_all(Op::Txn(&txn), &mut Vec::new(), &mut |op, range, path| {
            found.push(Access::new(op, range, path));
        });
        assert_eq!(found.len(), 1, "{txn:?}");
        found.remove(0)
    }

    #[test]
    fn access_in_any_branch_is_executed_only_if_that_branch_is_taken() {
        use Request::{RequestDeleteRange, RequestPut, RequestRange, RequestTxn};
        use response_op::Response::{ResponseDeleteRange, ResponsePut, ResponseRange, ResponseTxn};
        let compare = pb::TxnRequest { compare: vec![Default::default()], ..Default::default() };
        let deleted = pb::DeleteRangeResponse { deleted: 2, ..Default::default() };

        for (name, request, response) in [
            ("get", RequestRange(Default::default()), ResponseRange(Default::default())),
            ("put", RequestPut(Default::default()), ResponsePut(Default::default())),
            ("delete", RequestDeleteRange(Default::default()), ResponseDeleteRange(deleted)),
            ("compare", RequestTxn(compare), ResponseTxn(Default::default())),
        ] {
            let executed = if name == "delete" { Execution::Deleted(2) } else { Execution::Done };
            for path in paths() {
                let access = access_at(&path, request.clone());
                assert_eq!(access.op, name);
                assert_eq!(branch(&access.path), if path[0] { "success" } else { "failure" });

                for taken in paths().into_iter().filter(|taken| taken.len() == path.len()) {
                    let response = TxnResponse::from(&nest_response(&taken, response.clone()));
                    let expected = if taken == path { executed } else { Execution::Skipped };
                    let found = access.execution(&response);
                    assert!(found == expected, "{name} at {path:?}, took {taken:?}");
                }
            }
        }
    }
}
