//! Transactions: errors and their order, responses, and nesting depth.

use bytes::Bytes;
use mvcc::{Counts, Error, Ranges};
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use proto::raw::{Response, TxnResponse};
use types::LeaseId;

use crate::support::Fixture;

fn put(key: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: "value".into(), ..PutRequest::default() }
}

fn delete(key: &'static str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() }
}

fn range(key: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), ..RangeRequest::default() }
}

fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn txn(ops: Vec<Request>) -> TxnRequest {
    TxnRequest { success: ops.into_iter().map(op).collect(), ..TxnRequest::default() }
}

fn run(fixture: &mut Fixture, request: &TxnRequest) -> Result<TxnResponse, Error> {
    let lease_exists = |id| id == LeaseId(7);
    let applied = fixture.store.txn(&mut fixture.backend, request, &lease_exists, Ranges::Execute);
    applied.map(|applied| applied.response)
}

fn with_keys(keys: &[&'static str]) -> Fixture {
    let mut fixture = Fixture::new();
    for key in keys {
        fixture.store.put(&mut fixture.backend, &put(key), &|_| true).unwrap();
    }
    fixture
}

#[test]
fn first_invalid_operation_determines_the_error() {
    let mut fixture = with_keys(&["key"]);
    let future = RangeRequest { revision: 3, ..range("key") };
    let leased = PutRequest { lease: 9, ..put("other") };
    let keeping = PutRequest { ignore_value: true, lease: 9, ..put("missing") };
    let kept = PutRequest { ignore_lease: true, ..put("missing") };

    let request = txn(vec![Request::RequestPut(put("a")), Request::RequestRange(future.clone())]);
    assert!(matches!(run(&mut fixture, &request), Err(Error::FutureRevision)));
    let request =
        txn(vec![Request::RequestPut(leased.clone()), Request::RequestRange(future.clone())]);
    assert!(matches!(run(&mut fixture, &request), Err(Error::LeaseNotFound)));
    let request = txn(vec![Request::RequestPut(keeping)]);
    assert!(matches!(run(&mut fixture, &request), Err(Error::LeaseNotFound)));
    let request = txn(vec![Request::RequestPut(kept)]);
    assert!(matches!(run(&mut fixture, &request), Err(Error::KeyNotFound)));
    // The branch not taken is not validated, nor are transactions nested in it.
    let nested = txn(vec![Request::RequestRange(future)]);
    let request = TxnRequest {
        failure: vec![op(Request::RequestPut(leased)), op(Request::RequestTxn(nested))],
        ..TxnRequest::default()
    };
    assert!(run(&mut fixture, &request).unwrap().succeeded);
    assert_eq!(fixture.store.revision(), 2);
}

#[test]
fn range_at_the_transactions_own_revision_is_a_future_revision() {
    let mut fixture = with_keys(&["key"]);
    let own = RangeRequest { revision: 3, ..range("key") };
    let request = txn(vec![Request::RequestPut(put("key")), Request::RequestRange(own)]);
    assert!(matches!(run(&mut fixture, &request), Err(Error::FutureRevision)));
    let current = RangeRequest { revision: 2, ..range("new") };
    let request = txn(vec![
        Request::RequestPut(put("new")),
        Request::RequestRange(current),
        Request::RequestRange(range("new")),
    ]);
    let response = run(&mut fixture, &request).unwrap();
    let counts: Vec<i64> = response
        .responses
        .iter()
        .filter_map(|response| match &response.response {
            Some(Response::ResponseRange(range)) => Some(range.count),
            _ => None,
        })
        .collect();
    assert_eq!(counts, [0, 1], "the old revision lacks the key, the present one has it");
}

#[test]
fn negative_revisions_are_checked_against_the_compact_revision() {
    let mut fixture = with_keys(&["key"]);
    let at = |revision| txn(vec![Request::RequestRange(RangeRequest { revision, ..range("key") })]);
    assert!(run(&mut fixture, &at(-1)).is_ok());
    assert!(matches!(run(&mut fixture, &at(-2)), Err(Error::Compacted)));
    assert_eq!(
        fixture.view().range(&RangeRequest { revision: -2, ..range("key") }).unwrap().count,
        1
    );
}

#[test]
fn failure_after_a_write_rolls_back_the_transaction() {
    let mut fixture = with_keys(&["key", "other"]);
    let keeping = PutRequest { ignore_value: true, ..put("key") };
    let request = txn(vec![
        Request::RequestPut(put("new")),
        Request::RequestDeleteRange(delete("key")),
        Request::RequestPut(keeping),
    ]);
    let records = fixture.record_count();
    assert!(matches!(run(&mut fixture, &request), Err(Error::KeyNotFound)));
    assert_eq!(fixture.record_count(), records);
    assert_eq!(fixture.store.revision(), 3);
    let view = fixture.view();
    assert_eq!(view.live_keys(), 2);
    assert!(view.get(b"key", 0).unwrap().is_some());
    run(&mut fixture, &txn(vec![Request::RequestPut(put("new"))])).unwrap();
    assert_eq!(fixture.store.revision(), 4);
}

#[test]
fn a_transaction_that_changes_nothing_makes_no_revision() {
    let mut fixture = with_keys(&["key"]);
    let request = txn(vec![
        Request::RequestDeleteRange(delete("missing")),
        Request::RequestRange(range("key")),
    ]);
    let response = run(&mut fixture, &request).unwrap();
    assert_eq!(response.header.unwrap().revision, 2);
    assert_eq!(fixture.store.revision(), 2);
}

#[test]
fn response_header_revisions_match_go() {
    let mut fixture = with_keys(&["key"]);
    let request = txn(vec![
        Request::RequestRange(range("key")),
        Request::RequestDeleteRange(delete("missing")),
        Request::RequestTxn(txn(vec![Request::RequestPut(put("new"))])),
        Request::RequestRange(range("key")),
    ]);
    let response = run(&mut fixture, &request).unwrap();
    let revisions: Vec<i64> = response
        .responses
        .iter()
        .map(|response| match response.response.as_ref().unwrap() {
            Response::ResponseRange(range) => range.header.unwrap().revision,
            Response::ResponsePut(put) => put.header.unwrap().revision,
            Response::ResponseDeleteRange(delete) => delete.header.unwrap().revision,
            Response::ResponseTxn(txn) => txn.header.unwrap().revision,
        })
        .collect();
    assert_eq!(revisions, [2, 2, 0, 3]);
    assert_eq!(response.header.unwrap().revision, 3);
}

#[test]
fn compares_handle_missing_keys_and_mismatched_operands() {
    let mut fixture = with_keys(&["key"]);
    let holds =
        |fixture: &mut Fixture, target, result, union: Option<TargetUnion>, key: &'static str| {
            let compare = Compare {
                result: result as i32,
                target,
                key: key.into(),
                range_end: Bytes::new(),
                target_union: union,
            };
            let request = TxnRequest { compare: vec![compare], ..TxnRequest::default() };
            run(fixture, &request).unwrap().succeeded
        };
    let value = CompareTarget::Value as i32;
    let lease = CompareTarget::Lease as i32;
    let (equal, not_equal) = (CompareResult::Equal, CompareResult::NotEqual);
    let is = |text: &'static str| Some(TargetUnion::Value(text.into()));
    assert!(!holds(&mut fixture, value, equal, is(""), "missing"));
    assert!(!holds(&mut fixture, value, not_equal, is("x"), "missing"));
    assert!(holds(&mut fixture, lease, equal, Some(TargetUnion::Lease(0)), "missing"));
    assert!(holds(&mut fixture, value, equal, is("value"), "key"));
    assert!(holds(&mut fixture, value, CompareResult::Greater, None, "key"));
    // An operand that does not match the target counts as zero.
    let version = CompareTarget::Version as i32;
    assert!(holds(&mut fixture, version, CompareResult::Greater, is("9"), "key"));
    // An unknown target equals everything.
    assert!(holds(&mut fixture, 99, equal, None, "key"));
    assert!(!holds(&mut fixture, 99, not_equal, None, "missing"));
}

