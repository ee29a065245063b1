//! The bounds of the ring, the reasons of pauses, and the join of members' reports.

use proto::etcdserverpb::ResponseHeader;
use proto::oxetcd::v1::{ActivityResponse, PeerWait, SlowRequest, Voter};

use super::*;
use crate::{Examined, describe};

const MILLI: u64 = 1_000_000;

fn period(start_ms: u64, end_ms: u64) -> Period {
    Period { start: Monotonic(start_ms * MILLI), end: Monotonic(end_ms * MILLI) }
}

fn stalls() -> Stalls {
    Stalls { slow_call: Duration::from_millis(300), ..Stalls::default() }
}

fn of_kind(kind: Kind) -> v1::Stall {
    v1::Stall { kind: kind.into(), bytes: 10, ..Default::default() }
}

fn texts(stalls: &Stalls, now_ms: u64) -> Vec<String> {
    let all = stalls.since(Monotonic(0), Monotonic(now_ms * MILLI)).into_iter();
    all.map(|it| describe(&v1::Stall { took_nanos: it.period.nanos(), ..it.facts })).collect()
}

/// Adds a sample at a second, with times in milliseconds. Returns the pauses to log.
fn sample(stalls: &Stalls, second: u64, counters: &[(Counter, u64)]) -> Vec<(Duration, String)> {
    let mut sample = CpuSample::default();
    for &(counter, value) in counters {
        sample[counter as usize] =
            Some(if counter == Counter::Faults { value } else { value * MILLI });
    }
    stalls.add_sample(Monotonic(second * 1000 * MILLI), sample)
}

#[test]
fn short_work_is_no_stall_and_unfinished_work_is_one() {
    let stalls = stalls();
    stalls.begin(Kind::Sync, Monotonic(0));
    stalls.finish(Kind::Sync, Monotonic(49 * MILLI), |_| ());
    stalls.begin(Kind::Sync, Monotonic(100 * MILLI));
    assert!(texts(&stalls, 149).is_empty());
    assert_eq!(texts(&stalls, 600), ["a sync of the WAL, unfinished after 500 ms"]);
}

#[test]
fn adjacent_syncs_merge_and_entries_do_not() {
    let stalls = stalls();
    for kind in [Kind::Sync, Kind::Entry] {
        for start in [0, 101, 300] {
            stalls.add(period(start, start + 100), of_kind(kind));
        }
    }
    let texts = texts(&stalls, 500);
    assert_eq!(
        texts[..2],
        ["syncing 20 B of the WAL for 201 ms", "syncing 10 B of the WAL for 100 ms"]
    );
    assert_eq!(texts.len(), 5);
}

#[test]
fn work_that_a_pause_interrupts_is_no_stall() {
    let stalls = stalls();
    stalls.add(period(0, 800), of_kind(Kind::Sync));
    // The raft thread has yet to record the pause.
    stalls.begin(Kind::Pause, Monotonic(100 * MILLI));
    assert_eq!(texts(&stalls, 800), ["paused for 700 ms"]);
}

#[test]
fn pause_has_the_reason_that_covers_half_of_it_and_is_logged_once() {
    use Counter::{Faults, Raft, Throttled};
    let cases: [(&[_], _); 6] = [
        (&[(Throttled, 1300), (Raft, 1600)], "throttled"),
        (&[(Throttled, 1299), (Raft, 1300)], "no CPU"),
        (&[(Faults, 1100), (Raft, 1000)], "paging"),
        (&[(Faults, 1003), (Raft, 1299)], "process or host stopped"),
        // The counters are missing, or were reset.
        (&[], ""),
        (&[(Throttled, 900), (Raft, 900)], ""),
    ];
    for (counters, reason) in cases {
        let stalls = stalls();
        stalls.add(period(1100, 1700), of_kind(Kind::Pause));
        stalls.add(period(1800, 1900), of_kind(Kind::Pause));
        assert_eq!(sample(&stalls, 1, &[(Throttled, 1000), (Raft, 1000), (Faults, 1000)]), []);
        assert_eq!(sample(&stalls, 2, counters), [(Duration::from_millis(600), reason.to_owned())]);
        assert_eq!(sample(&stalls, 3, counters), []);
    }
}

