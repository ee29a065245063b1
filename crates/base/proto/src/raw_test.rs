//! Compares raw messages with their generated counterparts, on random contents.

use super::*;
use crate::testing::{Random, for_each_seed};

fn header(random: &mut Random) -> ResponseHeader {
    ResponseHeader {
        cluster_id: random.number(),
        member_id: random.number(),
        revision: random.signed(),
        raft_term: random.number(),
    }
}

fn kv(random: &mut Random) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: random.bytes(),
        create_revision: random.signed(),
        mod_revision: random.signed(),
        version: random.signed(),
        value: random.bytes(),
        lease: random.signed(),
    }
}

fn range(random: &mut Random) -> etcdserverpb::RangeResponse {
    etcdserverpb::RangeResponse {
        header: random.option(header),
        kvs: random.list(kv),
        more: random.bool(),
        count: random.signed(),
    }
}

fn put(random: &mut Random) -> etcdserverpb::PutResponse {
    etcdserverpb::PutResponse { header: random.option(header), prev_kv: random.option(kv) }
}

fn delete_range(random: &mut Random) -> etcdserverpb::DeleteRangeResponse {
    etcdserverpb::DeleteRangeResponse {
        header: random.option(header),
        deleted: random.signed(),
        prev_kvs: random.list(kv),
    }
}

fn txn(random: &mut Random) -> etcdserverpb::TxnResponse {
    etcdserverpb::TxnResponse {
        header: random.option(header),
        succeeded: random.bool(),
        responses: random.list(response_op),
    }
}

fn response_op(random: &mut Random) -> etcdserverpb::ResponseOp {
    use etcdserverpb::response_op::Response as Generated;
    let response = match random.below(8) {
        0 => None,
        1 => Some(Generated::ResponseTxn(txn(random))),
        2 | 3 => Some(Generated::ResponseRange(range(random))),
        4 | 5 => Some(Generated::ResponsePut(put(random))),
        _ => Some(Generated::ResponseDeleteRange(delete_range(random))),
    };
    etcdserverpb::ResponseOp { response }
}

fn event(random: &mut Random) -> mvccpb::Event {
    mvccpb::Event {
        r#type: random.below(2) as i32,
        kv: random.option(kv),
        prev_kv: random.option(kv),
    }
}

fn watch(random: &mut Random) -> etcdserverpb::WatchResponse {
    etcdserverpb::WatchResponse {
        header: random.option(header),
        watch_id: random.signed(),
        created: random.bool(),
        canceled: random.bool(),
        compact_revision: random.signed(),
        cancel_reason: random.text(),
        fragment: random.bool(),
        events: random.list(event),
    }
}

/// Checks that the raw message encodes like the generated one, and decodes from its bytes.
fn assert_same_encoding<R, T>(generated: &R)
where
    R: Message + std::fmt::Debug,
    T: Message + Default + PartialEq + for<'a> From<&'a R>,
{
    let bytes = generated.encode_to_vec();
    let raw = T::from(generated);
    assert_eq!(raw.encode_to_vec(), bytes, "{generated:?}");
    assert_eq!(raw.encoded_len(), bytes.len());
    assert!(T::decode(&bytes[..]).unwrap() == raw);
}

#[test]
fn raw_messages_encode_like_generated_ones() {
    for_each_seed(500, |random| {
        assert_same_encoding::<_, RangeResponse>(&range(random));
        let range_response = random.option(range);
        let chunk = etcdserverpb::RangeStreamResponse { range_response };
        assert_same_encoding::<_, RangeStreamResponse>(&chunk);
        assert_same_encoding::<_, PutResponse>(&put(random));
        assert_same_encoding::<_, DeleteRangeResponse>(&delete_range(random));
        assert_same_encoding::<_, TxnResponse>(&txn(random));
        assert_same_encoding::<_, WatchResponse>(&watch(random));
        assert_same_encoding::<_, Event>(&event(random));
    });
}

#[test]
fn an_empty_record_is_an_empty_key_value() {
    // `snapshot restore --bump-revision` writes an empty record.
    let raw = RangeResponse { kvs: vec![Bytes::new()], ..Default::default() };
    let generated = etcdserverpb::RangeResponse::decode(&raw.encode_to_vec()[..]).unwrap();
    assert_eq!(generated.kvs, [mvccpb::KeyValue::default()]);
}