#[test]
fn compacted_range_fails_a_txn_also_where_ranges_are_skipped() {
    let mut fixture = with_keys(&["key", "other"]);
    fixture.compact(3).unwrap();
    let request = txn(vec![
        Request::RequestPut(put("new")),
        Request::RequestRange(RangeRequest { revision: 2, ..range("key") }),
    ]);
    assert!(matches!(run(&mut fixture, &request), Err(Error::Compacted)));
    let skipped = fixture.store.txn(&mut fixture.backend, &request, &|_| true, Ranges::Skip);
    assert!(matches!(skipped, Err(Error::Compacted)));
    assert_eq!(fixture.store.revision(), 3);
}

#[test]
fn skipped_ranges_are_still_validated() {
    let mut fixture = with_keys(&["key"]);
    let request = txn(vec![Request::RequestPut(put("new")), Request::RequestRange(range("key"))]);
    let store = &mut fixture.store;
    let applied = store.txn(&mut fixture.backend, &request, &|_| true, Ranges::Skip).unwrap();
    let Some(Response::ResponseRange(skipped)) = &applied.response.responses[1].response else {
        panic!("{:?}", applied.response)
    };
    assert_eq!((skipped.header.unwrap().revision, skipped.count, skipped.kvs.len()), (3, 0, 0));
    let request = txn(vec![
        Request::RequestPut(put("new")),
        Request::RequestRange(RangeRequest { revision: 9, ..range("key") }),
    ]);
    let refused = store.txn(&mut fixture.backend, &request, &|_| true, Ranges::Skip);
    assert!(matches!(refused, Err(Error::FutureRevision)));
}

