//! Large responses with values that are packed, kept separately and read in parts.

use std::sync::Arc;

use bytes::Bytes;
use env::{Rng, SeededRng};
use mvcc::{LargeResponse, ResponseMemory};
use prost::Message;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use proto::mvccpb::KeyValue;
use simenv::Operation;
use types::{RecordKey, Revision};

use crate::support::Fixture;

const SIZES: [usize; 9] = [700_000, 10, 19_000, 30, 30, 70_000, 600_000, 40_000, 17_000];

fn filled() -> Fixture {
    let mut fixture = Fixture::new();
    for (number, len) in SIZES.into_iter().enumerate().rev() {
        let mut value = vec![0; len];
        SeededRng::new(number as u64).fill(&mut value);
        let key = format!("k{number}").into();
        let put = PutRequest { key, value: value.into(), ..PutRequest::default() };
        fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
    }
    fixture
}

/// The response for all keys, and its expected encoding.
fn list(fixture: &Fixture, memory: &Arc<ResponseMemory>) -> (LargeResponse, Vec<u8>) {
    let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() };
    let view = fixture.view();
    let response = LargeResponse::new(view.draft_range(&all).unwrap(), memory, usize::MAX);
    (response.unwrap(), view.range(&all).unwrap().encode_to_vec())
}

#[test]
fn chunks_may_be_cut_anywhere_and_long_records_are_not_kept() {
    let mut fixture = filled();
    for is_committed in [false, true] {
        if is_committed {
            fixture.commit();
        }
        for budget in [0, 8 << 20] {
            let memory = ResponseMemory::new(budget, budget);
            let (mut response, expected) = list(&fixture, &memory);
            assert!(memory.kept() < 400_000, "{}", memory.kept());

            // The first chunks cut through the prefix of a long field.
            let (start, rest) = expected.split_at(12);
            for chunk in start.chunks(1).chain(rest.chunks(7001)) {
                assert!(response.next_chunk(chunk.len()).unwrap().concat() == chunk);
            }
            assert!(response.is_finished());
        }
    }
}

#[test]
fn cached_chunk_stops_before_a_long_record_that_needs_the_device() {
    let mut fixture = filled();
    fixture.commit();
    let (mut response, expected) = list(&fixture, &ResponseMemory::new(8 << 20, 8 << 20));
    let mut sent = response.next_cached_chunk(700_500).unwrap().concat();
    assert_eq!(sent.len(), 700_500);

    fixture.disk.evict();
    let waits = fixture.disk.waits();
    sent.extend(response.next_cached_chunk(usize::MAX).unwrap().concat());
    assert!(response.next_cached_chunk(usize::MAX).unwrap().is_empty());
    assert_eq!(fixture.disk.waits(), waits);
    assert!(!response.is_finished());

    sent.extend(response.next_chunk(usize::MAX).unwrap().concat());
    assert!(sent == expected);
}

#[test]
fn cached_chunk_reads_no_long_record_if_the_file_system_hides_cache_misses() {
    let mut fixture = filled();
    fixture.commit();
    let (mut response, expected) = list(&fixture, &ResponseMemory::new(8 << 20, 8 << 20));
    fixture.disk.hide_cache_misses();
    fixture.disk.evict();

    let waits = fixture.disk.waits();
    let mut sent = response.next_cached_chunk(usize::MAX).unwrap().concat();
    assert_eq!(fixture.disk.waits(), waits);

    sent.extend(response.next_chunk(usize::MAX).unwrap().concat());
    assert!(sent == expected);
}

#[test]
fn paused_response_finishes_a_long_record_that_has_been_compacted() {
    let mut fixture = filled();
    let (mut response, expected) = list(&fixture, &ResponseMemory::new(8 << 20, 8 << 20));
    let mut sent = response.next_chunk(100_000).unwrap().concat();

    let put = PutRequest { key: "k0".into(), ..PutRequest::default() };
    fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
    fixture.commit();
    assert!(response.follow(&fixture.view()));
    sent.extend(response.next_chunk(100_000).unwrap().concat());

    fixture.compact(fixture.view().revision()).unwrap();
    fixture.finish_compactions();
    response.release();
    assert!(!response.follow(&fixture.view()));
    sent.extend(response.next_chunk(usize::MAX).unwrap().concat());
    assert!(sent == expected);
}

