//! Matching, charges and limits.

use std::time::Duration;

use bytes::Bytes;
use checker::shapes::{nest, nest_response, paths};
use env::Monotonic;
use proto::access::Op;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use proto::raw::{ResponseOp, TxnResponse};

use super::*;

const START: Monotonic = Monotonic(0);

/// Each prefix has one key, which ends with `old`, and 900 bytes.
struct Store;

impl Stored for Store {
    fn has_key(&self, key: &[u8]) -> bool {
        key.ends_with(b"old")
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
    let sizes = RecordSizes::from([("a/old".into(), 900)]);
    charges(&table(&["*/", "compact"], limits), Op::of(op).unwrap(), &Store, &sizes)
}

/// The time and the returned wait are in milliseconds.
fn admit(gate: &mut Gate, limits: Limits, op: &RequestOp, now: u64) -> Result<u128, Limit> {
    let now = Monotonic::default() + Duration::from_millis(now);
    gate.forget_idle(now);
    let ticket = gate.admit(charged(limits, op), &Store, now).map_err(|it| it.limit)?;
    Ok(ticket.wait().as_millis())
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
fn put_is_found_charged_and_settled_in_every_branch() {
    let table = table(&["a/"], Limits::default());
    for path in paths() {
        let request = nest(&path, vec![put("a/1", 100)]);
        let keys = put_keys(&table, Op::Txn(&request));
        assert_eq!(keys, PutKeys::from([("a/1".into(), Value::Given)]), "{path:?}");
        let charges = charges(&table, Op::Txn(&request), &Store, &RecordSizes::new());
        assert_eq!(Vec::from_iter(charges.iter().map(|it| it.bytes)), [100], "{path:?}");

        for taken in paths().into_iter().filter(|taken| taken.len() == path.len()) {
            let response = nest_response(&taken, Response::ResponsePut(Default::default()));
            let puts = ExecutedPuts::new(&request, &TxnResponse::from(&response));
            assert_eq!(puts.count(b"a/"), u64::from(taken == path), "{path:?}, took {taken:?}");
        }
    }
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
    let gate = &mut Gate::default();
    let limits = Limits { keys: Some(2), ..Limits::default() };
    let ticket = gate.admit(charged(limits, &put("b/1", 100)), &Store, START).unwrap();
    assert_eq!(ticket.wait(), Duration::ZERO);
    let both = txn(vec![put("a/1", 100), put("b/2", 100)], Vec::new());
    assert_eq!(admit(gate, limits, &both, 0), Err(Limit::Keys));
    assert_eq!(admit(gate, limits, &put("b/old", 100), 0), Ok(0));
    gate.release(ticket, 1);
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

#[test]
fn released_bytes_count_until_their_records_are_counted() {
    let limits = Limits { bytes: Some(1000), ..Limits::default() };
    let gate = &mut Gate::default();
    let ticket = gate.admit(charged(limits, &put("a/1", 100)), &Store, START).unwrap();
    gate.release(ticket, 7);
    gate.counted(6);
    assert_eq!(admit(gate, limits, &put("a/2", 100), 0), Err(Limit::Bytes));
    gate.counted(7);
    assert_eq!(admit(gate, limits, &put("a/2", 100), 0), Ok(0));
}

/// Admits a request at the start, with 2 puts a second for each tenant and 10 for all together.
fn admit_shared(gate: &mut Gate, op: &RequestOp) -> Result<Ticket, Refusal> {
    let quota = |prefix: &str, rate| Quota {
        prefix: prefix.to_owned(),
        limits: Limits { writes_per_second: Some(rate), ..Limits::default() },
    };
    let table = Table::new(vec![quota("*/", 2), quota("", 10)]);
    gate.admit(charges(&table, Op::of(op).unwrap(), &Store, &RecordSizes::new()), &Store, START)
}

/// Admits a transaction that puts `key` this many times, and reports it as executed.
fn execute_shared(gate: &mut Gate, key: &'static str, puts: usize) -> Result<(), Refusal> {
    let op = txn(vec![put(key, 100); puts], Vec::new());
    let ticket = admit_shared(gate, &op)?;
    let Some(Op::Txn(request)) = Op::of(&op) else { unreachable!() };
    let responses = vec![ResponseOp::default(); puts];
    let response = TxnResponse { header: None, succeeded: true, responses };
    gate.settle(&ticket, &ExecutedPuts::new(request, &response), START);
    Ok(())
}

#[test]
fn shared_rate_is_charged_for_executed_puts() {
    let gate = &mut Gate::default();
    for key in ["a/1", "b/1", "c/1", "d/1"] {
        execute_shared(gate, key, 5).unwrap();
    }
    assert_eq!(execute_shared(gate, "e/1", 1).unwrap_err().prefix, "");
}

#[test]
fn transaction_above_a_shared_burst_holds_up_only_others_like_it() {
    let gate = &mut Gate::default();
    execute_shared(gate, "a/1", 1000).unwrap();
    assert_eq!(execute_shared(gate, "a/1", 1).unwrap_err().prefix, "a/");
    assert_eq!(execute_shared(gate, "b/1", 1000).unwrap_err().prefix, "");
    execute_shared(gate, "b/1", 2).unwrap();
}

#[test]
fn request_that_is_not_proposed_gives_its_turn_back() {
    let gate = &mut Gate::default();
    for _ in 0..100 {
        let ticket = admit_shared(gate, &txn(vec![put("a/1", 100); 50], Vec::new())).unwrap();
        assert_eq!(ticket.wait(), Duration::ZERO);
        gate.refund(&ticket, START);
    }
}

#[test]
fn wait_for_a_tenants_rate_does_not_fill_the_shared_queue() {
    let gate = &mut Gate::default();
    let waits =
        [0; 3].map(|_| admit_shared(gate, &put("a/1", 1 << 20)).unwrap().wait().as_millis());
    assert_eq!(waits, [0, 0, 500]);
    execute_shared(gate, "b/1", 7).unwrap();
    assert_eq!(admit_shared(gate, &put("c/1", 100)).unwrap().wait().as_millis(), 100);
}

#[test]
fn recent_rate_counts_proposed_puts_and_returns_to_zero() {
    let limits = Limits { writes_per_second: Some(200), ..Limits::default() };
    let at = |millis| START + Duration::from_millis(millis);
    let mut gate = Gate::default();
    assert_eq!(gate.recent_rate(b"a/", START), 0);

    for millis in (0..12_000).step_by(20) {
        let mut admit = || gate.admit(charged(limits, &put("a/1", 100)), &Store, at(millis));
        let [proposed, refunded] = [admit(), admit()].map(Result::unwrap);
        gate.refund(&refunded, at(millis));
        for ticket in [proposed, refunded] {
            gate.release(ticket, 1);
        }
    }
    gate.counted(1);

    let rates = [12_000, 15_000, 20_000].map(|millis| {
        gate.forget_idle(at(millis));
        gate.recent_rate(b"a/", at(millis))
    });
    assert_eq!(rates, [50, 20, 0]);
}
