//! Key-value checks: each kind of violation is detected, with no false positives.

use checker::{Call, Final, Hash, Header, Kind, Member, Outcome, Refusal, Reply, Time};
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    Compare, PutRequest, PutResponse, RequestOp, ResponseOp, TxnRequest, TxnResponse,
};

use crate::support::{Recorder, all_keys, sample};

#[test]
fn correct_history_is_clean() {
    let mut recorder = sample();
    recorder.read("a");
    recorder.read("c");
    recorder.delete("c");
    recorder.watch(0, all_keys());
    recorder.watch(1, all_keys());
    let counts = recorder.assert_clean();
    assert_eq!((counts.operations, counts.responses, counts.revisions), (8, 8, 5));
    assert_eq!((counts.watches, counts.events), (2, 10));
}

#[test]
fn history_is_rebuilt_from_acknowledged_writes_without_watches() {
    let mut recorder = sample();
    recorder.read("a");
    recorder.assert_clean();
}

#[test]
fn lost_write_is_detected() {
    let mut recorder = sample();
    // Acknowledged, but the cluster continued without it.
    let lost = recorder.put("a", "lost");
    recorder.revision -= 1;
    let mut real = sample();
    real.put("b", "b3");
    recorder.history.watches.push(real.watch(0, all_keys()).clone());
    let Outcome::Done { header, .. } = recorder.outcome(lost) else { panic!() };
    assert_eq!(header.revision, 7);
    recorder.assert_found(&[Kind::UnassignedRevision, Kind::LostWrite]);
}

#[test]
fn write_acknowledged_at_the_wrong_revision_is_detected() {
    let mut recorder = sample();
    let call = recorder.put("a", "moved");
    recorder.put("b", "b3");
    recorder.watch(0, all_keys());
    if let Outcome::Done { header, .. } = recorder.outcome(call) {
        header.revision = 8;
    }
    recorder.assert_found(&[Kind::LostWrite, Kind::FromTheFuture]);
}

#[test]
fn stale_linearizable_read_is_detected() {
    let mut recorder = sample();
    let old = recorder.check();
    assert!(old.is_clean());
    // Correct for revision 3, but revision 4 was acknowledged before the read started.
    let value = Recorder::found(sample_kv_at("a", 3));
    recorder.done(1, Recorder::read_call("a", 0, false), 3, value);
    recorder.watch(0, all_keys());
    recorder.assert_found(&[Kind::OutOfOrder]);
}

/// The pair of a key in [`sample`] at a revision.
fn sample_kv_at(key: &str, revision: i64) -> Option<proto::mvccpb::KeyValue> {
    let mut recorder = sample();
    let watch = recorder.watch(0, all_keys());
    let events = watch.responses.iter().flat_map(|response| &response.events);
    let mut kvs = events.filter_map(|event| event.kv.clone());
    kvs.rfind(|kv| kv.key == key.as_bytes() && kv.mod_revision <= revision)
}

#[test]
fn a_serializable_read_may_be_stale() {
    let mut recorder = sample();
    recorder.done(1, Recorder::read_call("a", 0, true), 3, Recorder::found(sample_kv_at("a", 3)));
    recorder.watch(0, all_keys());
    recorder.assert_clean();
}

#[test]
fn a_transaction_with_only_a_compare_must_not_be_stale() {
    let mut recorder = sample();
    let compare = vec![checker::unchanged_since("missing".into(), 0)];
    let call = Call::Txn(TxnRequest { compare, ..TxnRequest::default() });
    let reply = Reply::Txn(TxnResponse { succeeded: true, ..TxnResponse::default() });
    recorder.done(1, call, 3, reply);
    recorder.watch(0, all_keys());
    recorder.assert_found(&[Kind::OutOfOrder]);
}

#[test]
fn a_serializable_read_must_not_be_wrong() {
    let mut recorder = sample();
    // The value of revision 2 with the header of revision 4.
    recorder.done(1, Recorder::read_call("a", 0, true), 4, Recorder::found(sample_kv_at("a", 2)));
    recorder.assert_found(&[Kind::WrongReply]);
}

