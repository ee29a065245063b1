//! Reads of a store that no cache holds: how often they wait for the device.

use bytes::Bytes;
use mvcc::{Error, LargeResponse, Ranges, ResponseMemory};
use prost::Message;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use proto::mvccpb::KeyValue;
use simenv::Operation;

use crate::support::Fixture;

const KEYS: usize = 3000;
const PAGE: usize = 300;
/// Without reading ahead, nearly every key of a page waits.
const WAITS_MAX: u64 = PAGE as u64 / 10;

fn key(number: usize) -> Bytes {
    format!("k{number:05}").into()
}

/// Values of 2 kB that were written in an order unrelated to their keys.
fn cold_store() -> Fixture {
    let mut fixture = Fixture::new();
    for write in 0..KEYS {
        let (key, value) = (key(write * 1237 % KEYS), vec![write as u8; 2000].into());
        let put = PutRequest { key, value, ..PutRequest::default() };
        fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
    }
    fixture.commit();
    evict(&mut fixture);
    fixture
}

fn evict(fixture: &mut Fixture) {
    fixture.reopen();
    fixture.disk.evict();
}

fn page() -> RangeRequest {
    RangeRequest { key: key(0), range_end: key(PAGE), ..RangeRequest::default() }
}

/// The values that an update of the page's keys would replace.
fn previous_values(fixture: &Fixture, bytes_max: usize) -> Vec<Option<Bytes>> {
    let view = fixture.view();
    let keys: Vec<Bytes> = (0..PAGE).map(key).collect();
    let events: Vec<_> = keys.iter().map(|key| (&key[..], view.revision() + 1)).collect();
    view.prev_kvs(&events, bytes_max).unwrap()
}

#[test]
fn a_group_of_previous_values_is_bounded() {
    let previous = previous_values(&cold_store(), 9000);
    assert_eq!(previous.into_iter().flatten().count(), 5);
}

#[test]
fn a_list_and_previous_values_are_read_ahead() {
    let mut fixture = cold_store();
    let whole = fixture.view().range(&page()).unwrap();
    assert_eq!(whole.kvs.len(), PAGE);
    assert!((1..WAITS_MAX).contains(&fixture.disk.waits()), "{}", fixture.disk.waits());

    evict(&mut fixture);
    let draft = fixture.view().draft_range(&page()).unwrap();
    let memory = ResponseMemory::new(8 << 20, 8 << 20);
    let mut large = LargeResponse::new(draft, &memory, usize::MAX).unwrap();
    assert_eq!(large.next_chunk(usize::MAX).unwrap().concat(), whole.encode_to_vec());
    assert!((1..WAITS_MAX).contains(&fixture.disk.waits()), "{}", fixture.disk.waits());

    evict(&mut fixture);
    let previous = previous_values(&fixture, usize::MAX);
    assert_eq!(previous.into_iter().flatten().collect::<Vec<_>>(), whole.kvs);
    assert!(fixture.disk.waits() < WAITS_MAX, "{}", fixture.disk.waits());
}

#[test]
fn a_leaf_of_several_pages_takes_one_read() {
    let fixture = cold_store();
    let reads = || fixture.disk.counts().of(Operation::Read);
    let before = reads();
    (0..100).for_each(|number| assert!(fixture.view().get(&key(number), 0).unwrap().is_some()));
    assert!(reads() - before < 125, "{}", reads() - before);
}

#[test]
fn a_non_blocking_view_serves_only_what_is_cached() {
    let fixture = cold_store();
    let waiting = fixture.view().range(&RangeRequest { limit: 1, ..page() }).unwrap();
    let (view, waits) = (fixture.view().non_blocking(), fixture.disk.waits());
    assert_eq!(view.range(&RangeRequest { limit: 1, ..page() }).unwrap(), waiting);
    assert!(matches!(view.range(&page()), Err(Error::OverBudget)));
    assert_eq!(fixture.disk.waits(), waits);
}

#[test]
fn a_write_defers_a_range_that_is_not_cached() {
    let mut fixture = cold_store();
    fixture.store.defer_above(32 << 10);
    let get = Request::RequestRange(RangeRequest { key: key(7), ..RangeRequest::default() });
    let txn =
        TxnRequest { success: vec![RequestOp { request: Some(get) }], ..TxnRequest::default() };
    let deferred = |fixture: &mut Fixture| {
        let applied = fixture.store.txn(&mut fixture.backend, &txn, &|_| true, Ranges::Execute);
        applied.unwrap().deferred.len()
    };
    assert_eq!(deferred(&mut fixture), 1);
    fixture.view().get(&key(7), 0).unwrap();
    assert_eq!(deferred(&mut fixture), 0);
}

#[test]
fn a_keys_only_list_reads_only_the_records_of_leased_keys() {
    let mut fixture = cold_store();
    let unleased_at = fixture.store.revision();
    let put = PutRequest { key: key(7), lease: 9, ..PutRequest::default() };
    fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
    fixture.commit();
    evict(&mut fixture);
    let memory = ResponseMemory::new(8 << 20, 8 << 20);
    // Lists the page both at once and in chunks, and returns its leases and the reads of the file.
    let list = |revision| {
        let request = RangeRequest { keys_only: true, revision, ..page() };
        let reads_before = fixture.disk.counts().of(Operation::Read);
        let whole = fixture.view().range(&request).unwrap();
        let draft = fixture.view().draft_range(&request).unwrap();
        let mut large = LargeResponse::new(draft, &memory, usize::MAX).unwrap();
        assert_eq!(large.next_chunk(usize::MAX).unwrap().concat(), whole.encode_to_vec());
        let kvs = whole.kvs.into_iter().map(|kv| KeyValue::decode(kv).unwrap());
        let leases: Vec<_> = kvs.filter(|kv| kv.lease != 0).map(|kv| (kv.key, kv.lease)).collect();
        (leases, fixture.disk.counts().of(Operation::Read) - reads_before)
    };

    assert_eq!(list(unleased_at), (vec![], 0));
    let (leases, reads) = list(0);
    assert_eq!(leases, [(key(7), 9)]);
    assert!(reads < 10, "{reads}");
}
