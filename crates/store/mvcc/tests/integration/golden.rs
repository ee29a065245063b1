//! Tests against databases and responses recorded from Go etcd.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use mvcc::{KvHash, Ranges, ReadView};
use prost::Message;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use proto::mvccpb::KeyValue;
use serde_json::Value;
use types::{LeaseId, RecordKey, Revision};

use crate::support::Fixture;
use crate::support::golden::Archive;

/// The single-member archives.
const SINGLE: [&str; 10] = [
    "single-sigterm",
    "single-sigkill",
    "single-sigkill-lagging",
    "single-sigterm-nosnap",
    "v3.6.14/single-sigterm",
    "v3.6.14/single-sigkill-lagging",
    "v3.7.1/single-sigterm",
    "v3.7.1/single-sigkill",
    "v3.7.1/single-sigkill-lagging",
    "v3.7.1/single-sigterm-nosnap",
];

fn database(archive: &Archive) -> Fixture {
    Fixture::with_file(archive.file("data/member/snap/db"))
}

fn everything(view: &ReadView, revision: i64) -> Vec<KeyValue> {
    let request = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        revision,
        ..RangeRequest::default()
    };
    let kvs = view.range(&request).unwrap().kvs;
    kvs.into_iter().map(|kv| KeyValue::decode(kv).unwrap()).collect()
}

fn base64(value: &Value) -> Bytes {
    STANDARD.decode(value.as_str().unwrap_or_default()).unwrap().into()
}

/// The key-values of a response printed by `etcdctl -w json`.
fn pairs(response: &Value) -> Vec<KeyValue> {
    let pair = |kv: &Value| KeyValue {
        key: base64(&kv["key"]),
        create_revision: kv["create_revision"].as_i64().unwrap_or(0),
        mod_revision: kv["mod_revision"].as_i64().unwrap_or(0),
        version: kv["version"].as_i64().unwrap_or(0),
        value: base64(&kv["value"]),
        lease: kv["lease"].as_i64().unwrap_or(0),
    };
    response["kvs"].as_array().unwrap().iter().map(pair).collect()
}

/// Checks a database against the recorded contents. Returns the number of revisions checked.
fn check_contents(fixture: &Fixture, archive: &Archive) -> usize {
    let view = fixture.view();
    let mut checked = 0;
    for name in archive.names("expected") {
        let Some(rest) = name.strip_prefix("get-all.") else { continue };
        let response = archive.json(&format!("expected/{name}"));
        let revision = match rest.strip_prefix("rev").and_then(|rest| rest.strip_suffix(".json")) {
            Some(revision) => revision.parse().unwrap(),
            None => response["header"]["revision"].as_i64().unwrap(),
        };
        if revision <= view.revision() {
            assert_eq!(everything(&view, revision), pairs(&response), "{name}");
            checked += 1;
        }
    }
    checked
}

/// Checks a database against the recorded hashes. Returns the number of hashes checked.
fn check_hashes(fixture: &Fixture, recorded: &Value) -> usize {
    let view = fixture.view();
    let mut checked = 0;
    for entry in recorded.as_array().unwrap() {
        for member in entry["resp"].as_array().unwrap() {
            let response = &member["HashKV"];
            let header = response["header"]["revision"].as_i64().unwrap();
            let revision = entry["revision"].as_i64().filter(|at| *at > 0).unwrap_or(header);
            if revision > view.revision() {
                continue;
            }
            let hash = u32::try_from(response["hash"].as_u64().unwrap()).unwrap();
            let compact_revision = response["compact_revision"].as_i64().unwrap();
            let expected = KvHash { hash, compact_revision, revision };
            assert_eq!(view.hash(revision).unwrap(), expected, "at {revision}");
            checked += 1;
        }
    }
    checked
}

#[test]
fn single_member_hashes_match_go() {
    for name in SINGLE {
        let archive = Archive::open(name);
        let fixture = database(&archive);
        let hashes = check_hashes(&fixture, &archive.json("expected/hashkv.json"));
        assert!(hashes >= 4, "{name}: {hashes}");
        assert!(fixture.compactions.is_empty());
        if !name.contains("lagging") {
            assert_eq!((fixture.store.revision(), fixture.store.compact_revision()), (117, 30));
        }
    }
}

#[test]
fn contents_match_go_at_every_recorded_revision() {
    let archive = Archive::open("v3.7.1/single-sigterm");
    assert_eq!(check_contents(&database(&archive), &archive), 8);
}

#[test]
fn cluster_member_contents_and_hashes_match_go() {
    for version in ["", "v3.7.1/"] {
        let expected = Archive::open(&format!("{version}cluster3-expected"));
        for member in 1..=3 {
            let name = format!("{version}cluster3-m{member}");
            let fixture = Fixture::with_file(Archive::open(&name).file("member/snap/db"));
            assert!(check_hashes(&fixture, &expected.json("hashkv.json")) >= 4, "{name}");
            let response = expected.json("get-all.json");
            assert_eq!(everything(&fixture.view(), 0), pairs(&response), "{name}");
        }
    }
}

#[test]
fn saved_and_restored_snapshots_have_the_recorded_contents() {
    let saved = Fixture::with_file(harness::golden::decompress("etcdctl-snapshot-save.db.gz"));
    let response = Archive::open("single-sigterm").json("expected/get-all.json");
    assert_eq!(everything(&saved.view(), 0), pairs(&response));
    let restored = database(&Archive::open("etcdutl-restored-before-first-boot"));
    assert_eq!(everything(&restored.view(), 0), pairs(&response));
}

