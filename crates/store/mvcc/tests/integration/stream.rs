//! How range streams cut their chunks, also with a sort target but no sort order, which etcd's own
//! client sends.

use mvcc::RangeStream;
use proto::etcdserverpb::range_request::SortTarget;
use proto::etcdserverpb::{PutRequest, RangeRequest};

use crate::support::Fixture;

/// `k00`, `k01`, ... with values that fall as the keys rise.
fn fixture(keys: usize) -> Fixture {
    let mut fixture = Fixture::new();
    for number in 0..keys {
        let key = format!("k{number:02}").into();
        let value = format!("{:02}", keys - number).into();
        let put = PutRequest { key, value, ..PutRequest::default() };
        fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
    }
    fixture
}

/// The key numbers in each chunk of a stream with a sort target and no sort order.
fn chunks(fixture: &Fixture, target: SortTarget) -> Vec<Vec<usize>> {
    let request = RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        sort_target: target.into(),
        ..RangeRequest::default()
    };
    let mut stream = RangeStream::new(request, 200);
    let mut chunks = Vec::new();
    while let Some(chunk) = stream.next(&fixture.view()).unwrap() {
        let kvs = chunk.kvs.into_iter().map(|kv| proto::decode(kv).unwrap());
        let key = |kv: proto::mvccpb::KeyValue| String::from_utf8(kv.key.to_vec()).unwrap();
        chunks.push(kvs.map(|kv| key(kv)[1..].parse().unwrap()).collect());
    }
    chunks
}

#[test]
fn a_target_without_an_order_sorts_the_chunk_as_go_does() {
    assert_eq!(chunks(&fixture(6), SortTarget::Value), [[5, 4, 3, 2, 1, 0]]);

    let mut fixture = Fixture::new();
    for key in ["k2", "k2", "k2", "k0", "k1", "k0", "k2", "k3"] {
        let put = PutRequest { key: key.into(), ..PutRequest::default() };
        fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
    }
    assert_eq!(chunks(&fixture, SortTarget::Version), [[1, 3, 0, 2]]);
    assert_eq!(chunks(&fixture, SortTarget::Create), [[2, 0, 1, 3]]);
    assert_eq!(chunks(&fixture, SortTarget::Mod), [[1, 0, 2, 3]]);
}

#[test]
fn sorted_chunks_return_every_key_exactly_once() {
    let chunks = chunks(&fixture(35), SortTarget::Value);
    assert_eq!(chunks[0], (0..10).rev().collect::<Vec<_>>());
    assert_eq!(chunks[1], (10..20).rev().collect::<Vec<_>>());
    assert_eq!(chunks[2], (20..30).rev().collect::<Vec<_>>());
    assert_eq!(chunks[3], (30..35).rev().collect::<Vec<_>>());
    assert_eq!(chunks.len(), 4);
}

#[test]
fn only_a_single_key_exceeds_the_limit_of_a_chunk() {
    let mut fixture = fixture(99);
    for number in (30..70).rev().step_by(3) {
        let key = format!("k{number}").into();
        let value = vec![0; number * 10].into();
        let lease = number as i64 % 2;
        let put = PutRequest { key, value, lease, ..PutRequest::default() };
        fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
    }
    let view = fixture.view();
    for keys_only in [false, true] {
        let all = RangeRequest {
            key: "k".into(),
            range_end: "l".into(),
            keys_only,
            ..RangeRequest::default()
        };
        let mut stream = RangeStream::new(all.clone(), 600);
        let mut chunks = Vec::new();
        while let Some(chunk) = stream.next(&view).unwrap() {
            let bytes: usize = chunk.kvs.iter().map(|kv| kv.len()).sum();
            assert!(chunk.kvs.len() == 1 || (1..=600).contains(&bytes), "{bytes}");
            chunks.push(chunk.kvs);
        }
        assert_eq!(chunks.concat(), view.range(&all).unwrap().kvs);
        assert!(chunks.len() < 45, "{} chunks", chunks.len());
    }
}

#[test]
fn large_values_with_old_revisions_do_not_shorten_the_chunks() {
    const LARGE_VALUES: usize = 30;
    let mut fixture = Fixture::new();
    let is_large = |number: &usize| matches!(number % 200, 100 | 150);
    let (large, small): (Vec<_>, Vec<_>) = (0..100 * LARGE_VALUES).partition(is_large);
    for number in large.iter().chain(&small) {
        let key = format!("k{number:04}").into();
        let value = vec![0; if is_large(number) { 30_000 } else { 1 }].into();
        let put = PutRequest { key, value, ..PutRequest::default() };
        fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
    }
    let view = fixture.view();
    let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() };

    // No chunk has room for two large values.
    let mut stream = RangeStream::new(all.clone(), 50_000);
    let mut chunks = Vec::new();
    while let Some(chunk) = stream.next(&view).unwrap() {
        chunks.push(chunk.kvs);
    }

    assert_eq!(chunks.concat(), view.range(&all).unwrap().kvs);
    assert!(chunks.len() < 2 * LARGE_VALUES, "{} chunks", chunks.len());
}
