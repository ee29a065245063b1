//! Large responses with values that are packed, kept separately and read in parts.

use std::sync::Arc;

use env::{Rng, SeededRng};
use mvcc::{LargeResponse, ResponseMemory};
use prost::Message;
use proto::etcdserverpb::{PutRequest, RangeRequest};

use crate::support::Fixture;

const SIZES: [usize; 9] = [700_000, 10, 9000, 30, 30, 70_000, 600_000, 40_000, 5000];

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

#[test]
fn response_does_not_follow_an_older_view() {
    let fixture = with_puts(&["k"], 70_000);
    let (mut response, expected) = list(&fixture, &ResponseMemory::new(8 << 20, 8 << 20));
    assert!(response.follow(&Fixture::new().view()));
    assert!(response.next_chunk(usize::MAX).unwrap().concat() == expected);
}
