//! Each condition of a safe stop, broken alone, among oxetcd members. m1 leads.

use proto::etcdserverpb::{self as pb, ResponseHeader};
use proto::outage::Outage;
use proto::oxetcd::v1::{Dial, Peer, TlsDefect, Trial, Volume};
use proto::status_error::StatusError;

use super::*;
use crate::{Cause, Observation, View};

/// A change of one member, and a part of the reason that it causes.
type Case = (fn(&mut Observation), &'static str);

fn cluster(voters: u64) -> Facts {
    let list = Vec::from_iter((1..=voters).map(|id| pb::Member {
        id,
        name: format!("m{id}"),
        client_urls: vec![format!("http://m{id}:2379")],
        ..pb::Member::default()
    }));
    let mut facts = Facts::new(Vec::new());
    for info in list.clone() {
        let mut seen = Observation { has_report: true, ..Observation::default() };
        seen.status.leader = 1;
        seen.status.header = Some(ResponseHeader { member_id: info.id, ..Default::default() });
        seen.check.trial = Some(Trial::default());
        for id in (1..=voters).filter(|id| *id != info.id) {
            seen.peers.push(Peer { id, connected: true, ..Peer::default() });
        }
        let status = seen.status.clone();
        facts.views.push(View { status, members: list.clone(), ..View::default() });
        facts.members.push(Member { info, state: State::Observed(Box::new(seen)) });
    }
    facts
}

fn seen(facts: &mut Facts, id: usize) -> &mut Observation {
    let State::Observed(seen) = &mut facts.members[id - 1].state else { panic!("m{id} is down") };
    seen
}

fn trial(seen: &mut Observation) -> &mut Trial {
    seen.check.trial.get_or_insert_default()
}

fn fail_dial(seen: &mut Observation, member_id: u64) {
    trial(seen).dials.push(Dial { member_id, error: "refused".into(), ..Dial::default() });
}

#[track_caller]
fn expect(facts: &Facts, id: usize, safety: StopSafety, text: &str) {
    let verdict = before_stop(facts, &facts.members[id - 1], None, Downtime::Refused);
    assert!(verdict.safety == safety && verdict.reason.contains(text), "{text}: {verdict:?}");
}

#[test]
fn an_unknown_voter_counts_as_down() {
    for (voters, safety) in
        [(3, StopSafety::Unsafe), (4, StopSafety::Unsafe), (5, StopSafety::Safe)]
    {
        let mut facts = cluster(voters);
        facts.members[2].state = State::Unreachable(Cause::LocalUrls, "local".into());
        expect(&facts, 1, safety, "m3 does not respond");
    }
}

#[test]
fn a_learner_is_no_part_of_the_quorum() {
    let mut facts = cluster(3);
    facts.members[2].info.is_learner = true;
    for view in &mut facts.views {
        view.members[2].is_learner = true;
    }
    expect(&facts, 2, StopSafety::Unsafe, "1 of 2 voters");
    expect(&facts, 3, StopSafety::Safe, "2 of 2 voters");
}

#[test]
fn a_voter_that_responds_counts_only_if_it_is_current() {
    let cases: [Case; 8] = [
        (|it| it.status.leader = 0, "has no leader"),
        (|it| it.status.is_learner = true, "promotion"),
        (|it| it.status.errors.push(Outage::NotReady.text().into()), "out of service"),
        (|it| it.status.errors.push(StatusError::DiskFull.to_string()), "full disk"),
        (|it| it.failed_read = Some("timed out".to_owned().into()), "linearizable read"),
        (|it| it.refused = Some(RefusalKind::NotLoggedIn), "login"),
        (|it| it.check_timed_out = true, "self-check"),
        (|it| it.check.wal_write_ms = 9000, "hangs"),
    ];
    for (change, text) in cases {
        let mut facts = cluster(3);
        change(seen(&mut facts, 3));
        expect(&facts, 2, StopSafety::Unsafe, text);
    }
}

#[test]
fn the_leader_stops_only_if_its_followers_reach_each_other() {
    let mut facts = cluster(3);
    seen(&mut facts, 2).peers.clear();
    expect(&facts, 1, StopSafety::Safe, "2 of 3");
    seen(&mut facts, 3).peers.clear();
    expect(&facts, 1, StopSafety::Unsafe, "no 2 of m2, m3");
    expect(&facts, 2, StopSafety::Safe, "2 of 3");

    let mut facts = cluster(3);
    fail_dial(seen(&mut facts, 2), 3);
    expect(&facts, 1, StopSafety::Unsafe, "no 2 of m2, m3");
}

#[test]
fn an_outdated_member_list_is_not_trusted() {
    let mut facts = cluster(4);
    facts.members.pop();
    expect(&facts, 1, StopSafety::Unsafe, "member list");
    facts.views.clear();
    expect(&facts, 1, StopSafety::Unsafe, "member list");
}

#[test]
fn separate_clusters_are_no_quorum() {
    let mut facts = cluster(3);
    facts.views[2].status.header.as_mut().unwrap().cluster_id = 7;
    expect(&facts, 1, StopSafety::Unsafe, "separate-clusters");
}

#[test]
fn an_obstacle_to_a_start_concerns_only_its_member() {
    fn gone() -> String {
        "gone".to_owned()
    }
    let cases: [Case; 8] = [
        (|it| trial(it).hazards.push(gone()), "would do harm: gone"),
        (|it| trial(it).start_errors.push("gone\n".into()), "gone\\n"),
        (
            |it| it.check.tls_defects.push(TlsDefect { reason: gone(), ..Default::default() }),
            "gone",
        ),
        (|it| it.check.quotas.get_or_insert_default().error = gone(), "gone"),
        (|it| it.check.wal_volume = Some(Volume { error: gone(), ..Volume::default() }), "gone"),
        (|it| it.check.force_new_cluster = true, "--force-new-cluster"),
        (|it| trial(it).pending_changes.push("data-dir".into()), "changes data-dir"),
        (|it| fail_dial(it, 4), "between it and m4"),
    ];
    for (change, text) in cases {
        let mut facts = cluster(4);
        change(seen(&mut facts, 3));
        expect(&facts, 3, StopSafety::Unsafe, text);
        expect(&facts, 2, StopSafety::Safe, "3 of 4");
    }
}

#[test]
fn a_running_member_that_was_not_checked_is_not_safe() {
    let mut facts = cluster(3);
    seen(&mut facts, 3).refused = Some(RefusalKind::NeedsRoot);
    expect(&facts, 3, StopSafety::Incomplete, "not checked");
    facts.members[2].state = State::Unreachable(Cause::Slow, "timed out".into());
    expect(&facts, 3, StopSafety::Incomplete, "timed out");
    facts.members[2].state = State::Unreachable(Cause::Other, "refused".into());
    expect(&facts, 3, StopSafety::Safe, "2 of 3");
}

#[test]
fn a_force_flag_that_the_start_ignores_is_only_mentioned() {
    let mut facts = cluster(3);
    seen(&mut facts, 1).check.force_new_cluster = true;
    trial(seen(&mut facts, 1)).keeps_members = true;
    let verdict = before_stop(&facts, &facts.members[0], None, Downtime::Refused);
    assert_eq!(verdict.safety, StopSafety::Safe);
    assert!(verdict.unchecked[0].what.contains("--force-new-cluster"));
}

#[test]
fn accepted_downtime_excuses_only_the_size_of_the_cluster() {
    let safety =
        |facts: &Facts| before_stop(facts, &facts.members[0], None, Downtime::Accepted).safety;
    for voters in [1, 2] {
        let mut facts = cluster(voters);
        expect(&facts, 1, StopSafety::Unsafe, "--accept-downtime");
        assert_eq!(safety(&facts), StopSafety::Safe);
        trial(seen(&mut facts, 1)).start_errors.push("gone".into());
        assert_eq!(safety(&facts), StopSafety::Unsafe);
    }
    for voters in [2, 3] {
        let mut facts = cluster(voters);
        seen(&mut facts, 2).status.leader = 0;
        assert_eq!(safety(&facts), StopSafety::Unsafe);
    }

    let mut outdated = cluster(3);
    outdated.members.pop();
    assert_eq!(safety(&outdated), StopSafety::Unsafe);
}
