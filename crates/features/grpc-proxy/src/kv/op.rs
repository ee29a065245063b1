//! The four KV requests as one type: the operation of a transaction.

use bytes::Bytes;
pub use proto::etcdserverpb::request_op::Request as Op;
pub use proto::etcdserverpb::response_op::Response as OpResponse;
use proto::etcdserverpb::{RequestOp, ResponseHeader};

/// The `key` and `range_end` of everything that an operation may write, in either branch.
pub fn written(op: &Op) -> Vec<(Bytes, Bytes)> {
    match op {
        Op::RequestRange(_) => Vec::new(),
        Op::RequestPut(put) => vec![(put.key.clone(), Bytes::new())],
        Op::RequestDeleteRange(delete) => vec![(delete.key.clone(), delete.range_end.clone())],
        Op::RequestTxn(txn) => {
            let ops = txn.success.iter().chain(&txn.failure);
            ops.filter_map(|op| op.request.as_ref()).flat_map(written).collect()
        }
    }
}

pub fn make_linearizable(op: &mut Op) {
    match op {
        Op::RequestRange(range) => range.serializable = false,
        Op::RequestPut(_) | Op::RequestDeleteRange(_) => {}
        Op::RequestTxn(txn) => {
            let ops = txn.success.iter_mut().chain(&mut txn.failure);
            ops.filter_map(|op| op.request.as_mut()).for_each(make_linearizable);
        }
    }
}

pub fn header_mut(response: &mut OpResponse) -> &mut Option<ResponseHeader> {
    match response {
        OpResponse::ResponseRange(range) => &mut range.header,
        OpResponse::ResponsePut(put) => &mut put.header,
        OpResponse::ResponseDeleteRange(delete) => &mut delete.header,
        OpResponse::ResponseTxn(txn) => &mut txn.header,
    }
}

pub fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// One branch of a transaction.
pub fn branch(ops: impl IntoIterator<Item = Op>) -> Vec<RequestOp> {
    ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect()
}

/// Extracts the response of one kind from a `Result<OpResponse, Error>`.
macro_rules! response_as {
    ($variant:ident, $result:expr) => {
        match $result {
            Ok(crate::kv::op::OpResponse::$variant(response)) => Ok(response),
            Ok(_) => Err(crate::upstream::malformed(&"it is for another operation")),
            Err(error) => Err(error),
        }
    };
}
pub(crate) use response_as;

#[cfg(test)]
mod tests {
    use checker::shapes::{nest, paths};
    use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};

    use super::*;

    fn txn_at(path: &[bool], serializable: bool) -> Op {
        let range = RangeRequest { key: "a".into(), serializable, ..Default::default() };
        let put = PutRequest { key: "b".into(), ..Default::default() };
        let delete = DeleteRangeRequest { key: "c".into(), range_end: "d".into(), prev_kv: false };
        let ops = [Op::RequestRange(range), Op::RequestPut(put), Op::RequestDeleteRange(delete)];
        Op::RequestTxn(nest(path, branch(ops)))
    }

    #[test]
    fn writes_are_found_in_every_branch() {
        for path in paths() {
            let expected = [("b".into(), Bytes::new()), ("c".into(), "d".into())];
            assert_eq!(written(&txn_at(&path, false)), expected, "{path:?}");
        }
    }

    #[test]
    fn ranges_become_linearizable_in_every_branch() {
        for path in paths() {
            let mut txn = txn_at(&path, true);
            make_linearizable(&mut txn);
            assert_eq!(txn, txn_at(&path, false));
        }
    }
}
