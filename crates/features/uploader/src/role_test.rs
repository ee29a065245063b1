//! The decisions as a table. `uploader_test` runs them with a member and a store.

use backup::layout::Link;

use super::*;

const INTERVAL: Duration = Duration::from_secs(8);
const TIMELINE: Timeline = Timeline { generation: 1, id: 1 };
const HEAD: Head = Head {
    cluster: 1,
    member: 1,
    root: 5,
    link: Link { index: 5, digest: 0 },
    applied: 5,
    revision: 1,
    time_ms: 0,
    log: None,
    full: Some(backup::layout::Object {
        link: Link { index: 5, digest: 0 },
        time_ms: 0,
        revision: 1,
        after: None,
        encrypted: false,
    }),
    hash: None,
    continues: None,
    heartbeats: 0,
};
/// A member whose rank adds a second to its waits.
const FACTS: Facts = Facts {
    start: Monotonic(0),
    now: Monotonic(0),
    now_ms: 0,
    interval: INTERVAL,
    member: 2,
    rank: 1,
    is_alone: false,
    resynced_at: 0,
    permission: Permission::Granted,
    duty: None,
    is_requested: false,
    is_invited: false,
};
const OWN: Found = Found::Own(TIMELINE, HEAD);
const LOST: Found = Found::Lost(TIMELINE, HEAD);

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn at(second: u64, facts: Facts) -> Facts {
    Facts { now: Monotonic(0) + seconds(second), ..facts }
}

/// Runs a round every second, in which a probe succeeds if `is_writable`. Returns the first step
/// that is no wait, and its second.
fn first_action(found: Found, facts: Facts, is_writable: fn(u64) -> bool) -> (&'static str, u64) {
    let mut role = Role::default();
    for second in 0..1000 {
        let facts = at(second, facts);
        let action = match role.decide(found, &facts) {
            Step::StandBy(_) => continue,
            Step::Probe(_) if is_writable(second) => {
                role.record_probe(facts.now);
                continue;
            }
            Step::Probe(_) => {
                role.record_failure();
                continue;
            }
            Step::Upload(_, _, Mode::Regular) => "upload",
            Step::Upload(_, _, Mode::Invited) => "invited",
            Step::Upload(_, _, Mode::Required(reason)) => reason,
            Step::Gap(..) => "gap",
            Step::NewTimeline(_) => "timeline",
        };
        return (action, second);
    }
    ("none", 0)
}

#[test]
fn member_acts_once_the_head_has_stayed_unchanged_for_its_time() {
    let slow = Head { heartbeats: 3, ..HEAD };
    let requested = Facts { is_requested: true, duty: Some("duty"), ..FACTS };
    let alone = Facts { is_alone: true, rank: 0, ..FACTS };
    let table = [
        (OWN, Facts { member: 1, ..FACTS }, ("upload", 0)),
        (OWN, FACTS, ("upload", 13)),
        (OWN, Facts { now_ms: 60_000, ..FACTS }, ("upload", 5)),
        (Found::Own(TIMELINE, slow), FACTS, ("upload", 17)),
        (OWN, requested, ("duty", 0)),
        (OWN, Facts { is_invited: true, ..FACTS }, ("invited", 0)),
        (OWN, Facts { is_invited: true, member: 1, ..FACTS }, ("upload", 0)),
        (OWN, Facts { resynced_at: 5, ..FACTS }, ("gap", 0)),
        (OWN, Facts { permission: Permission::IfHeadStops, ..requested }, ("duty", 48)),
        (LOST, FACTS, ("gap", 25)),
        (LOST, requested, ("gap", 25)),
        (LOST, alone, ("gap", 0)),
        (Found::Lost(TIMELINE, slow), FACTS, ("gap", 41)),
        (Found::Unknown(HEAD), FACTS, ("timeline", 49)),
        (Found::Unknown(HEAD), alone, ("timeline", 48)),
        (Found::Nothing, FACTS, ("timeline", 1)),
        (Found::Nothing, requested, ("timeline", 0)),
        (
            Found::Nothing,
            Facts { permission: Permission::After(INTERVAL), ..requested },
            ("none", 0),
        ),
    ];
    for (row, (found, facts, expected)) in table.into_iter().enumerate() {
        assert_eq!(first_action(found, facts, |_| true), expected, "row {row}");
    }
}

#[test]
fn time_counts_only_since_the_store_last_refused_a_probe() {
    let is_writable = |second| !(10..100).contains(&second);
    for (found, permission, expected) in [
        (LOST, Permission::Granted, ("gap", 125)),
        (Found::Unknown(HEAD), Permission::Granted, ("timeline", 149)),
        (OWN, Permission::IfHeadStops, ("upload", 148)),
    ] {
        assert_eq!(first_action(found, Facts { permission, ..FACTS }, is_writable), expected);
    }
}

#[test]
fn wait_starts_when_the_first_probe_has_succeeded_and_again_with_each_head() {
    let mut role = Role::default();
    role.decide(LOST, &FACTS);
    role.record_probe(at(20, FACTS).now);
    assert_eq!(role.decide(LOST, &at(25, FACTS)), Step::Probe(seconds(20)));

    let changed = Found::Lost(TIMELINE, Head { time_ms: 1, ..HEAD });
    assert_eq!(role.decide(changed, &at(45, FACTS)), Step::Probe(seconds(25)));
}

#[test]
fn standby_looks_for_the_first_full_snapshot_soon() {
    let found = Found::Own(TIMELINE, Head { full: None, ..HEAD });
    assert_eq!(Role::default().decide(found, &FACTS), Step::StandBy(RETRY_MAX));
}

#[test]
fn member_that_was_not_faster_ignores_invitations_for_a_while() {
    let invited = Facts { is_invited: true, ..FACTS };
    for (took, again_at) in [(20, 500), (100, 1100)] {
        for (second, is_accepted) in [(again_at - 1, false), (again_at, true)] {
            let mut role = Role::default();
            role.record_log(&invited, Mode::Invited, Outcome::Abandoned, seconds(took));
            let step = role.decide(OWN, &at(second, invited));
            assert_eq!(step == Step::Upload(TIMELINE, HEAD, Mode::Invited), is_accepted);
        }
    }
}