#[test]
fn historical_read_must_match_its_revision() {
    let mut recorder = sample();
    recorder.done(0, Recorder::read_call("a", 3, false), 6, Recorder::found(sample_kv_at("a", 3)));
    recorder.assert_clean();
    recorder.done(0, Recorder::read_call("a", 3, false), 6, Recorder::found(sample_kv_at("a", 4)));
    recorder.assert_found(&[Kind::WrongReply]);
}

#[test]
fn wrong_prev_kv_in_a_response_is_detected() {
    let mut recorder = sample();
    let call = recorder.put("a", "a3");
    let wrong = sample_kv_at("a", 2);
    if let Outcome::Done { reply, .. } = recorder.outcome(call) {
        *reply = Reply::Put(PutResponse { prev_kv: wrong, ..PutResponse::default() });
    }
    recorder.assert_found(&[Kind::WrongReply]);
}

#[test]
fn write_applied_after_its_acknowledgement_is_detected() {
    let mut recorder = Recorder::new();
    let first = recorder.put("a", "a1");
    let second = recorder.put("b", "b1");
    // The writes were sent sequentially, but their revisions are in the opposite order.
    let operations = &mut recorder.history.operations;
    let begin = operations[first].begin;
    operations[first].begin = operations[second].begin;
    operations[second].begin = begin;
    for call in [first, second] {
        let begin = operations[call].begin;
        if let Outcome::Done { end, .. } = &mut operations[call].outcome {
            *end = begin.after(std::time::Duration::from_millis(1));
        }
        operations[call].member = Member(call as u32);
    }
    recorder.assert_found(&[Kind::OutOfOrder, Kind::FromTheFuture]);
}

#[test]
fn only_one_of_two_deletes_may_remove_the_key() {
    let mut recorder = sample();
    recorder.delete("b");
    recorder.delete("b");
    recorder.watch(0, all_keys());
    recorder.assert_clean();
    // Both deletes report that the key existed.
    let twice = recorder.history.operations[5].outcome.clone();
    let Outcome::Done { reply, .. } = twice else { panic!() };
    if let Outcome::Done { reply: second, .. } = recorder.outcome(6) {
        *second = reply;
    }
    recorder.assert_found(&[Kind::AppliedTwice]);
}

#[test]
fn read_of_a_future_write_is_detected() {
    let mut recorder = sample();
    let begin = recorder.now;
    recorder.wait(100);
    recorder.put("a", "later");
    let mut seen = recorder.clone();
    let read = seen.read("a");
    // The serializable read returned before the write was sent.
    let operation = &mut seen.history.operations[read];
    operation.begin = begin;
    operation.call = Recorder::read_call("a", 0, true);
    if let Outcome::Done { end, .. } = &mut operation.outcome {
        *end = begin.after(std::time::Duration::from_millis(5));
    }
    seen.history.operations[read].member = Member(3);
    seen.assert_found(&[Kind::FromTheFuture]);
}

#[test]
fn diverging_members_are_detected() {
    let mut recorder = sample();
    recorder.watch(0, all_keys());
    let mut other = Recorder::new();
    other.put("a", "a1");
    other.put("b", "b1");
    other.put("a", "other");
    other.delete("b");
    other.put("b", "b2");
    let other = other.watch(1, all_keys()).clone();
    recorder.history.watches.push(other);
    let report = recorder.check();
    assert!(report.found.contains_key(&Kind::SplitRevision), "{report}");
}

#[test]
fn unrequested_change_is_detected() {
    let mut recorder = sample();
    recorder.apply_put("c", "from nowhere", 0);
    recorder.watch(0, all_keys());
    recorder.assert_found(&[Kind::UnassignedRevision]);
    let mut recorder = sample();
    recorder.apply_delete(&["a"]);
    recorder.watch(0, all_keys());
    recorder.assert_found(&[Kind::UnassignedRevision]);
}

#[test]
fn unobserved_revision_is_detected() {
    let mut recorder = sample();
    recorder.apply_put("c", "unseen", 0);
    recorder.put("c", "c2");
    recorder.assert_found(&[Kind::UnseenRevision, Kind::LostWrite]);
}

