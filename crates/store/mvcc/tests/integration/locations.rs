//! Lists whose records have locations: what they read, keep and wait for.

use std::path::Path;

use bytes::Bytes;
use mvcc::{Buffers, Error, LargeResponse, RangeStream, ReadView, ResponseMemory};
use prost::Message;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use proto::mvccpb::KeyValue;
use proto::raw::RangeResponse;
use simenv::Operation;
use types::{RecordKey, Revision};

use crate::support::{Fixture, PATH};

const KEYS: usize = 1000;

fn key(number: usize) -> Bytes {
    format!("k{number:05}").into()
}

fn put(fixture: &mut Fixture, number: usize, len: usize) {
    let value = format!("<{number:06}>").repeat(len / 8).into();
    let put = PutRequest { key: key(number), value, ..PutRequest::default() };
    fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
}

/// Values of 2 kB that were written in an order unrelated to their keys.
fn filled() -> Fixture {
    let mut fixture = Fixture::locating();
    (0..KEYS).for_each(|write| put(&mut fixture, write * 237 % KEYS, 2000));
    fixture.commit();
    fixture
}

fn all() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() }
}

fn reads(fixture: &Fixture) -> u64 {
    fixture.disk.counts().of(Operation::Read)
}

/// The measured response, and the memory that it keeps.
fn measure(view: &ReadView) -> (LargeResponse, usize) {
    let memory = ResponseMemory::new(8 << 20, 8 << 20);
    let response = LargeResponse::new(view.draft_range(&all()).unwrap(), &memory, usize::MAX);
    (response.unwrap(), memory.kept())
}

/// The key-values of a stream, and how many of its chunks were one buffer.
fn stream(view: &ReadView) -> mvcc::Result<(Vec<Bytes>, usize)> {
    let mut stream = RangeStream::new(all(), 1 << 20);
    let buffers = &mut Buffers::default();
    let mut kvs = Vec::new();
    let mut single_buffers = 0;
    while let Some(message) = stream.next_message(view, buffers)? {
        let chunk =
            RangeResponse { kvs: message.range_response.unwrap().kvs, ..Default::default() };
        if !message.encoded_kvs.is_empty() {
            assert!(message.encoded_kvs == chunk.encode_to_vec());
            single_buffers += 1;
        }
        // Copies leave the buffers free for the next chunks.
        kvs.extend(chunk.kvs.iter().map(|kv| Bytes::copy_from_slice(kv)));
    }
    Ok((kvs, single_buffers))
}

#[test]
fn large_response_needs_no_first_pass_no_kept_record_and_no_blocking_thread() {
    let fixture = filled();
    let before = reads(&fixture);
    let (mut response, kept) = measure(&fixture.view());
    assert!(reads(&fixture) - before <= 16 && kept < 100 * KEYS, "{kept}");
    assert_eq!(fixture.view().committed().cached_bytes() >> 20, 0);

    let mut sent = Vec::new();
    while !response.is_finished() {
        let chunk = response.next_cached_chunk(70_001).unwrap();
        assert!(!chunk.is_empty());
        sent.extend(chunk.concat());
    }
    assert!(sent == fixture.view().range(&all()).unwrap().encode_to_vec());
    assert!(response.has_read_file());
}

#[test]
fn located_buffered_and_long_records_mix_in_one_list() {
    let mut fixture = filled();
    put(&mut fixture, 500, 300_000);
    put(&mut fixture, 501, 30_000);
    fixture.commit();
    put(&mut fixture, 3, 2000);
    put(&mut fixture, 502, 30_000);
    let view = fixture.view();
    let expected = view.range(&all()).unwrap();

    for is_released in [false, true] {
        let (mut response, _) = measure(&view);
        let mut sent = response.next_chunk(100_000).unwrap().concat();
        if is_released {
            response.release();
        }
        sent.extend(response.next_chunk(usize::MAX).unwrap().concat());
        assert!(sent == expected.encode_to_vec());
    }

    let (kvs, single_buffers) = stream(&view).unwrap();
    assert!(kvs == expected.kvs && single_buffers >= 5, "{single_buffers}");
}

#[test]
fn thread_that_must_not_wait_reads_no_leaves_and_nothing_cold() {
    let mut fixture = filled();
    let (mut response, _) = measure(&fixture.view());
    let expected = fixture.view().range(&all()).unwrap().encode_to_vec();
    fixture.disk.evict();
    let mut sent = response.next_cached_chunk(usize::MAX).unwrap().concat();
    assert!(matches!(stream(&fixture.view().non_blocking()), Err(Error::OverBudget)));
    assert_eq!((sent.len() / 100, fixture.disk.waits()), (0, 0));

    // The new file has no locations yet.
    fixture.reopen();
    assert!(response.follow(&fixture.view()));
    assert!(response.next_cached_chunk(usize::MAX).unwrap().is_empty());
    sent.extend(response.next_chunk(usize::MAX).unwrap().concat());
    assert!(sent == expected);
}

