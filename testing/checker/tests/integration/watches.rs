//! Watch checks: each kind of violation is detected, with no false positives.

use checker::{Kind, RecordedResponse};
use proto::etcdserverpb::WatchCreateRequest;
use proto::etcdserverpb::watch_create_request::FilterType;

use crate::support::{Recorder, all_keys, sample};

/// [`sample`] with a watch on all keys whose responses `alter` modifies.
fn with_altered_watch(alter: impl FnOnce(&mut Vec<RecordedResponse>)) -> Recorder {
    let mut recorder = sample();
    recorder.watch(0, all_keys());
    let watch = recorder.watch(1, all_keys());
    alter(&mut watch.responses);
    recorder
}

fn of_key(key: &'static str) -> WatchCreateRequest {
    WatchCreateRequest { key: key.into(), start_revision: 2, ..WatchCreateRequest::default() }
}

#[test]
fn correct_watches_of_all_kinds_are_clean() {
    let mut recorder = sample();
    recorder.watch(0, WatchCreateRequest { prev_kv: true, ..all_keys() });
    recorder.watch(1, of_key("b"));
    recorder.watch(1, WatchCreateRequest { start_revision: 5, ..all_keys() });
    let puts = vec![FilterType::Noput as i32];
    let watch = recorder.watch(1, WatchCreateRequest { filters: puts, ..all_keys() });
    watch.responses.retain(|response| response.revision == 5);
    // Starts at the current revision and receives nothing.
    recorder.watch(2, WatchCreateRequest { start_revision: 0, ..all_keys() }).responses.clear();
    let counts = recorder.assert_clean();
    assert_eq!((counts.watches, counts.events), (5, 5 + 3 + 2 + 1));
}

#[test]
fn skipped_revision_is_detected() {
    with_altered_watch(|responses| drop(responses.remove(2))).assert_found(&[Kind::WatchGap]);
    // A watch on a single key.
    let mut recorder = sample();
    recorder.watch(0, all_keys());
    drop(recorder.watch(0, of_key("b")).responses.remove(1));
    recorder.assert_found(&[Kind::WatchGap]);
}

#[test]
fn skipped_event_within_a_revision_is_detected() {
    let mut recorder = Recorder::new();
    recorder.grant(7, 10);
    recorder.put_with_lease("x", "x1", 7);
    recorder.put_with_lease("y", "y1", 7);
    recorder.wait(20_000);
    recorder.apply_delete(&["x", "y"]);
    recorder.watch(0, all_keys());
    recorder.assert_clean();
    recorder.watch(1, all_keys()).responses[2].events.remove(0);
    let report = recorder.check();
    assert!(report.found.contains_key(&Kind::WatchGap), "{report}");
}

#[test]
fn duplicate_event_is_detected() {
    with_altered_watch(|responses| responses.insert(2, responses[1].clone()))
        .assert_found(&[Kind::WatchDuplicate]);
}

#[test]
fn reordered_events_are_detected() {
    with_altered_watch(|responses| {
        responses.swap(1, 2);
    })
    .assert_found(&[Kind::WatchGap, Kind::WatchDisorder]);
}

#[test]
fn revision_may_be_split_only_into_fragments() {
    let mut recorder = Recorder::new();
    recorder.grant(7, 10);
    recorder.put_with_lease("x", "x1", 7);
    recorder.put_with_lease("y", "y1", 7);
    recorder.wait(20_000);
    recorder.apply_delete(&["x", "y"]);
    recorder.watch(0, all_keys());
    let split = |responses: &mut Vec<RecordedResponse>, fragment: bool| {
        let mut last = responses[2].clone();
        last.events.remove(0);
        responses[2].events.remove(1);
        responses[2].fragment = fragment;
        responses.push(last);
    };
    let mut fragments = recorder.clone();
    split(
        &mut fragments.watch(1, WatchCreateRequest { fragment: true, ..all_keys() }).responses,
        true,
    );
    fragments.assert_clean();
    split(&mut recorder.watch(1, all_keys()).responses, false);
    recorder.assert_found(&[Kind::WatchSplit]);
}

#[test]
fn phantom_event_is_detected() {
    let mut recorder = sample();
    recorder.watch(0, all_keys());
    let responses = &mut recorder.watch(1, of_key("b")).responses;
    let mut event = responses[0].events[0].clone();
    event.kv.as_mut().unwrap().mod_revision = 4;
    responses[0].events.push(event);
    let report = recorder.check();
    assert!(report.found.contains_key(&Kind::WatchPhantom), "{report}");
}

#[test]
fn wrong_event_is_detected() {
    let mut recorder = sample();
    recorder.watch(0, all_keys());
    let responses = &mut recorder.watch(1, of_key("a")).responses;
    responses[1].events[0].kv.as_mut().unwrap().version = 9;
    recorder.assert_found(&[Kind::WatchWrongEvent]);
    // All members agree on the wrong version.
    let mut recorder = sample();
    let wrong = |responses: &mut Vec<RecordedResponse>| {
        responses[2].events[0].kv.as_mut().unwrap().version = 9;
    };
    wrong(&mut recorder.watch(0, all_keys()).responses);
    wrong(&mut recorder.watch(1, all_keys()).responses);
    let report = recorder.check();
    assert!(report.found.contains_key(&Kind::WatchWrongEvent), "{report}");
}

