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
        return accesses(op).for_each(|access| visit(name(access.kind), &access.range, path));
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
