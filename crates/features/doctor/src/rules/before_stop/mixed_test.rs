//! The verdict on a stop in clusters of Go etcd and several releases of oxetcd, against what raft
//! and the member's next start then do.

use super::*;
use crate::scripted::network::Network;
use crate::scripted::{Release, Scripted, facts_of};

fn judge(members: &[Scripted], id: usize, pages: Option<&Pages>) -> StopVerdict {
    let facts = facts_of(members);
    before_stop(&facts, &facts.members[id - 1], pages, Downtime::Refused)
}

#[test]
fn stop_is_safe_only_if_the_other_voters_keep_or_elect_a_leader() {
    for network in (1..=5).flat_map(Network::all) {
        let facts = facts_of(&network.members());
        for member in &facts.members {
            let id = member.info.id;
            let verdict = before_stop(&facts, member, None, Downtime::Refused);
            let is_safe = verdict.safety == StopSafety::Safe;

            let rest = network.without(&[id]);
            let keeps_serving = rest.has_leader() || rest.elects_a_leader();
            assert!(keeps_serving || !is_safe, "m{id} in {network:?}");

            // In these cases, the doctor also has no cause for caution.
            let reaches_all = network.reached_by(id) == network.running;
            if reaches_all && rest.has_leader() || network.broken.is_empty() {
                assert_eq!(is_safe, keeps_serving, "m{id} in {network:?}: {verdict:?}");
            }
        }
    }
}

#[test]
fn go_member_must_not_force_a_new_cluster() {
    // With each of these, Go's next start either removes the other members or keeps them.
    let command_lines = [
        ("", false),
        ("--force-new-cluster", true),
        ("-force-new-cluster --name=m", true),
        ("--force-new-cluster=true", true),
        ("--force-new-cluster=T", true),
        ("--force-new-cluster=1", true),
        ("--force-new-cluster=false", false),
        ("--force-new-cluster=0", false),
        ("--force-new-cluster --force-new-cluster=false", false),
        ("--force-new-cluster=false --force-new-cluster", true),
        ("--force-new-cluster-bump-amount=1", false),
        ("--name force-new-cluster", false),
    ];
    // The model gives m2 Go 3.5, and the others Go 3.7.
    for id in 1..=3 {
        let members = Network { go: vec![id as u64], ..Network::healthy(3) }.members();
        for (flags, removes_members) in command_lines {
            let verdict = judge(&members, id, Some(&members[id - 1].go_pages(flags)));
            let expected = if removes_members { StopSafety::Unsafe } else { StopSafety::Safe };
            assert_eq!(verdict.safety, expected, "m{id} with {flags:?}");
        }
    }
}

#[test]
fn forced_oxetcd_member_is_safe_only_if_its_trial_keeps_the_members() {
    for (release, keeps_members, expected) in [
        (Release::Current, true, StopSafety::Safe),
        (Release::Current, false, StopSafety::Unsafe),
        (Release::WithoutTrial, false, StopSafety::Unsafe),
    ] {
        let mut members = Network::healthy(3).members();
        members[1].release = release;
        members[1].force_new_cluster = true;
        members[1].trial.keeps_members = keeps_members;

        assert_eq!(judge(&members, 2, None).safety, expected, "{release:?}");
        assert_eq!(judge(&members, 3, None).safety, StopSafety::Safe);
    }
}

#[test]
fn safe_verdict_names_what_the_member_could_not_try() {
    let gaps = |change: fn(&mut Scripted)| {
        let mut members = Network::healthy(3).members();
        change(&mut members[1]);
        let verdict = judge(&members, 2, None);
        assert_eq!(verdict.safety, StopSafety::Safe, "{verdict:?}");
        Vec::from_iter(verdict.unchecked.into_iter().map(|it| it.reason)).join("; ")
    };
    assert_eq!(gaps(|_| ()), "");
    assert_eq!(gaps(|it| it.trial.pending_changes.push("name".into())), "only a start shows it");
    assert_eq!(gaps(|it| it.run_go("3.5.16")), "Go etcd does not report them");

    let older = "its release does not report them";
    assert_eq!(gaps(|it| it.release = Release::WithoutTrial), older);
    assert_eq!(gaps(|it| it.release = Release::WithoutSelfCheck), older);
}

#[test]
fn link_between_go_members_counts_if_the_metrics_of_either_show_it() {
    for (without_metrics, expected) in
        [(&[2][..], StopSafety::Safe), (&[3], StopSafety::Safe), (&[2, 3], StopSafety::Unsafe)]
    {
        let mut members = Network { go: vec![1, 2, 3], ..Network::healthy(3) }.members();
        for id in without_metrics {
            members[id - 1].metrics = None;
        }
        assert_eq!(judge(&members, 1, None).safety, expected);
    }
}

#[test]
fn follower_is_linked_to_its_leader_without_any_metrics() {
    let mut members = Network { go: vec![1, 2, 3], ..Network::healthy(3) }.members();
    for member in &mut members {
        member.metrics = None;
    }
    assert_eq!(judge(&members, 2, None).safety, StopSafety::Safe);
}

#[test]
fn member_must_be_able_to_connect_to_each_voter_that_may_lead() {
    for (from, to) in [(2, 3), (3, 2), (2, 5), (5, 2)] {
        let mut members = Network::healthy(5).members();
        members[from - 1].cannot_dial(to);
        assert_eq!(judge(&members, 2, None).safety, StopSafety::Unsafe, "m{from} to m{to}");
    }
}

#[test]
fn member_that_waits_for_its_directory_must_not_restart() {
    let mut facts = facts_of(&Network::healthy(3).members());
    facts.members[2].state = State::Unreachable(crate::Cause::WaitsForDirectory, String::new());
    let verdict = before_stop(&facts, &facts.members[2], None, Downtime::Refused);
    assert_eq!(verdict.safety, StopSafety::Unsafe);
}

#[test]
fn only_the_remaining_voters_confirm_the_member_list() {
    // The member with the shorter list lags, or its list is unknown.
    for (id, length, expected) in
        [(2, 2, StopSafety::Safe), (3, 2, StopSafety::Unsafe), (3, 0, StopSafety::Safe)]
    {
        let mut members = Network { go: vec![3], ..Network::healthy(3) }.members();
        members[id - 1].members.truncate(length);
        assert_eq!(judge(&members, 2, None).safety, expected, "m{id} lists {length}");
    }
}

#[test]
fn quorum_is_not_enough_if_the_members_disagree() {
    let reason = |change: fn(&mut Scripted)| {
        let mut members = Network::healthy(5).members();
        change(&mut members[2]);
        let verdict = judge(&members, 2, None);
        assert_eq!(verdict.safety, StopSafety::Unsafe, "{verdict:?}");
        verdict.reason
    };
    let corrupt = reason(|it| it.status.errors.push("alarm:CORRUPT".to_owned()));
    assert!(corrupt.ends_with("alarm-corrupt"), "{corrupt}");

    let conflict = reason(|it| it.status.errors.push("log conflict: x".to_owned()));
    assert!(conflict.ends_with("quorum-rolled-back"), "{conflict}");

    let data =
        reason(|it| it.agreement.get_or_insert_default().groups = vec![Default::default(); 2]);
    assert!(data.ends_with("data-mismatch"), "{data}");

    let history = reason(|it| {
        let histories = &mut it.agreement.get_or_insert_default().histories;
        histories.resize(2, Default::default());
        histories[1].side = 1;
    });
    assert!(history.ends_with("history-mismatch"), "{history}");
}