#[test]
fn cold_list_is_read_in_the_order_of_the_file() {
    let fixture = filled();
    fixture.disk.evict();
    let (mut response, kept) = measure(&fixture.view());
    assert!(kept > 2000 * KEYS, "{kept}");

    let sent = response.next_cached_chunk(usize::MAX).unwrap().concat();
    assert!(sent == fixture.view().range(&all()).unwrap().encode_to_vec());
    assert!(!response.has_read_file());
}

#[test]
fn first_list_after_a_restart_learns_the_locations() {
    let mut fixture = filled();
    fixture.reopen();
    assert!(measure(&fixture.view()).1 > 2000 * KEYS);
    assert!(measure(&fixture.view()).1 < 100 * KEYS);
}

#[test]
fn read_that_must_exceed_its_limit_is_not_begun() {
    let fixture = filled();
    let before = reads(&fixture);
    let limited = fixture.view().with_read_limit(1 << 20).range(&all());
    assert!(matches!(limited, Err(Error::OverBudget)) && reads(&fixture) == before);
    assert!(fixture.view().with_read_limit(3 << 20).range(&all()).is_ok());
}

#[test]
fn list_in_which_short_and_located_values_alternate_uses_the_locations() {
    let mut fixture = Fixture::locating_from(1000);
    (0..1024).for_each(|number| put(&mut fixture, number, if number % 2 == 0 { 8 } else { 2000 }));
    fixture.commit();

    let (_, kept) = measure(&fixture.view());
    assert!(kept < 512 * 1000, "{kept}");
}

#[test]
fn previous_value_takes_one_read() {
    let fixture = filled();
    let view = fixture.view();
    let before = reads(&fixture);
    let previous = view.prev_kv(&key(7), view.revision() + 1).unwrap();
    assert_eq!(reads(&fixture) - before, 1);
    assert_eq!(previous, view.get(&key(7), 0).unwrap());
}

#[test]
fn flipped_bit_fails_each_kind_of_read() {
    type Read = fn(&ReadView) -> mvcc::Result<()>;
    let kinds: [Read; 3] = [
        |view| stream(view).map(drop),
        |view| measure(view).0.next_chunk(usize::MAX).map(drop),
        |view| view.prev_kv(&key(500), view.revision() + 1).map(drop),
    ];
    for read in kinds {
        let fixture = filled();
        let file = fixture.disk.content(Path::new(PATH)).unwrap();
        let value = file.windows(8).position(|bytes| bytes == b"<000500>").unwrap();
        fixture.disk.damage(Path::new(PATH), value as u64 + 1, b"1");

        let error = read(&fixture.view()).unwrap_err().to_string();
        assert!(error.contains("checksum"), "{error}");
    }
}

/// A view whose index has the keys 0 and 1, and whose file has `second` as the record of key 1.
fn view_with_record(second: Bytes) -> ReadView {
    let mut indexed = Fixture::new();
    (0..2).for_each(|number| put(&mut indexed, number, 2000));
    let first = indexed.view().range(&all()).unwrap().kvs.remove(0);

    let mut stored = Fixture::locating();
    for (main, record) in [(2, first), (3, second)] {
        let key = RecordKey { revision: Revision::new(main, 0), tombstone: false };
        stored.backend.put_record(key, record);
    }
    stored.commit();
    indexed.store.view(&stored.backend)
}

#[test]
fn located_record_with_a_valid_checksum_must_still_be_well_formed() {
    let view = view_with_record(vec![0xff; 2000].into());
    let errors = [stream(&view).unwrap_err(), measure(&view).0.next_chunk(usize::MAX).unwrap_err()];
    for error in errors {
        assert!(error.to_string().contains("an encoded KeyValue"), "{error}");
    }
}

#[test]
fn stream_refuses_a_located_record_of_another_key() {
    let other = KeyValue { key: key(7), mod_revision: 3, version: 1, ..KeyValue::default() };
    let error = stream(&view_with_record(other.encode_to_vec().into())).unwrap_err();
    assert!(error.to_string().contains("the key stored in the index"), "{error}");
}

/// The measured length is already sent, so another one would shift all later fields.
#[test]
fn record_whose_length_has_changed_since_it_was_measured_fails_the_response() {
    let view_with_value = |len| {
        let value = vec![b'v'; len].into();
        let kv = KeyValue { key: key(1), mod_revision: 3, value, ..KeyValue::default() };
        view_with_record(kv.encode_to_vec().into())
    };

    let (mut response, _) = measure(&view_with_value(2000));
    assert!(response.follow(&view_with_value(1900)));

    let error = response.next_chunk(usize::MAX).unwrap_err();
    assert!(error.to_string().contains("the record that was read before"), "{error}");
}