#[test]
fn calls_with_unknown_outcome_may_or_may_not_apply() {
    let mut recorder = sample();
    // Some are applied after the client gave up, and others never.
    recorder.record(0, Recorder::put_call("c", "c1"), Outcome::Unknown);
    recorder.record(0, Recorder::put_call("d", "d1"), Outcome::Unknown);
    recorder.record(0, Recorder::delete_call("a"), Outcome::Unknown);
    recorder.record(0, Recorder::delete_call("b"), Outcome::Unknown);
    recorder.put("x", "x1");
    recorder.apply_put("c", "c1", 0);
    recorder.put("x", "x2");
    recorder.apply_delete(&["b"]);
    recorder.read("b");
    recorder.watch(0, all_keys());
    let counts = recorder.assert_clean();
    assert_eq!((counts.unknown, counts.unknown_applied), (4, 2));
}

#[test]
fn unknown_write_seen_before_it_was_sent_is_detected() {
    let mut recorder = sample();
    recorder.apply_put("c", "c1", 0);
    recorder.read("c");
    recorder.record(0, Recorder::put_call("c", "c1"), Outcome::Unknown);
    recorder.watch(0, all_keys());
    recorder.assert_found(&[Kind::OutOfOrder, Kind::FromTheFuture]);
}

#[test]
fn write_applied_twice_is_detected() {
    let mut recorder = sample();
    recorder.put("c", "c1");
    recorder.put("c", "c2");
    recorder.apply_put("c", "c1", 0);
    recorder.watch(0, all_keys());
    recorder.assert_found(&[Kind::AppliedTwice]);
    // An immediate repeat looks like a put with `ignore_value`, but no client sent one.
    let mut recorder = sample();
    recorder.put("c", "c1");
    recorder.apply_put("c", "c1", 0);
    recorder.watch(0, all_keys());
    recorder.assert_found(&[Kind::UnassignedRevision]);
    let Call::Put(mut keep) = Recorder::put_call("c", "") else { panic!() };
    keep.ignore_value = true;
    let begin = recorder.history.operations[5].begin;
    recorder.record(0, Call::Put(keep), Outcome::Unknown);
    recorder.history.operations[6].begin = begin;
    recorder.assert_clean();
}

#[test]
fn rejected_write_that_was_applied_is_detected() {
    let mut recorder = sample();
    recorder.refused(Recorder::put_call("c", "c1"), Refusal::Other("too many requests".to_owned()));
    recorder.assert_clean();
    recorder.apply_put("c", "c1", 0);
    recorder.watch(0, all_keys());
    recorder.assert_found(&[Kind::RefusedButApplied]);
}

fn compare_value(key: &'static str, value: &'static str) -> Compare {
    Compare {
        key: key.into(),
        target: CompareTarget::Value as i32,
        target_union: Some(TargetUnion::Value(value.into())),
        ..Compare::default()
    }
}