#[test]
fn prev_kv_may_be_missing_only_if_compacted() {
    let previous = |recorder: &mut Recorder| {
        let request = WatchCreateRequest { prev_kv: true, ..all_keys() };
        recorder.watch(1, request).responses[2].events[0].prev_kv.take()
    };
    let mut recorder = sample();
    recorder.watch(0, all_keys());
    assert!(previous(&mut recorder).is_some());
    recorder.assert_found(&[Kind::WatchWrongPrevious]);
    // `prev_kv` may be missing if it was compacted.
    let mut recorder = sample();
    recorder.compact(4);
    previous(&mut recorder);
    recorder.assert_clean();
}

#[test]
fn unrequested_event_is_detected() {
    let mut recorder = sample();
    recorder.watch(0, all_keys());
    recorder.watch(1, all_keys()).request.start_revision = 3;
    recorder.assert_found(&[Kind::WatchUnrequested]);
    let mut recorder = sample();
    recorder.watch(0, all_keys());
    recorder.watch(1, all_keys()).request.filters = vec![FilterType::Nodelete as i32];
    recorder.assert_found(&[Kind::WatchUnrequested]);
    // A watch from a future revision must send nothing before it.
    let mut recorder = sample();
    recorder.watch(0, all_keys());
    let watch = recorder.watch(1, all_keys());
    watch.request.start_revision = 100;
    watch.responses.truncate(1);
    recorder.assert_found(&[Kind::WatchUnrequested]);
}

#[test]
fn progress_must_not_overtake_events_or_go_back() {
    let bookmark = |recorder: &Recorder, revision| RecordedResponse {
        at: recorder.now,
        revision,
        ..Default::default()
    };
    let recorder = with_altered_watch(|_| {});
    let good = bookmark(&recorder, 6);
    let mut recorder = with_altered_watch(|responses| responses.push(good));
    assert_eq!(recorder.assert_clean().bookmarks, 1);
    // A notification ahead of the events.
    let ahead = bookmark(&recorder, 4);
    with_altered_watch(|responses| responses.insert(2, ahead)).assert_found(&[Kind::WatchProgress]);
    // A notification that goes backwards.
    let back = bookmark(&recorder, 5);
    recorder.history.watches[1].responses.push(back.clone());
    recorder.assert_found(&[Kind::WatchProgress]);
    // An event that arrives after the notification that covers it.
    let event = |responses: &mut Vec<RecordedResponse>| {
        let last = responses.pop().unwrap();
        responses.extend([RecordedResponse { revision: 6, ..back }, last]);
    };
    let report = with_altered_watch(event).check();
    assert!(report.found.contains_key(&Kind::WatchProgress), "{report}");
}

#[test]
fn cancellation_for_compaction_must_be_justified() {
    let cancel = |compact_revision, at| RecordedResponse {
        at,
        canceled: true,
        compact_revision,
        ..RecordedResponse::default()
    };
    let with_cancel = |compacted: i64, received: usize, claimed: i64| {
        let mut recorder = sample();
        recorder.compact(compacted);
        recorder.watch(0, all_keys());
        let at = recorder.now;
        let watch = recorder.watch(1, all_keys());
        watch.responses.truncate(received);
        watch.responses.push(cancel(claimed, at));
        recorder
    };
    with_cancel(5, 2, 5).assert_clean();
    // No client has compacted that far.
    with_cancel(4, 2, 5).assert_found(&[Kind::WatchWrongCancel]);
    // The watch's next revision is not compacted.
    with_cancel(4, 3, 4).assert_found(&[Kind::WatchWrongCancel]);
    // No reason is given.
    with_cancel(5, 5, 0).assert_found(&[Kind::WatchWrongCancel]);
}

#[test]
fn open_watch_must_receive_the_last_event() {
    let mut recorder = with_altered_watch(|responses| drop(responses.pop()));
    recorder.assert_found(&[Kind::WatchIncomplete]);
    // A broken stream may miss the event.
    recorder.history.watches[1].live = false;
    recorder.assert_clean();
}

#[test]
fn resumed_watch_must_not_leave_a_gap() {
    let resumed = |from: i64| {
        let mut recorder = sample();
        recorder.watch(0, all_keys());
        let first = recorder.watch(1, all_keys());
        first.live = false;
        first.responses.truncate(2);
        let second = recorder.watch(2, WatchCreateRequest { start_revision: from, ..all_keys() });
        second.follows = Some(1);
        recorder
    };
    resumed(4).assert_clean();
    resumed(5).assert_found(&[Kind::WatchGap]);
}

#[test]
fn event_seen_before_its_write_is_detected() {
    let mut recorder = sample();
    let begin = recorder.now;
    recorder.wait(1000);
    recorder.put("a", "a3");
    recorder.watch(0, all_keys()).responses[5].at = begin;
    let report = recorder.check();
    assert!(report.found.contains_key(&Kind::FromTheFuture), "{report}");
}