/// The deepest nesting that can be decoded. Each transaction is two messages deep.
const DEPTH: u32 = proto::NESTING_MAX / 2 - 1;

#[test]
fn the_deepest_transaction_fits_into_half_a_threads_stack() {
    let thread = std::thread::Builder::new().stack_size(1 << 20).spawn(|| {
        let mut request = txn(vec![Request::RequestPut(put("new"))]);
        for _ in 0..DEPTH {
            request = txn(vec![Request::RequestTxn(request), Request::RequestRange(range("new"))]);
        }
        let mut fixture = Fixture::new();
        let response = run(&mut fixture, &request).unwrap();
        assert_eq!(fixture.view().txn(&deep_reads()).unwrap().response.responses.len(), 1);
        response
    });
    let mut response = &thread.unwrap().join().unwrap();
    for _ in 0..DEPTH {
        let [nested, last] = &response.responses[..] else { panic!("{response:?}") };
        let Some(Response::ResponseRange(seen)) = &last.response else { panic!("{last:?}") };
        assert_eq!(seen.count, 1);
        let Some(Response::ResponseTxn(nested)) = &nested.response else { panic!("{nested:?}") };
        response = nested;
    }
}

fn deep_reads() -> TxnRequest {
    let mut request = txn(vec![Request::RequestRange(range("new"))]);
    for _ in 0..DEPTH {
        request = txn(vec![Request::RequestTxn(request)]);
    }
    request
}

#[test]
fn delete_keys_takes_one_revision() {
    let mut fixture = with_keys(&["a", "b", "c"]);
    let keys = ["a".into(), "missing".into(), "c".into()];
    let applied = fixture.store.delete_keys(&mut fixture.backend, &keys);
    assert_eq!(applied.response, 5);
    assert_eq!(applied.changes.len(), 2);
    let events: Vec<_> = fixture.view().events(5, 5).unwrap().map(Result::unwrap).collect();
    let revisions: Vec<_> = events.iter().map(|event| event.revision.sub).collect();
    assert_eq!(revisions, [0, 1]);
    assert_eq!(fixture.store.delete_keys(&mut fixture.backend, &keys).response, 5);
}

#[test]
fn operation_counts_match_go() {
    let mut fixture = with_keys(&["key"]);
    let with_prev = PutRequest { prev_kv: true, ..put("key") };
    let applied = fixture.store.put(&mut fixture.backend, &with_prev, &|_| true).unwrap();
    let expected = Counts { ranges: 1, puts: 1, deletes: 0, put_bytes: 8, txns: 1 };
    assert_eq!(applied.counts, expected);
    let applied = fixture.store.put(&mut fixture.backend, &put("key"), &|_| true).unwrap();
    assert_eq!(applied.counts, Counts { ranges: 0, txns: 0, ..expected });
    let request = TxnRequest {
        compare: vec![Compare { key: "key".into(), ..Compare::default() }],
        failure: vec![op(Request::RequestPut(put("key"))), op(Request::RequestRange(range("key")))],
        ..TxnRequest::default()
    };
    let store = &mut fixture.store;
    let applied = store.txn(&mut fixture.backend, &request, &|_| true, Ranges::Execute).unwrap();
    let expected = Counts { ranges: 2, puts: 1, deletes: 0, put_bytes: 8, txns: 1 };
    assert_eq!(applied.counts, expected);
}

#[test]
fn read_limit_applies_to_the_total_bytes_read() {
    let fixture = with_keys(&["a", "b"]);
    let weight = fixture.view().range(&range("a")).unwrap().kvs[0].len();
    let both = txn(vec![Request::RequestRange(range("a")), Request::RequestRange(range("b"))]);
    assert!(fixture.view().with_read_limit(2 * weight).txn(&both).is_ok());
    assert!(matches!(
        fixture.view().with_read_limit(2 * weight - 1).txn(&both),
        Err(Error::OverBudget)
    ));
}

#[test]
fn only_a_range_between_two_writes_needs_its_own_view() {
    let put = |key: &'static str| {
        Request::RequestPut(PutRequest { key: key.into(), ..PutRequest::default() })
    };
    let get = || Request::RequestRange(range("a"));
    for (ops, can_follow) in [
        (vec![get(), put("b")], true),
        (vec![put("b"), get()], true),
        (vec![put("b"), get(), put("a")], false),
    ] {
        let mut fixture = with_keys(&["a"]);
        fixture.store.defer_above(0);
        let applied =
            fixture.store.txn(&mut fixture.backend, &txn(ops), &|_| true, Ranges::Execute);
        let mvcc::Applied { response, deferred, .. } = applied.unwrap();
        let mut draft =
            mvcc::Draft { response: proto::raw::Response::ResponseTxn(response), deferred };
        assert_eq!(draft.follow(&fixture.view()), can_follow);
    }
}
