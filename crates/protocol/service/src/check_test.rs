//! Tests of request validation and its errors.

use checker::shapes::{nest, paths};

use super::*;

fn put_op(key: &'static str) -> RequestOp {
    let put = PutRequest { key: key.into(), ..PutRequest::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

fn delete_op(key: &'static str, range_end: &'static str) -> RequestOp {
    let delete = DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        ..DeleteRangeRequest::default()
    };
    RequestOp { request: Some(Request::RequestDeleteRange(delete)) }
}

fn branches(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> TxnRequest {
    TxnRequest { success, failure, ..TxnRequest::default() }
}

fn txn_op(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
    RequestOp { request: Some(Request::RequestTxn(branches(success, failure))) }
}

fn nested(levels: usize) -> TxnRequest {
    (0..levels).fold(TxnRequest::default(), |inner, _| {
        branches(vec![RequestOp { request: Some(Request::RequestTxn(inner)) }], vec![])
    })
}

#[track_caller]
fn assert_in_every_branch(ops: &[RequestOp], expected: Checked) {
    for path in paths() {
        assert_eq!(txn(&nest(&path, ops.to_vec()), 128), expected, "{ops:?} at {path:?}");
    }
}

#[test]
fn nested_transactions_count_against_the_operation_limit() {
    let with_put = |levels| {
        let mut txn = branches(vec![put_op("a")], vec![]);
        for _ in 0..levels {
            txn = branches(vec![RequestOp { request: Some(Request::RequestTxn(txn)) }], vec![]);
        }
        txn
    };
    assert_eq!(txn(&with_put(127), 128), Ok(()));
    assert_eq!(txn(&with_put(128), 128), Err(EtcdError::TooManyOps));
    assert_eq!(txn(&nested(128), 128), Ok(()));
}

#[test]
fn operation_limit_applies_to_the_longest_list() {
    let ops = |count: usize| (0..count).map(|_| delete_op("a", "")).collect::<Vec<_>>();
    assert_eq!(txn(&branches(ops(128), ops(128)), 128), Ok(()));
    assert_eq!(txn(&branches(ops(1), ops(129)), 128), Err(EtcdError::TooManyOps));

    for path in paths() {
        let request = nest(&path, ops(10));
        let needed = 10 + path.len() - 1;
        assert_eq!(txn(&request, needed), Ok(()), "{path:?}");
        assert_eq!(txn(&request, needed - 1), Err(EtcdError::TooManyOps), "{path:?}");
    }
}

#[test]
fn overlapping_writes_are_rejected() {
    let cases = [
        (vec![put_op("a"), put_op("b")], Ok(())),
        (vec![put_op("a"), put_op("a")], Err(EtcdError::DuplicateKey)),
        (vec![put_op("b"), delete_op("a", "c")], Err(EtcdError::DuplicateKey)),
        (vec![put_op("c"), delete_op("a", "c")], Ok(())),
        (vec![delete_op("a", ""), delete_op("a", "")], Ok(())),
        // As in Go, an open-ended delete does not count as an overlap.
        (vec![put_op("b"), delete_op("a", "\0")], Ok(())),
        (vec![txn_op(vec![put_op("a")], vec![put_op("a")])], Ok(())),
        (vec![put_op("a"), txn_op(vec![put_op("a")], vec![])], Err(EtcdError::DuplicateKey)),
        (vec![txn_op(vec![], vec![put_op("a")]), delete_op("a", "")], Err(EtcdError::DuplicateKey)),
        (
            vec![txn_op(vec![put_op("a")], vec![put_op("a")]), delete_op("a", "")],
            Err(EtcdError::DuplicateKey),
        ),
        (vec![txn_op(vec![delete_op("a", "")], vec![put_op("a")])], Ok(())),
        (
            vec![txn_op(vec![put_op("a")], vec![]), txn_op(vec![], vec![put_op("a")])],
            Err(EtcdError::DuplicateKey),
        ),
        (
            vec![txn_op(vec![delete_op("a", "c")], vec![]), put_op("b")],
            Err(EtcdError::DuplicateKey),
        ),
        (
            vec![txn_op(vec![], vec![delete_op("a", "c")]), put_op("b")],
            Err(EtcdError::DuplicateKey),
        ),
    ];
    for (ops, expected) in cases {
        assert_in_every_branch(&ops, expected);
    }
}

/// Go members crash when they apply such a put.
#[test]
fn put_that_keeps_value_or_lease_of_a_deleted_key_is_rejected() {
    let keeping = |ignore_value, ignore_lease| {
        let put = PutRequest { key: "b".into(), ignore_value, ignore_lease, ..Default::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    };
    let keeps = || keeping(true, false);
    let all = || delete_op("a", "\0");
    let refused = Err(EtcdError::KeyNotFound);
    let cases = [
        (vec![all(), keeps()], refused),
        (vec![all(), keeping(false, true)], refused),
        (vec![delete_op("b", "\0"), keeps()], refused),
        (vec![delete_op("c", "\0"), all(), keeps()], refused),
        (vec![all(), delete_op("c", "\0"), keeps()], refused),
        (vec![all(), txn_op(vec![], vec![keeps()])], refused),
        (vec![txn_op(vec![], vec![all()]), keeps()], refused),
        (vec![all(), txn_op(vec![keeps()], vec![])], refused),
        (vec![txn_op(vec![all()], vec![]), keeps()], refused),
        (vec![keeps(), all()], Ok(())),
        (vec![delete_op("c", "\0"), keeps()], Ok(())),
        (vec![all(), put_op("b")], Ok(())),
        (vec![txn_op(vec![all()], vec![keeps()])], Ok(())),
    ];
    for (ops, expected) in cases {
        assert_in_every_branch(&ops, expected);
    }
}

#[test]
fn invalid_operations_are_rejected() {
    assert_eq!(range(&RangeRequest::default()), Err(EtcdError::EmptyKey));
    let sorted = RangeRequest { key: "a".into(), sort_order: 9, ..RangeRequest::default() };
    assert_eq!(range(&sorted), Err(EtcdError::InvalidSortOption));
    let kept = PutRequest { key: "a".into(), ignore_value: true, ..PutRequest::default() };
    assert_eq!(put(&kept), Ok(()));
    assert_eq!(put(&PutRequest { value: "v".into(), ..kept }), Err(EtcdError::ValueProvided));
    let leased = PutRequest { key: "a".into(), ignore_lease: true, lease: 1, ..Default::default() };
    assert_eq!(put(&leased), Err(EtcdError::LeaseProvided));
}

#[test]
fn invalid_operations_are_rejected_in_every_branch() {
    assert_in_every_branch(&[RequestOp { request: None }], Err(EtcdError::KeyNotFound));
    for keyless in [
        Request::RequestRange(RangeRequest::default()),
        Request::RequestPut(PutRequest::default()),
        Request::RequestDeleteRange(DeleteRangeRequest::default()),
        Request::RequestTxn(TxnRequest { compare: vec![Default::default()], ..Default::default() }),
    ] {
        assert_in_every_branch(&[RequestOp { request: Some(keyless) }], Err(EtcdError::EmptyKey));
    }
}

#[test]
fn range_stream_rejects_other_orders_and_revision_filters() {
    let plain = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    assert_eq!(range_stream(&plain), Ok(()));
    let unsorted = RangeRequest { sort_target: SortTarget::Mod.into(), ..plain.clone() };
    assert_eq!(range_stream(&unsorted), Ok(()));
    let target = RangeRequest { sort_order: SortOrder::Ascend.into(), ..unsorted };
    assert_eq!(range_stream(&target), Err(EtcdError::RangeStreamSortOrder));
    let descending = RangeRequest { sort_order: SortOrder::Descend.into(), ..plain.clone() };
    assert_eq!(range_stream(&descending), Err(EtcdError::RangeStreamSortOrder));
    let filtered = RangeRequest { max_mod_revision: 4, ..plain };
    assert_eq!(range_stream(&filtered), Err(EtcdError::RangeStreamRevisionFilter));
}
