//! The hashes of values, which members compare.

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};

use crate::support::Fixture;

#[test]
fn value_hashes_in_steps_cover_each_key_once() {
    let mut fixture = Fixture::new();
    for keys in [["a", "b"], ["c", "d"], ["e", "f"]] {
        let puts = keys.map(|key| PutRequest { key: key.into(), ..PutRequest::default() });
        let success = puts.map(|put| RequestOp { request: Some(Request::RequestPut(put)) });
        let txn = TxnRequest { success: success.into(), ..TxnRequest::default() };
        fixture.store.txn(&mut fixture.backend, &txn, &|_| true, mvcc::Ranges::Execute).unwrap();
    }

    let view = fixture.view();
    let mut keys = Vec::new();
    for from in 2..5 {
        let next = view.visit_value_hashes(4, from..5, 1, &mut |key, _| keys.push(key[0]));
        assert_eq!(next.unwrap(), from + 1);
    }
    assert_eq!(keys, b"abcdef");
}
