//! The lines of calls, in each order of their events.

use std::sync::Arc;
use std::time::Duration;

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use proto::raw::TxnResponse;
use serde_json::Value;

use crate::fields::ACCESSES_MAX;
use crate::log::{DETACHED_BYTES_MAX, QUEUE_BYTES_MAX};
use crate::{Call, Guard, LINE_BYTES_MAX, Log, Outcome};

fn log() -> Arc<Log> {
    Log::new(Arc::new(env::RealClock::new()), "a", &["/secret/".to_owned()])
}

fn put(log: &Arc<Log>, key: &[u8]) -> Guard {
    let guard = Call::begin(log, "Put", "127.0.0.1:1", "");
    guard.call().describe(|fields| _ = fields.logged(true).key("put", key, b""));
    guard
}

fn lines(log: &Log) -> Vec<Value> {
    let mut text = String::new();
    log.take_lines(&mut text);
    assert!(text.lines().all(|line| line.len() < LINE_BYTES_MAX));
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn results(log: &Log) -> Vec<String> {
    let result =
        |line: &Value| format!("{} {}", line["result"].as_str().unwrap(), line["revision"]);
    lines(log).iter().map(result).collect()
}

#[test]
fn proposal_gets_its_result_whenever_its_client_leaves() {
    let log = log();
    let apply = |id| log.take_proposal(id).unwrap().applied(Some(id as i64), Outcome::Ok);
    let guard = put(&log, b"k");
    guard.call().proposed(1);
    apply(1);
    drop(guard);
    put(&log, b"k").call().proposed(2);
    put(&log, b"k").call().proposed(3);
    log.report_unapplied(Duration::MAX);
    apply(2);
    log.report_unapplied(Duration::ZERO);
    log.report_unapplied(Duration::ZERO);
    apply(3);
    assert_eq!(results(&log), ["ok 1", "ok 2", "unknown null", "ok 3"]);
}

#[test]
fn memory_is_bounded_and_each_call_is_logged_or_counted() {
    let log = log();
    let calls = (QUEUE_BYTES_MAX.max(DETACHED_BYTES_MAX) / 1000) as u64;
    (0..calls).for_each(|id| put(&log, &[b'k'; 1000]).call().proposed(id));
    assert!(log.take_proposal(0).is_none());
    log.report_unapplied(Duration::ZERO);
    let lost = log.report().lost_lines;
    assert!(lost > 0);
    assert_eq!(lines(&log).len() as u64 + lost, calls);
}

#[test]
fn any_keys_make_one_bounded_line() {
    let log = log();
    let long = "𝄞".repeat(5000);
    let guard = put(&log, b"\"}\n\x1b\xff\\");
    guard.call().identify(&long);
    for _ in 0..100 {
        guard.call().describe(|fields| _ = fields.key("delete", long.as_bytes(), long.as_bytes()));
    }
    guard.finish(Outcome::Failed(long));
    let [line] = &lines(&log)[..] else { panic!("not one line") };
    assert_eq!(line["keys"][0]["key"], r#""}\n\x1b\xff\\"#);
    assert_eq!(line["omitted_keys"], 101 - line["keys"].as_array().unwrap().len());
}

#[test]
fn read_is_logged_if_it_overlaps_an_audited_prefix() {
    let log = log();
    for (key, end, count) in [("/secret/a", "", 1), ("\0", "\0", 1), ("/a", "/secret/", 0)] {
        let range = RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() };
        let guard = Call::begin(&log, "Range", "", "");
        guard.call().describe(|fields| _ = fields.op(&range));
        guard.finish(Outcome::Ok);
        assert_eq!(lines(&log).len(), count, "{key}");
    }
}

#[test]
fn forgetting_a_reported_proposal_neither_repeats_nor_skips_a_line() {
    let log = log();
    for (id, key) in (1..).zip(["a", "b", "c"]) {
        let guard = put(&log, key.as_bytes());
        // Only one such call fits the memory for detached proposals.
        guard.call().identify(&"u".repeat(DETACHED_BYTES_MAX / 2));
        guard.call().proposed(id);
        drop(guard);
        log.report_unapplied(Duration::ZERO);

        let [line] = &lines(&log)[..] else { panic!("not one line for {key}") };
        assert_eq!(line["keys"][0]["key"], key);
        assert!(log.take_proposal(id - 1).is_none());
    }
}

#[test]
fn each_write_of_a_huge_transaction_is_listed_or_counted() {
    let log = log();
    let puts = ACCESSES_MAX + 3;
    let put = Request::RequestPut(PutRequest { key: "k".into(), ..Default::default() });
    let success = vec![RequestOp { request: Some(put) }; puts];
    let txn = TxnRequest { success, ..Default::default() };
    let response = TxnResponse { succeeded: true, ..Default::default() };

    let guard = Call::begin(&log, "Txn", "", "");
    guard.call().describe(|fields| fields.op(&txn).executed_txn(&response));
    guard.finish(Outcome::Ok);

    let [line] = &lines(&log)[..] else { panic!("not one line") };
    assert_eq!(line["omitted_keys"], puts - line["keys"].as_array().unwrap().len());
}