#[test]
fn only_a_notable_wait_of_a_serving_thread_is_a_shortage() {
    for (counter, millis, expected) in [
        (Counter::Apply, 850, Some("the apply thread waited 85% of the time for a CPU")),
        (Counter::Throttled, 3000, Some("throttled 100% of the time")),
        (Counter::Apply, 190, None),
        (Counter::Commit, 850, None),
    ] {
        let stalls = stalls();
        let shortage = |start, end| stalls.recent().cpu.shortage(period(start, end));
        assert_eq!(shortage(0, 500), None);
        for (second, value) in [(1, 0), (2, 0), (3, millis)] {
            sample(&stalls, second, &[(counter, value)]);
        }
        assert_eq!([shortage(0, 500), shortage(1200, 1600)], [None, None]);
        assert_eq!(shortage(2200, 2600).as_deref(), expected);
        assert_eq!(shortage(3200, 3600).as_deref(), expected);
    }
}

#[test]
fn memory_is_bounded_and_its_start_is_known() {
    let stalls = stalls();
    for second in 0..1000 {
        stalls.add(period(second * 1000, second * 1000 + 100), of_kind(Kind::Pause));
        sample(&stalls, second + 1, &[(Counter::Wal, second)]);
    }
    let recent = stalls.recent();
    assert_eq!(recent.stalls.len(), STALLS_MAX);
    assert_eq!(recent.complete_since, Monotonic(743_100 * MILLI));
    assert_eq!(recent.totals[Kind::Pause as usize], Duration::from_secs(100));
    assert_eq!(recent.cpu.around(period(0, 1_000_000)).of(Counter::Wal), 300 * MILLI);
}

/// The cause of a wait of 400 ms for the leader m1, which began 5 s before m2's report. `change`
/// gets the leader's report and call.
fn joined(round_trip_ms: u64, change: impl FnOnce(&mut ActivityResponse, &mut Period)) -> String {
    let voter = |id| Voter { id, name: format!("m{id}"), round_trip_nanos: round_trip_ms * MILLI };
    let report = |member_id| ActivityResponse {
        header: Some(ResponseHeader { member_id, ..Default::default() }),
        voters: vec![voter(1), voter(2)],
        stalls_window_nanos: Some(60_000 * MILLI),
        ..Default::default()
    };
    let wait = PeerWait {
        took_nanos: 400 * MILLI,
        peer: Some(voter(1)),
        is_leader: true,
        ..Default::default()
    };
    let request = SlowRequest {
        age_nanos: Some(5000 * MILLI),
        cause: "waiting".into(),
        peer_wait: Some(wait),
        ..Default::default()
    };

    let own = Examined { response: &report(2), call: period(100_000, 100_002) };
    let mut leader = report(1);
    let mut call = own.call;
    change(&mut leader, &mut call);
    own.cause(&request, &[own, Examined { response: &leader, call }])
}

fn pause(age_ms: u64) -> Vec<v1::Stall> {
    vec![v1::Stall { age_nanos: age_ms * MILLI, took_nanos: 400 * MILLI, ..Default::default() }]
}

#[test]
fn stalls_are_aligned_by_their_ages_within_the_time_of_the_calls() {
    let cause = |age_ms, call| {
        joined(1, |leader, its_call| {
            leader.stalls = pause(age_ms);
            *its_call = call;
        })
    };
    assert_eq!(cause(8000, period(103_000, 103_002)), "m1 (leader): paused for 400 ms");
    assert_eq!(cause(5000, period(103_000, 103_002)), "unknown, waiting");
    assert_eq!(cause(5000, period(99_500, 100_502)), "unknown, waiting");
}

#[test]
fn short_pauses_add_up() {
    let cause = |ages_ms: &[u64]| {
        let short = |age_ms: &u64| v1::Stall { took_nanos: 80 * MILLI, ..pause(*age_ms).remove(0) };
        joined(1, |leader, _| leader.stalls = ages_ms.iter().map(short).collect())
    };
    assert_eq!(cause(&[4800, 4900, 5000]), "m1 (leader): paused for 80 ms");
    assert_eq!(cause(&[4900, 5000, 5100]), "unknown, waiting");
}

#[test]
fn member_that_cannot_show_the_wait_is_not_examined() {
    let changes: [fn(&mut ActivityResponse, &mut Period); 4] = [
        |older_release, _| older_release.stalls_window_nanos = None,
        |restarted, _| restarted.stalls_window_nanos = Some(MILLI),
        |foreign, _| foreign.header.get_or_insert_default().cluster_id = 7,
        |_, earlier_call| *earlier_call = period(90_000, 90_002),
    ];
    for change in changes {
        assert_eq!(joined(300, change), "unknown, waiting; not examined: m1");
    }
}

#[test]
fn round_trip_is_named_unless_a_pause_may_have_delayed_the_probe() {
    assert_eq!(joined(300, |_, _| ()), "round trip to m1: 300 ms");
    assert_eq!(joined(190, |_, _| ()), "unknown, waiting");
    assert_eq!(joined(300, |leader, _| leader.stalls = pause(8000)), "unknown, waiting");
}
