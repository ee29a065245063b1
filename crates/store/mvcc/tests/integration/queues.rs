//! Reads of the oldest key of a range, as locks and elections make them.

use bytes::Bytes;
use mvcc::{Error, LargeResponse, Ranges, ReadView, ResponseMemory};
use prost::Message;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest,
};
use types::KeyRange;

use crate::support::Fixture;

const CANDIDATES: i64 = 100;

/// The key of a candidate. Key order differs from the order of creation.
fn key(position: i64) -> Bytes {
    format!("e/{:03}", (position + 1) * 37 % 101).into()
}

fn head_at(revision: i64) -> RangeRequest {
    RangeRequest {
        key: "e/".into(),
        range_end: "e0".into(),
        revision,
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}

fn put(position: i64) -> Request {
    Request::RequestPut(PutRequest { key: key(position), ..PutRequest::default() })
}

fn delete(position: i64) -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest { key: key(position), ..Default::default() })
}

fn txn(fixture: &mut Fixture, requests: impl IntoIterator<Item = Request>) {
    let success = requests.into_iter().map(|it| RequestOp { request: Some(it) }).collect();
    let txn = TxnRequest { success, ..TxnRequest::default() };
    fixture.store.txn(&mut fixture.backend, &txn, &|_| true, Ranges::Execute).unwrap();
}

fn election() -> Fixture {
    let mut fixture = Fixture::new();
    for position in 0..CANDIDATES {
        txn(&mut fixture, [put(position)]);
    }
    fixture
}

fn read_inline(view: &ReadView, request: &RangeRequest) -> RangeResponse {
    RangeResponse::decode(&view.range(request).unwrap().encode_to_vec()[..]).unwrap()
}

fn read_deferred(view: &ReadView, request: &RangeRequest) -> RangeResponse {
    let memory = ResponseMemory::new(1 << 20, 1 << 20);
    let draft = view.draft_range(request).unwrap();
    let chunk = LargeResponse::new(draft, &memory, usize::MAX).unwrap().next_chunk(usize::MAX);
    RangeResponse::decode(&chunk.unwrap().concat()[..]).unwrap()
}

fn keys_visited(view: &ReadView, request: &RangeRequest) -> i64 {
    let keys = KeyRange::parse(request.key.clone(), request.range_end.clone());
    view.keys_visited(&keys, Some(request))
}

#[test]
fn only_the_first_observer_of_each_leader_visits_the_candidates() {
    for read in [read_inline, read_deferred] {
        let mut fixture = election();
        for position in 1..4 {
            txn(&mut fixture, [delete(position - 1)]);
            let request = head_at(fixture.store.revision());
            assert_eq!(keys_visited(&fixture.view(), &request), CANDIDATES - position);

            for _ in 0..2 {
                let RangeResponse { kvs, more, count, .. } = read(&fixture.view(), &request);
                assert_eq!(
                    (&kvs[0].key, more, count),
                    (&key(position), true, CANDIDATES - position)
                );
                // Later observers have later views.
                txn(&mut fixture, [put(position)]);
                assert_eq!(keys_visited(&fixture.view(), &request), 1);
            }
        }
    }
}

#[test]
fn other_reads_of_the_range_do_not_get_the_remembered_key() {
    let view = election().view();
    let head = head_at(0);
    let first_key = |request: RangeRequest| read_inline(&view, &request).kvs[0].key.clone();
    assert_eq!(first_key(head.clone()), key(0));

    let sort_order = SortOrder::Descend.into();
    assert_eq!(first_key(RangeRequest { sort_order, ..head.clone() }), key(CANDIDATES - 1));
    assert_eq!(first_key(RangeRequest { min_create_revision: 3, ..head.clone() }), key(1));
    assert_eq!(first_key(RangeRequest { key: "e/038".into(), ..head.clone() }), key(1));
    assert_eq!(read_inline(&view, &RangeRequest { limit: 2, ..head }).kvs.len(), 2);
}

#[test]
fn read_between_the_writes_of_a_transaction_is_not_remembered() {
    let mut fixture = election();
    txn(&mut fixture, [delete(0), Request::RequestRange(head_at(0)), delete(2)]);
    assert_eq!(read_inline(&fixture.view(), &head_at(0)).count, CANDIDATES - 2);
}

#[test]
fn remembered_revision_is_refused_after_its_compaction() {
    let mut fixture = election();
    let request = head_at(fixture.store.revision());
    read_inline(&fixture.view(), &request);

    txn(&mut fixture, [delete(0)]);
    fixture.compact(fixture.store.revision()).unwrap();
    assert!(matches!(fixture.view().range(&request), Err(Error::Compacted)));
}
