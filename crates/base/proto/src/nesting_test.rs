//! Tests that accepted messages fit in a small stack, and that deeper ones are rejected.

use super::*;
use crate::access;
use crate::etcdserverpb::compare::TargetUnion;
use crate::etcdserverpb::request_op::Request;
use crate::etcdserverpb::{
    Compare, DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest, WatchRequest, WatchResponse,
};
use crate::mvccpb::KeyValue;
use crate::testing::{Random, for_each_seed};

/// A put nested in `txns` transactions, encoded from the inside out.
fn put_in_txns(txns: usize) -> Vec<u8> {
    let put = PutRequest { key: Bytes::from_static(b"k"), ..Default::default() };
    let mut bytes = RequestOp { request: Some(Request::RequestPut(put)) }.encode_to_vec();
    for txn in 1..=txns {
        bytes = delimited(0x12, &bytes);
        if txn < txns {
            bytes = delimited(0x22, &bytes);
        }
    }
    bytes
}

fn delimited(key: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![key];
    prost::encoding::encode_varint(content.len() as u64, &mut bytes);
    bytes.extend_from_slice(content);
    bytes
}

fn on_small_stack<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    std::thread::Builder::new().stack_size(1 << 20).spawn(work).unwrap().join().unwrap()
}

/// Runs every recursive operation on the value, and the iterative traversal.
fn exercise(txn: &TxnRequest) -> usize {
    let copy = txn.clone();
    assert!(copy == *txn);
    assert!(format!("{txn:?}").len() > 100);
    let request = InternalRaftRequest { txn: Some(copy), ..Default::default() };
    let entry = request.encode_to_vec();
    let again: InternalRaftRequest = decode(entry).unwrap();
    assert!(again.txn.as_ref() == Some(txn));
    access::accesses(txn).count()
}

#[test]
fn deepest_request_go_accepts_fits_in_a_small_stack() {
    // 127 nested in the outermost one; Go rejects the 128th for too many operations.
    on_small_stack(|| {
        let txn: TxnRequest = decode(put_in_txns(128)).unwrap();
        assert_eq!(exercise(&txn), 1);
    });
}

#[test]
fn deepest_accepted_request_fits_in_a_small_stack() {
    on_small_stack(|| {
        let deepest = (1..).take_while(|txns| decode::<TxnRequest>(put_in_txns(*txns)).is_ok());
        let txns = deepest.last().unwrap();
        assert!(txns > 128, "{txns}");
        let txn: TxnRequest = decode(put_in_txns(txns - 1)).unwrap();
        assert_eq!(exercise(&txn), 1);
        let rejected = decode::<TxnRequest>(put_in_txns(txns + 1));
        assert_eq!(rejected, Err(DecodeError::TooDeep { limit: NESTING_MAX }));
    });
}

#[test]
fn too_deeply_nested_request_is_rejected() {
    // Go's own decoder stops at 5000 transactions.
    let bytes = put_in_txns(4000);
    on_small_stack(|| {
        let rejected = decode::<TxnRequest>(bytes);
        assert_eq!(rejected, Err(DecodeError::TooDeep { limit: NESTING_MAX }));
    });
}

#[test]
fn groups_count_as_levels_at_any_depth() {
    on_small_stack(|| {
        let groups = vec![0x0b; 1 << 20];
        assert!(matches!(decode::<KeyValue>(groups.clone()), Err(DecodeError::TooDeep { .. })));
        let inside = delimited(0x0a, &groups);
        assert!(matches!(decode::<WatchRequest>(inside), Err(DecodeError::TooDeep { .. })));
        // Field 1 of a KeyValue is bytes, so its content is not scanned for groups.
        let key: KeyValue = decode(delimited(0x0a, &groups)).unwrap();
        assert_eq!(key.key, groups);
    });
}

#[test]
fn unknown_group_is_skipped() {
    // Group 9 with a number and a group 10 in it, then field 4 (version) = 7.
    let bytes = vec![0x4b, 0x08, 0x01, 0x53, 0x54, 0x4c, 0x20, 0x07];
    assert_eq!(decode::<KeyValue>(bytes).unwrap().version, 7);
    for corrupt in [vec![0x4b, 0x08, 0x01], vec![0x4c], vec![0x4b, 0x4c, 0x4c]] {
        assert!(matches!(decode::<KeyValue>(corrupt), Err(DecodeError::Malformed { .. })));
    }
}