#[test]
fn long_key_is_listed_without_its_value() {
    let mut fixture = Fixture::new();
    let key = "k".repeat(70_000).into();
    let put = PutRequest { key, value: "value".into(), ..PutRequest::default() };
    fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();

    let request = RangeRequest { key: put.key, keys_only: true, ..RangeRequest::default() };
    let view = fixture.view();
    let memory = ResponseMemory::new(8 << 20, 8 << 20);
    let response = LargeResponse::new(view.draft_range(&request).unwrap(), &memory, usize::MAX);
    let sent = response.unwrap().next_chunk(usize::MAX).unwrap().concat();
    assert!(sent == view.range(&request).unwrap().encode_to_vec());
}

/// A store after one put for each of `keys`, compacted at its last revision.
fn with_puts(keys: &[&'static str], value_len: usize) -> Fixture {
    let mut fixture = Fixture::new();
    for &key in keys {
        let value = vec![7; value_len].into();
        let put = PutRequest { key: key.into(), value, ..PutRequest::default() };
        fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
    }
    fixture.compact(fixture.view().revision()).unwrap();
    fixture.finish_compactions();
    fixture
}

/// The response's length has been sent by then.
#[test]
fn response_fails_if_a_record_is_resized_or_missing_when_it_is_read_again() {
    let mut missed = Vec::new();
    for len in [100, 70_000] {
        let fixture = with_puts(&["k", "x"], len);
        let resized = with_puts(&["k", "x"], len + 1);
        let missing = with_puts(&["x", "x"], len);
        for (name, other) in [("resized", resized), ("missing", missing)] {
            let (mut response, _) = list(&fixture, &ResponseMemory::new(8 << 20, 8 << 20));
            response.release();
            assert!(response.follow(&other.view()));
            if !matches!(response.next_chunk(usize::MAX), Err(mvcc::Error::Backend(_))) {
                missed.push((name, len));
            }
        }
    }
    assert!(missed.is_empty(), "{missed:?}");
}

/// Lists `k1` and `k2`, whose records are a long one and `second`. Returns the response's length,
/// and the number of reads from the file.
fn measure_after_a_long_record(second: &[u8]) -> mvcc::Result<(usize, u64)> {
    let mut fixture = Fixture::new();
    for (main, record) in [(2, &long_record("k1", 0)[..]), (3, second)] {
        let key = RecordKey { revision: Revision::new(main, 0), tombstone: false };
        fixture.backend.put_record(key, Bytes::copy_from_slice(record));
    }
    fixture.commit();

    let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() };
    let view = with_puts(&["k1", "k2"], 1).store.view(&fixture.backend);
    let reads = || fixture.disk.counts().of(Operation::Read);
    let before = reads();
    let memory = ResponseMemory::new(8 << 20, 8 << 20);
    let response = LargeResponse::new(view.draft_range(&all)?, &memory, usize::MAX)?;
    Ok((response.encoded_len(), reads() - before))
}

/// Its leaf is too large for the page cache.
fn long_record(key: &str, lease: i64) -> Vec<u8> {
    let key = key.to_owned().into();
    let value = vec![7; 600_000].into();
    KeyValue { key, create_revision: 2, mod_revision: 2, version: 1, value, lease }.encode_to_vec()
}

#[test]
fn long_record_after_another_is_measured_without_reading_its_value() {
    let (len, reads) = measure_after_a_long_record(&long_record("k2", 0)).unwrap();
    assert_eq!(measure_after_a_long_record(&long_record("k2", 5)).unwrap().0, len + 2);

    // The value of this record starts too late to be found in its head.
    let long_key = long_record(&"k".repeat(3002), 0);
    let (longer, whole_reads) = measure_after_a_long_record(&long_key).unwrap();
    assert_eq!(longer, len + 3001);
    assert!(reads < whole_reads, "{reads} {whole_reads}");
}

#[test]
fn malformed_long_record_fails_the_response_before_it_is_sent() {
    let leased = long_record("k2", 1 << 40);
    let cases = [
        ("key as a number", [&[0x08][..], &leased[1..]].concat()),
        ("cut in the value", leased[..500_000].to_vec()),
        ("cut in the lease", leased[..leased.len() - 1].to_vec()),
    ];
    for (name, record) in cases {
        let error = measure_after_a_long_record(&record).expect_err(name).to_string();
        assert!(error.contains("an encoded KeyValue"), "{name}: {error}");
    }
}

#[test]
fn response_does_not_follow_an_older_view() {
    let fixture = with_puts(&["k"], 70_000);
    let (mut response, expected) = list(&fixture, &ResponseMemory::new(8 << 20, 8 << 20));
    assert!(response.follow(&Fixture::new().view()));
    assert!(response.next_chunk(usize::MAX).unwrap().concat() == expected);
}