fn put_op(key: &'static str, value: &'static str) -> RequestOp {
    let put = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

fn txn_reply(succeeded: bool, puts: usize) -> Reply {
    let put = ResponseOp { response: Some(Response::ResponsePut(PutResponse::default())) };
    Reply::Txn(TxnResponse { succeeded, responses: vec![put; puts], ..TxnResponse::default() })
}

#[test]
fn transactions_must_be_atomic_and_take_the_right_branch() {
    let mut recorder = sample();
    let txn = |a, b| TxnRequest {
        compare: vec![compare_value("a", "a2")],
        success: vec![put_op("a", a), put_op("b", b)],
        failure: Vec::new(),
    };
    // Both puts at one revision.
    recorder.apply_put("a", "a3", 0);
    recorder.revision -= 1;
    recorder.apply_put("b", "b3", 0);
    recorder.done(0, Call::Txn(txn("a3", "b3")), 7, txn_reply(true, 2));
    recorder.done(0, Call::Txn(txn("a4", "b4")), 7, txn_reply(false, 0));
    recorder.watch(0, all_keys());
    recorder.assert_clean();
    // The response reports success although the comparison is false.
    recorder.done(0, Call::Txn(txn("a5", "b5")), 7, txn_reply(true, 2));
    recorder.assert_found(&[Kind::WrongReply]);
    // Only half of the transaction is applied.
    let mut half = sample();
    half.apply_put("a", "a3", 0);
    half.record(0, Call::Txn(txn("a3", "b3")), Outcome::Unknown);
    half.watch(0, all_keys());
    let report = half.check();
    assert!(report.found.contains_key(&Kind::UnassignedRevision), "{report}");
}

#[test]
fn member_revision_may_decrease_only_after_a_restart() {
    let mut recorder = sample();
    recorder.read("a");
    recorder.done(0, Recorder::read_call("a", 0, true), 3, Recorder::found(sample_kv_at("a", 3)));
    recorder.assert_found(&[Kind::WentBack]);
    // After a restart the revision may decrease.
    let mut started = sample();
    started.read("a");
    started.history.starts.push((Member(0), started.now));
    started.wait(1);
    started.done(0, Recorder::read_call("a", 0, true), 3, Recorder::found(sample_kv_at("a", 3)));
    started.assert_clean();
}

#[test]
fn decreasing_term_is_detected() {
    let mut recorder = sample();
    let read = recorder.read("a");
    if let Outcome::Done { header, .. } = recorder.outcome(read) {
        *header = Header { raft_term: 1, ..*header };
    }
    recorder.assert_found(&[Kind::WentBack]);
}

#[test]
fn only_reads_below_the_compact_revision_are_rejected() {
    let mut recorder = sample();
    recorder.compact(4);
    recorder.refused(Recorder::read_call("a", 3, false), Refusal::Compacted);
    recorder.done(0, Recorder::read_call("a", 4, false), 6, Recorder::found(sample_kv_at("a", 4)));
    recorder.assert_clean();
    let mut kept = recorder.clone();
    kept.done(0, Recorder::read_call("a", 3, false), 6, Recorder::found(sample_kv_at("a", 3)));
    kept.assert_found(&[Kind::ReadOfCompacted]);
    recorder.refused(Recorder::read_call("a", 4, false), Refusal::Compacted);
    recorder.assert_found(&[Kind::WrongRefusal]);
}

#[test]
fn future_revision_error_must_be_justified() {
    let mut recorder = sample();
    recorder.refused(Recorder::read_call("a", 7, false), Refusal::Future);
    recorder.assert_clean();
    recorder.refused(Recorder::read_call("a", 6, false), Refusal::Future);
    recorder.assert_found(&[Kind::WrongRefusal]);
}

#[test]
fn differing_final_states_and_hashes_are_detected() {
    let mut recorder = sample();
    let kvs = || vec![sample_kv_at("a", 6).unwrap(), sample_kv_at("b", 6).unwrap()];
    recorder.history.finals.push(Final { member: Member(0), revision: 6, kvs: kvs() });
    let hash = Hash { member: Member(0), revision: 6, compact_revision: -1, hash: 7 };
    recorder.history.hashes = vec![hash, Hash { member: Member(1), ..hash }];
    recorder.history.hashes.push(Hash { compact_revision: 4, hash: 8, ..hash });
    assert_eq!(recorder.assert_clean().hashes, 3);
    let mut other = recorder.clone();
    let mut wrong = kvs();
    wrong[0].version += 1;
    other.history.finals.push(Final { member: Member(1), revision: 6, kvs: wrong });
    other.assert_found(&[Kind::FinalDiffers]);
    let mut lagging = recorder.clone();
    lagging.history.finals.push(Final { member: Member(1), revision: 5, kvs: kvs() });
    lagging.assert_found(&[Kind::FinalDiffers]);
    recorder.history.hashes.push(Hash { member: Member(2), hash: 9, ..hash });
    recorder.assert_found(&[Kind::HashesDiffer]);
}

#[test]
fn calls_that_touch_in_time_are_concurrent() {
    let mut recorder = sample();
    // The write ends exactly when the read starts, and is ordered after it.
    let first = recorder.put("a", "a3");
    let second = recorder.read("a");
    let at = Time::seconds(5);
    let operations = &mut recorder.history.operations;
    operations[second].begin = at;
    operations[second].outcome = Outcome::Done {
        end: Time::seconds(6),
        header: Header { member_id: 2, revision: 6, raft_term: 2 },
        reply: Recorder::found(sample_kv_at("a", 6)),
    };
    operations[second].member = Member(1);
    if let Outcome::Done { end, .. } = &mut operations[first].outcome {
        *end = at;
    }
    recorder.assert_clean();
    recorder.history.operations[second].begin = Time::millis(5001);
    recorder.assert_found(&[Kind::OutOfOrder]);
}