#[test]
fn only_this_crates_messages_exceed_prosts_limit() {
    let groups = [[0x4b; 500], [0x4c; 500]].concat();
    assert!(<()>::decode(&groups[..]).is_err());
    assert_eq!(decode::<KeyValue>(groups), Ok(KeyValue::default()));
    // Group 9, closed as group 10.
    assert!(decode::<KeyValue>(vec![0x4b, 0x54]).is_err());
}

#[test]
fn field_cannot_extend_past_its_enclosing_message() {
    // Field 1 (header) of 2 bytes whose own field claims 5.
    let bytes = vec![0x0a, 0x02, 0x0a, 0x05, 0x00, 0x00, 0x00, 0x00, 0x00];
    let error = decode::<WatchResponse>(bytes).unwrap_err();
    assert!(matches!(error, DecodeError::Malformed { offset: 4, .. }), "{error:?}");
}

#[test]
fn depth_check_accepts_everything_the_decoder_accepts() {
    for_each_seed(300, |random| {
        let txn = txn_request(random, 0);
        let bytes = txn.encode_to_vec();
        assert!(decode::<TxnRequest>(bytes.clone()).unwrap() == txn);
        for _ in 0..20 {
            let mutated = random.mutated(&bytes);
            let guarded = decode::<TxnRequest>(mutated.clone());
            let unguarded = TxnRequest::decode(&mutated[..]);
            assert_eq!(guarded.ok(), unguarded.ok(), "{mutated:02x?}");
        }
    });
}

fn txn_request(random: &mut Random, depth: u32) -> TxnRequest {
    let ops = |random: &mut Random| random.list(|random| request_op(random, depth));
    let success = ops(random);
    let failure = ops(random);
    TxnRequest { compare: random.list(compare), success, failure }
}

fn request_op(random: &mut Random, depth: u32) -> RequestOp {
    let key = random.bytes();
    let range_end = random.bytes();
    let request = match random.below(6) {
        0 => None,
        1 if depth < 3 => Some(Request::RequestTxn(txn_request(random, depth + 1))),
        1 | 2 => Some(Request::RequestRange(RangeRequest { key, range_end, ..Default::default() })),
        3 => {
            let prev_kv = random.bool();
            Some(Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv }))
        }
        _ => {
            let lease = random.signed();
            let put = PutRequest { key, value: range_end, lease, ..Default::default() };
            Some(Request::RequestPut(put))
        }
    };
    RequestOp { request }
}

fn compare(random: &mut Random) -> Compare {
    let target_union = random.option(|random| match random.below(2) {
        0 => TargetUnion::Value(random.bytes()),
        _ => TargetUnion::Version(random.signed()),
    });
    Compare {
        result: random.below(5) as i32,
        target: random.signed() as i32,
        key: random.bytes(),
        target_union,
        range_end: random.bytes(),
    }
}

#[test]
fn request_field_with_the_wrong_wire_type_is_ignored() {
    use crate::etcdserverpb::{RangeRequest, TxnRequest, WatchCreateRequest};
    // A varint in the key field; a string in the limit field, between valid fields.
    let range = decode_request::<RangeRequest>(&b"\x08\x05"[..]).unwrap();
    assert_eq!(range, RangeRequest::default());
    let range = decode_request::<RangeRequest>(&b"\x0a\x01a\x1a\x02zz\x20\x07"[..]).unwrap();
    assert_eq!((&range.key[..], range.limit, range.revision), (&b"a"[..], 0, 7));
    // The same tag in an overlong encoding.
    let range = decode_request::<RangeRequest>(&b"\x9a\x80\x00\x02zz\x20\x07"[..]).unwrap();
    assert_eq!((range.limit, range.revision), (0, 7));
    // Inside a sub-message, and a varint in a message field.
    let range = [b"\x12\x09\x0a\x07".as_slice(), b"\x0a\x01a\x1a\x02zz"].concat();
    let txn = decode_request::<TxnRequest>([b"\x08\x05".as_slice(), &range].concat()).unwrap();
    assert!(txn.compare.is_empty());
    assert_eq!(txn.success.len(), 1);
    assert!(txn.success[0].request.is_some());
    // Repeated numbers may be packed or unpacked.
    for bytes in [&b"\x2a\x02\x00\x01"[..], b"\x28\x00\x28\x01"] {
        assert_eq!(decode_request::<WatchCreateRequest>(bytes).unwrap().filters, [0, 1]);
    }
    // Stored messages are decoded strictly, and malformed bytes are always rejected.
    assert!(decode::<RangeRequest>(&b"\x08\x05"[..]).is_err());
    assert!(decode_request::<RangeRequest>(&b"\x08"[..]).is_err());
    assert!(decode_request::<RangeRequest>(&b"\x0b\x0c"[..]).is_err());
}
