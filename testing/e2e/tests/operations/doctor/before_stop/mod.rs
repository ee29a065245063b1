//! `doctor --before-stop` in directed and seeded states. Each "safe" is followed by a real stop and
//! start. `OXETCD_STOP_STATES` is the number of seeded states, and `OXETCD_STOP_WIDTH` of those at once.

mod manual;
mod numbers;
mod state;

use e2e::in_parallel;
use harness::{Cluster, poll};

use self::state::State;
use super::{etcdctl, etcdctl_may_time_out};

/// The number of clusters that run at once. They mostly wait for elections, but on a busy machine,
/// too many starve each other.
fn width() -> usize {
    e2e::count("OXETCD_STOP_WIDTH", 2) as usize
}

/// Repeats a command until it succeeds, and returns its output.
fn retry(endpoint: &str, line: &str) -> String {
    poll::until(line, || {
        let finished = etcdctl_may_time_out(endpoint, line);
        (finished.code == 0).then(|| finished.out()).ok_or_else(|| finished.err())
    })
}

fn check(state: &State) {
    let mut cluster = state.create();
    let endpoint = cluster.member(0).endpoint();
    let line = format!("doctor --before-stop={}", cluster.member(state.target).name());

    if let Some(reason) = state.obstacle() {
        poll::until(&format!("{state:?} is refused with {reason:?}"), || {
            let finished = etcdctl_may_time_out(&endpoint, &line);
            let text = finished.out() + &finished.err();
            assert_ne!(finished.code, 0, "{state:?}: {text}");
            let is_refused = finished.code == 11 && text.lines().count() == 1;
            (is_refused && text.contains(reason)).then_some(()).ok_or(text)
        });
        return;
    }

    let finished = etcdctl_may_time_out(&endpoint, &format!("{line} --wait=45s"));
    let text = finished.out() + &finished.err();
    assert_eq!(finished.code, 0, "{state:?}: {text}");
    assert_eq!(text.contains("Go etcd does not report"), state.is_go(state.target), "{text}");
    restart(&mut cluster, state);
}

fn restart(cluster: &mut Cluster, state: &State) {
    let other = cluster.member(usize::from(state.target == 0)).endpoint();
    let member = cluster.member(state.target);
    member.terminate().unwrap();

    let (write, value) = if state.no_space { ("del key", "") } else { ("put key new", "new") };
    retry(&other, write);

    member.spawn().unwrap();
    assert_eq!(retry(&member.endpoint(), "get key --print-value-only").trim(), value, "{state:?}");
}

#[test]
#[ignore = "starts a cluster for each state"]
fn the_usual_states_get_their_verdicts() {
    let three = State { voters: 3, ..State::default() };
    let rows = [
        (State { unequal_settings: true, ..three }, true),
        (State { go: 0b011, ..three }, true),
        (State { learner: true, ..three }, true),
        (State { voters: 5, down: 1, ..three }, true),
        (State { no_space: true, ..three }, true),
        (State { down: 1, ..three }, false),
        (State { voters: 2, ..three }, false),
        (State { unstarted_voter: true, ..three }, false),
        (State { cannot_start: Some(0), ..three }, false),
    ];
    in_parallel(&rows, width(), |(state, is_safe)| {
        assert_eq!(state.obstacle().is_none(), *is_safe, "{state:?}");
        check(state);
    });
}

#[test]
#[ignore = "starts a cluster for each state"]
fn a_safe_stop_keeps_the_quorum_and_the_member_returns() {
    let seeds = Vec::from_iter(harness::seeds("OXETCD_STOP_STATES", 3));
    in_parallel(&seeds, width(), |&seed| {
        let state = State::seeded(seed);
        println!("seed {seed}: {state:?}, obstacle {:?}", state.obstacle());
        check(&state);
    });
}

#[test]
fn mistakes_fail_at_once_and_a_wait_expires() {
    let mut cluster = State { voters: 1, ..State::default() }.create();
    let endpoint = cluster.member(0).endpoint();
    for (flags, code, part) in [
        ("--before-stop=m1 --wait=100ms -w json", 11, r#""safe":false,"reason":"0 of 1 voters"#),
        ("--before-stop=other --wait=1h", 128, "no member has the name"),
        ("--before-stop=", 128, "needs a member's name"),
        ("--accept-downtime", 128, "--accept-downtime needs --before-stop"),
        ("--wait=1h", 128, "needs --before-stop"),
        ("--before-stop=m1 --before-migration", 128, "cannot be combined"),
    ] {
        let finished = etcdctl(&endpoint, &format!("doctor {flags}"));
        let text = finished.out() + &finished.err();
        assert!(finished.code == code && text.contains(part), "{flags}: {text}");
    }
    let metrics = harness::http_get_at(endpoint.parse().unwrap(), "/metrics").unwrap().body;
    assert!(metrics.contains("hash_rev_duration_seconds_count 0\n"), "the member has hashed");
}
