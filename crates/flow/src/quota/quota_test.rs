//! Matching, charges and limits.

use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;
use proto::access::Op;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};

use super::*;

/// Each prefix has one key, which ends with `old`, and 900 bytes.
struct Store;

impl Stored for Store {
    fn has_key(&self, key: &[u8]) -> bool {
        key.ends_with(b"old")
    }
    fn record_bytes(&self, _: &[u8]) -> u64 {
        900
    }
    fn keys(&self, _: &Bytes) -> u64 {
        1
    }
    fn bytes(&self, _: &[u8]) -> u64 {
        900
    }
}

fn table(prefixes: &[&str], limits: Limits) -> Table {
    Table::new(prefixes.iter().map(|it| Quota { prefix: (*it).to_owned(), limits }).collect())
}

/// A put that is charged `bytes`.
fn put(key: &'static str, bytes: usize) -> RequestOp {
    let value = vec![0; bytes - 80 - key.len()].into();
    let put = PutRequest { key: key.into(), value, ..PutRequest::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

fn txn(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
    let txn = TxnRequest { compare: Vec::new(), success, failure };
    RequestOp { request: Some(Request::RequestTxn(txn)) }
}

fn charged(limits: Limits, op: &RequestOp) -> Vec<Charge> {
    charges(&table(&["*/", "compact"], limits), Op::of(op).unwrap(), &Store)
}

/// The time and the returned wait are in milliseconds.
fn admit(gate: &mut Gate, limits: Limits, op: &RequestOp, now: u64) -> Result<u128, Limit> {
    let now = Monotonic::default() + Duration::from_millis(now);
    gate.forget_idle(now);
    gate.admit(&charged(limits, op), &Store, now).map(|it| it.as_millis()).map_err(|it| it.limit)
}

#[test]
fn nested_prefixes_all_apply_and_a_name_replaces_a_wildcard() {
    let table = table(&["/t/*/", "/t/big/", "/t/*/logs/", "/t/b", ""], Limits::default());
    let found = |key: &str| {
        let matches = table.matches(key.as_bytes()).into_iter();
        Vec::from_iter(matches.map(|(length, it)| format!("{}={}", &key[..length], it.prefix)))
    };
    assert_eq!(found("/t/a/k"), ["=", "/t/a/=/t/*/"]);
    assert_eq!(found("/t//k"), ["=", "/t//=/t/*/"]);
    assert_eq!(found("/t/a"), ["="]);
    let all = ["=", "/t/b=/t/b", "/t/big/=/t/big/", "/t/big/logs/=/t/*/logs/"];
    assert_eq!(found("/t/big/logs/1"), all);
    assert_eq!(table.quotas().iter().filter(|it| it.overlaps("/t/a/")).count(), 3);
}

#[test]
fn transaction_is_charged_for_its_larger_branch_at_any_depth() {
    let nested = txn(vec![put("a/1", 100)], vec![put("a/2", 300), put("b/1", 100)]);
    let op = txn(vec![put("a/old", 100), nested, put("free", 999)], vec![put("a/3", 350)]);
    let charges = charged(Limits::default(), &op);
    let sums = Vec::from_iter(charges.iter().map(|it| (it.bytes, it.new_keys, it.puts)));
    assert_eq!(sums, [(400, 1, 2), (100, 1, 1)]);
}

#[test]
fn updates_pass_up_to_a_quarter_above_the_bytes() {
    let limits = Limits { bytes: Some(1000), ..Limits::default() };
    let passes = |op| admit(&mut Gate::default(), limits, &op, 0).is_ok();
    assert_eq!([put("a/new", 100), put("a/new", 101)].map(passes), [true, false]);
    assert_eq!([put("a/old", 350), put("a/old", 351)].map(passes), [true, false]);
    assert_eq!([put("compact_rev_key", 999), put("compact", 999)].map(passes), [true, false]);
    let touch = PutRequest { key: "a/old".into(), ignore_value: true, ..PutRequest::default() };
    assert!(!passes(RequestOp { request: Some(Request::RequestPut(touch)) }));
}

#[test]
fn requests_in_flight_count_and_refused_ones_do_not() {
    let (gate, limits) = (&mut Gate::default(), Limits { keys: Some(2), ..Limits::default() });
    assert_eq!(admit(gate, limits, &put("b/1", 100), 0), Ok(0));
    let both = txn(vec![put("a/1", 100), put("b/2", 100)], Vec::new());
    assert_eq!(admit(gate, limits, &both, 0), Err(Limit::Keys));
    assert_eq!(admit(gate, limits, &put("b/old", 100), 0), Ok(0));
    gate.release(&charged(limits, &put("b/1", 100)), Duration::ZERO);
    assert_eq!(admit(gate, limits, &both, 0), Ok(0));
}

#[test]
fn puts_above_the_rate_wait_in_a_bounded_queue() {
    let limits = Limits { writes_per_second: Some(2), ..Limits::default() };
    let gate = &mut Gate::default();
    let waits = [0, 0, 0, 0, 0, 500, 9000].map(|now| admit(gate, limits, &put("a/1", 100), now));
    assert_eq!(waits, [Ok(0), Ok(0), Ok(500), Ok(1000), Err(Limit::Rate), Ok(1000), Ok(0)]);
    let waits = [9000; 4].map(|now| admit(gate, limits, &put("b/1", 1 << 20), now));
    assert_eq!(waits, [Ok(0), Ok(0), Ok(500), Err(Limit::Rate)]);
    let large = txn(vec![put("c/1", 100); 10], Vec::new());
    let waits = [9000, 12_000, 13_000].map(|now| admit(gate, limits, &large, now));
    assert_eq!(waits, [Ok(0), Err(Limit::Rate), Ok(500)]);
}