#[test]
fn restore_returns_the_leased_keys() {
    let fixture = database(&Archive::open("v3.7.1/single-sigterm"));
    let with_lease = everything(&fixture.view(), 0).into_iter().filter(|kv| kv.lease != 0);
    let expected: Vec<_> = with_lease.map(|kv| (kv.key, LeaseId(kv.lease))).collect();
    assert_eq!(fixture.leases, expected);
    assert_eq!(expected.len(), 2);
}

fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// The transaction of revision 48.
fn script_txn() -> TxnRequest {
    let range =
        RangeRequest { key: "k/".into(), range_end: "k0".into(), ..RangeRequest::default() };
    let delete = DeleteRangeRequest { key: "k/01".into(), ..DeleteRangeRequest::default() };
    TxnRequest {
        compare: vec![Compare {
            target: CompareTarget::Value as i32,
            key: "k/00".into(),
            target_union: Some(TargetUnion::Value("w0".into())),
            ..Compare::default()
        }],
        success: vec![
            op(Request::RequestPut(put("txn/a", "1"))),
            op(Request::RequestPut(put("txn/b", "2"))),
            op(Request::RequestDeleteRange(delete)),
            op(Request::RequestPut(put("k/02", "from-txn"))),
            op(Request::RequestRange(range)),
        ],
        failure: vec![op(Request::RequestPut(put("txn/failed", "x")))],
    }
}

/// Replays the writes that produced the golden directories, including the compaction at 30.
fn run_script(fixture: &mut Fixture, big: Bytes, binary: Bytes) {
    let write = |fixture: &mut Fixture, request: PutRequest| {
        fixture.store.put(&mut fixture.backend, &request, &|_| true).unwrap();
    };
    write(fixture, put("empty", ""));
    write(fixture, put("big", big));
    write(fixture, put("bin", binary));
    write(fixture, put(&b"\x00\x01\xffbinkey"[..], "binary key"));
    for letter in ["v", "w"] {
        for at in 0..20 {
            write(fixture, put(format!("k/{at:02}"), format!("{letter}{at}")));
        }
    }
    let ten_to_fifteen =
        DeleteRangeRequest { key: "k/10".into(), range_end: "k/15".into(), prev_kv: false };
    fixture.store.delete_range(&mut fixture.backend, &ten_to_fifteen).unwrap();
    write(fixture, put("k/12", "reborn"));
    let missing = DeleteRangeRequest { key: "nosuchkey".into(), ..DeleteRangeRequest::default() };
    fixture.store.delete_range(&mut fixture.backend, &missing).unwrap();
    let applied =
        fixture.store.txn(&mut fixture.backend, &script_txn(), &|_| true, Ranges::Skip).unwrap();
    assert!(applied.response.succeeded);
    let leased =
        |key: &'static str, value: &'static str, lease| PutRequest { lease, ..put(key, value) };
    write(fixture, leased("lease/a", "la", 0x1111));
    write(fixture, leased("lease/b", "lb", 0x1111));
    write(fixture, leased("lease/c", "lc", 0x2222));
    write(fixture, leased("lease/c", "lc2", 0x7fff_ffff_ffff_ff01));
    write(fixture, PutRequest { ignore_lease: true, ..put("lease/a", "la2") });
    write(fixture, PutRequest { ignore_value: true, ..put("lease/b", "") });
    fixture.compact(30).unwrap();
    fixture.finish_compactions();
    for at in 0..60 {
        write(fixture, put(format!("loop/{:03}", at % 7), format!("loop{at}")));
    }
    write(fixture, put("asroot", "rootval"));
    write(fixture, put("only", "aliceval"));
    write(fixture, put("fromstdin", "stdin\0value"));
}

fn records(fixture: &Fixture) -> Vec<(RecordKey, Bytes)> {
    let (from, to) = (Revision::default(), Revision::new(i64::MAX, 0));
    fixture.backend.view().records(from, to).map(Result::unwrap).collect()
}

#[test]
fn the_same_writes_make_the_same_records_and_the_same_compaction_hash() {
    let archive = Archive::open("v3.7.1/single-sigterm");
    let real = database(&archive);
    let value = |key: &[u8]| {
        let kv = real.view().get(key, 0).unwrap().unwrap();
        KeyValue::decode(kv).unwrap().value
    };
    let mut fixture = Fixture::new();
    run_script(&mut fixture, value(b"big"), value(b"bin"));
    let (actual, expected) = (records(&fixture), records(&real));
    assert_eq!(actual.len(), expected.len());
    for (actual, expected) in actual.iter().zip(&expected) {
        assert_eq!(actual, expected);
    }
    // Go etcd logged the hash in its "storing new hash" line.
    let log = String::from_utf8(archive.file("etcd.log")).unwrap();
    let line = log.lines().find(|line| line.contains("storing new hash")).unwrap();
    let line: Value = serde_json::from_str(line).unwrap();
    let hash = u32::try_from(line["hash"].as_u64().unwrap()).unwrap();
    let compact_revision = line["compact-revision"].as_i64().unwrap();
    let revision = line["revision"].as_i64().unwrap();
    assert_eq!(fixture.view().hash_kv(30).unwrap(), KvHash { hash, compact_revision, revision });
}
