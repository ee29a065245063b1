//! Restoring a store from its database: compaction markers, leases and corruption.

use backend::Bucket;
use backend::schema::compact_revision::{FINISHED, SCHEDULED, encode};
use bytes::Bytes;
use mvcc::{Error, Store};
use prost::Message;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use proto::mvccpb::KeyValue;
use types::{RecordKey, Revision};

use crate::support;
use crate::support::Fixture;

fn kv(key: &'static str, create_revision: i64, mod_revision: i64, version: i64) -> Bytes {
    let kv = KeyValue {
        key: key.into(),
        create_revision,
        mod_revision,
        version,
        value: "value".into(),
        lease: 0,
    };
    kv.encode_to_vec().into()
}

fn put_record(fixture: &mut Fixture, main: i64, value: Bytes) {
    let key = RecordKey { revision: Revision::new(main, 0), tombstone: false };
    fixture.backend.put_record(key, value);
}

fn delete_record(fixture: &mut Fixture, main: i64, key: &'static str) {
    let value = KeyValue { key: key.into(), ..KeyValue::default() }.encode_to_vec();
    let key = RecordKey { revision: Revision::new(main, 0), tombstone: true };
    fixture.backend.put_record(key, value.into());
}

fn put_marker(fixture: &mut Fixture, key: &'static [u8], main: i64) {
    fixture.backend.put(Bucket::Meta, key, encode(main).to_vec());
}

fn committed(mut fixture: Fixture) -> Fixture {
    fixture.commit();
    fixture.reopen();
    fixture
}

#[test]
fn empty_database_is_at_revision_1() {
    let fixture = committed(Fixture::new());
    assert_eq!((fixture.store.revision(), fixture.store.compact_revision()), (1, -1));
    assert!(fixture.compactions.is_empty());
}

/// etcd before 3.5.16 removed a tombstone at the compact revision, so the newest record can be
/// older than the compaction.
#[test]
fn restored_revision_is_at_least_the_compact_revision() {
    let mut fixture = Fixture::new();
    put_record(&mut fixture, 2, kv("key", 2, 2, 1));
    put_marker(&mut fixture, SCHEDULED, 5);
    put_marker(&mut fixture, FINISHED, 5);
    let fixture = committed(fixture);
    assert_eq!((fixture.store.revision(), fixture.store.compact_revision()), (5, 5));

    let mut fixture = Fixture::new();
    put_record(&mut fixture, 2, kv("key", 2, 2, 1));
    put_marker(&mut fixture, SCHEDULED, 5);
    let mut fixture = committed(fixture);
    assert_eq!((fixture.store.revision(), fixture.store.compact_revision()), (5, 5));
    assert_eq!(fixture.compactions.len(), 1);
    fixture.finish_compactions();
    assert_eq!(fixture.view().hashed_compactions(), [0; 0], "the hash may be incomplete");
    fixture.reopen();
    assert!(fixture.compactions.is_empty());
    assert!(fixture.view().get(b"key", 5).unwrap().is_some());
}

/// `etcdutl snapshot restore --bump-revision --mark-compacted` writes such a record.
#[test]
fn empty_record_only_bumps_the_revision() {
    let mut fixture = Fixture::new();
    put_record(&mut fixture, 2, kv("key", 2, 2, 1));
    put_record(&mut fixture, 1_000_000_002, Bytes::new());
    put_marker(&mut fixture, SCHEDULED, 1_000_000_002);
    let mut fixture = committed(fixture);
    assert_eq!(fixture.store.revision(), 1_000_000_002);
    assert_eq!(fixture.store.compact_revision(), 1_000_000_002);
    fixture.finish_compactions();
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    assert_eq!(fixture.view().range(&all).unwrap().count, 1);
    assert_eq!(fixture.view().visible_keys(), 1);
    let old = RangeRequest { revision: 2, ..all };
    assert!(matches!(fixture.view().range(&old), Err(Error::Compacted)));
    let put = PutRequest { key: "new".into(), ..PutRequest::default() };
    let applied = fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
    assert_eq!(applied.response.header.unwrap().revision, 1_000_000_003);
    let fixture = committed(fixture);
    assert_eq!(fixture.store.revision(), 1_000_000_003);
}

#[test]
fn compacted_key_keeps_its_create_revision_and_version() {
    let mut fixture = Fixture::new();
    put_record(&mut fixture, 9, kv("key", 3, 9, 7));
    delete_record(&mut fixture, 10, "gone");
    put_marker(&mut fixture, SCHEDULED, 10);
    put_marker(&mut fixture, FINISHED, 10);
    let mut fixture = committed(fixture);
    for (key, create_revision, version) in [("key", 3, 8), ("gone", 12, 1)] {
        let put = PutRequest { key: key.into(), ..PutRequest::default() };
        fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
        let found = fixture.view().get(key.as_bytes(), 0).unwrap().unwrap();
        let found = KeyValue::decode(found).unwrap();
        assert_eq!((found.create_revision, found.version), (create_revision, version));
    }
}

#[test]
fn corrupt_record_is_reported_with_its_location() {
    let cases: [(Bytes, &str); 4] = [
        (Bytes::from_static(&[0x0a, 0x7f, b'x']), "an encoded KeyValue"),
        (kv("key", 9, 2, 1), "a valid create revision and version"),
        (kv("key", -1, 2, 1), "a valid create revision and version"),
        (kv("key", 2, 2, -5), "a valid create revision and version"),
    ];
    for (value, expected) in cases {
        let mut fixture = Fixture::new();
        put_record(&mut fixture, 2, value);
        fixture.commit();
        let error = Store::restore(fixture.backend.last_committed()).err().unwrap().to_string();
        assert!(error.contains(support::PATH) && error.contains("bucket key"), "{error}");
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn put_and_tombstone_at_one_revision_are_corruption() {
    let mut fixture = Fixture::new();
    put_record(&mut fixture, 2, kv("key", 2, 2, 1));
    delete_record(&mut fixture, 2, "key");
    fixture.commit();
    let error = Store::restore(fixture.backend.last_committed()).err().unwrap().to_string();
    assert!(error.contains("a revision above the previous record's"), "{error}");
}

#[test]
fn malformed_compaction_markers_are_corruption() {
    for key in [SCHEDULED, FINISHED] {
        let mut fixture = Fixture::new();
        fixture.backend.put(Bucket::Meta, key, &b"no revision"[..]);
        fixture.commit();
        let error = Store::restore(fixture.backend.last_committed()).err().unwrap();
        assert!(matches!(error, backend::Error::Corrupted { .. }), "{error}");
    }
}

/// The index determines a record's key. A record with another key means that the index or the
/// record is corrupt.
#[test]
fn record_with_another_key_is_reported_as_corruption() {
    let mut fixture = Fixture::new();
    let put = PutRequest { key: "key".into(), ..PutRequest::default() };
    fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
    let index_of_key = Store::restore(fixture.backend.last_committed()).unwrap().store;
    drop(index_of_key);
    let mut other = Fixture::new();
    put_record(&mut other, 2, kv("other", 2, 2, 1));
    let view = fixture.store.view(&other.backend);
    let request = RangeRequest { key: "key".into(), ..RangeRequest::default() };
    let error = view.range(&request).unwrap_err().to_string();
    assert!(error.contains("the key stored in the index"), "{error}");
    let view = fixture.store.view(&Fixture::new().backend);
    let error = view.get(b"key", 0).unwrap_err().to_string();
    assert!(error.contains("a record for the indexed revision"), "{error}");
}
