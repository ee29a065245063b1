//! Decisions in situations that the simulator does not produce.

mod model;
mod table;

use membership::{Attributes, Member, Url};
use types::MemberId;

use crate::empty_start::backup::{Holding, Policy};
use crate::empty_start::decide::{Directory, Flags, Initial, Probe, Round, Step, View, decide};
use crate::empty_start::record::{Record, Report};

fn url(number: u64) -> String {
    format!("http://h{number}:2380")
}

fn member(number: u64) -> Member {
    Member {
        id: MemberId(number),
        peer_urls: vec![url(number)],
        is_learner: false,
        attributes: Attributes { name: format!("m{number}"), client_urls: Vec::new() },
    }
}

/// The first of three initial members.
fn flags() -> Flags {
    let initial = Some(Initial { cluster: 1, others: vec![member(2), member(3)] });
    Flags {
        process: 1,
        name: "m1".to_owned(),
        peer_urls: vec![url(1)],
        initial,
        join_urls: Url::parse_list("http://h1:2379,http://h2:2379,http://h3:2379").unwrap(),
        learners_max: 1,
        ..Flags::default()
    }
}

/// The report of an empty initial member.
fn report(number: u64) -> Probe {
    let name = format!("m{number}");
    let record = Record::Empty { directory: number };
    Probe::Report(Report {
        process: number,
        name,
        initial_cluster: Some(1),
        record,
        is_waiting: true,
        promotes: true,
        restore: None,
    })
}

/// A round in which the three initial members are empty.
fn round(view: View) -> Round {
    let probes = (1..=3).map(|number| (url(number), report(number))).collect();
    Round { view, probes, ..Round::default() }
}

impl Flags {
    /// The step of a member that has `record` and no WAL.
    fn decide(&self, record: &Record, round: &Round) -> Step {
        decide(self, &Directory::Empty(Some(record.clone())), round)
    }
}

fn report_in(round: &mut Round, number: u64) -> &mut Report {
    let Some(Probe::Report(report)) = round.probes.get_mut(&url(number)) else { unreachable!() };
    report
}

#[track_caller]
fn assert_waits(step: &Step, text: &str) {
    assert!(matches!(step, Step::Wait(reason) if reason.contains(text)), "{step:?}");
}

#[test]
fn a_member_that_was_added_later_prevents_a_second_bootstrap() {
    let decide = |view| flags().decide(&Record::Empty { directory: 1 }, &round(view));
    let agreed = Record::Agreed { directory: 1, roster: [1, 2, 3].into(), has_run: false };
    assert_eq!(decide(View::Silent(String::new())), Step::Store(agreed));
    assert_eq!(decide(View::NoQuorum(String::new())), Step::Store(Record::Joining));
}

#[test]
fn a_peer_with_other_flags_does_not_confirm_a_bootstrap() {
    let changes: [fn(&mut Report); 3] =
        [|it| it.name.push('x'), |it| it.initial_cluster = Some(2), |it| it.initial_cluster = None];
    let causes = ["another --name", "another --name", "--initial-cluster-state=existing"];
    for (change, cause) in changes.into_iter().zip(causes) {
        let mut round = round(View::Silent(String::new()));
        change(report_in(&mut round, 2));
        assert_waits(&flags().decide(&Record::Empty { directory: 1 }, &round), cause);
    }
}

#[test]
fn a_late_initial_member_bootstraps_only_if_its_id_has_never_run() {
    let agreed = |directory| Record::Agreed { directory, roster: [1, 2, 3].into(), has_run: false };
    let decide = |own: Member| {
        let mut round = round(View::Members(vec![own, member(2), member(3)]));
        for number in [2, 3] {
            report_in(&mut round, number).record = agreed(number);
        }
        flags().decide(&agreed(1), &round)
    };
    let mut own = member(1);
    assert_eq!(decide(own.clone()), Step::Bootstrap);
    own.attributes.client_urls.push("http://h1:2379".to_owned());
    assert_eq!(decide(own), Step::Store(Record::Joining));
}

#[test]
fn a_former_member_is_removed_only_if_it_is_known_not_to_run() {
    let decide = |own: Probe, running: &[MemberId]| {
        let probes = [(url(2), Probe::Other), (url(1), own)].into();
        let view = View::Members((1..=3).map(member).collect());
        let running = running.iter().copied().collect();
        flags().decide(&Record::Joining, &Round { probes, running, ..round(view) })
    };
    assert_eq!(decide(report(1), &[]), Step::Remove(MemberId(1)));
    assert!(matches!(decide(report(1), &[MemberId(1)]), Step::Fail(_)));
    assert!(matches!(decide(Probe::Other, &[]), Step::Fail(_)));
    assert!(matches!(decide(Probe::Silent(String::new()), &[]), Step::Wait(_)));
}

#[test]
fn peer_url_that_leads_to_the_joining_member_is_named() {
    let mut round = round(View::Members(vec![member(2)]));
    round.probes.insert(url(2), report(1));
    let cause = "(http://h2:2380: it leads to this member itself)";
    assert_waits(&flags().decide(&Record::Joining, &round), cause);
}

/// A round with `voters`, of which the second and third run, and a stopped learner.
fn beside_a_learner(voters: &[u64]) -> Round {
    let learner = Member { is_learner: true, ..member(9) };
    let mut round =
        round(View::Members(voters.iter().copied().map(member).chain([learner]).collect()));
    round.probes.extend([2, 3].map(|number| (url(number), Probe::Other)));
    round
}

/// The voters before and after the joining member's former ID is removed.
const WITH_FORMER_ID: &[u64] = &[1, 2, 3];
const WITHOUT_FORMER_ID: &[u64] = &[2, 3];

#[test]
fn without_a_learner_slot_the_former_id_is_still_removed() {
    let round = beside_a_learner(WITH_FORMER_ID);
    assert_eq!(flags().decide(&Record::Joining, &round), Step::Remove(MemberId(1)));
}

#[test]
fn without_a_learner_slot_a_member_joins_as_a_voter() {
    let round = beside_a_learner(WITHOUT_FORMER_ID);
    assert_eq!(flags().decide(&Record::Joining, &round), Step::Add { is_learner: false });
}

#[test]
fn without_a_learner_slot_nothing_is_removed_while_too_few_voters_run() {
    let stopped_voter = 4;
    let round = beside_a_learner(&[WITH_FORMER_ID, &[stopped_voter]].concat());
    assert_waits(&flags().decide(&Record::Joining, &round), "only 2 of 4");
}

#[test]
fn a_permanent_learner_waits_for_a_learner_slot() {
    let learner = Flags { as_learner: true, ..flags() };
    let round = beside_a_learner(WITH_FORMER_ID);
    assert_waits(&learner.decide(&Record::Joining, &round), "--join-as-learner");
}

#[test]
fn a_member_waits_while_a_joining_member_has_the_learner_slot() {
    let learner = 9;
    let mut round = beside_a_learner(WITH_FORMER_ID);
    round.probes.insert(url(learner), report(learner));
    assert_waits(&flags().decide(&Record::Joining, &round), "another member is joining");
}

#[test]
fn the_clusters_learner_limit_overrides_a_higher_flag() {
    let flags = Flags { learners_max: 2, ..flags() };
    let mut round = beside_a_learner(&[2, 3]);
    assert_eq!(flags.decide(&Record::Joining, &round), Step::Add { is_learner: true });
    let View::Members(members) = round.view.clone() else { unreachable!() };
    round.earlier.refused_among = Some(members);
    assert_eq!(flags.decide(&Record::Joining, &round), Step::Add { is_learner: false });
}

#[test]
fn a_permanent_learner_leaves_a_restored_members_slot_to_a_voter() {
    let mut round = round(View::Members(vec![member(2)]));
    report_in(&mut round, 2).record = Record::Restored;
    let learner = Flags { as_learner: true, ..flags() };
    assert_waits(&learner.decide(&Record::Joining, &round), "a voter has to join");
}

/// The step of an empty member beside a backup that it has staged, after `change`.
fn beside_a_backup(restore: Option<Policy>, change: fn(&mut Round)) -> Step {
    let mut round = round(View::Silent(String::new()));
    round.holding = Some(Holding::Restorable { point: "p".to_owned(), choices: String::new() });
    round.earlier.built = Some("p".to_owned());
    round.earlier.is_staged = true;
    round.earlier.backup_members = vec![member(4)];
    change(&mut round);
    Flags { restore, has_store: restore.is_some(), ..flags() }
        .decide(&Record::Empty { directory: 1 }, &round)
}

#[test]
fn a_restore_is_installed_only_while_all_members_are_empty() {
    let decide = |change| beside_a_backup(Some(Policy::Auto), change);
    assert_eq!(decide(|_| {}), Step::Install);
    assert_eq!(decide(|it| report_in(it, 2).record = Record::Joining), Step::Install);
    assert_eq!(decide(|it| it.earlier.built = None), Step::Build("p".to_owned()));
    assert_eq!(decide(|it| it.view = View::NoQuorum(String::new())), Step::Store(Record::Joining));
    assert_waits(&decide(|it| drop(it.probes.remove(&url(3)))), "does not respond");
    assert_waits(&decide(|it| drop(it.probes.insert(url(4), Probe::Other))), "responds at");
    assert_waits(&decide(|it| report_in(it, 2).is_waiting = false), "another initial member");
}

#[test]
fn the_most_careful_members_flag_decides() {
    let set_wait = |it: &mut Round| report_in(it, 3).restore = Some(Policy::Wait);
    for own in [None, Some(Policy::Auto)] {
        assert_waits(&beside_a_backup(own, set_wait), "\"m3\" has --restore-from-backup");
    }
}

#[test]
fn a_member_without_the_flag_agrees_only_beside_an_empty_store_and_never_restores() {
    let flags = Flags { has_store: true, ..flags() };
    let decide = |record: &Record, view: View, holding: Option<Holding>| {
        flags.decide(record, &Round { holding, ..round(view) })
    };
    let empty = Record::Empty { directory: 1 };
    let silent = || View::Silent(String::new());
    let backup = || Some(Holding::Restorable { point: "p".to_owned(), choices: "c".to_owned() });

    assert_eq!(decide(&empty, silent(), None), Step::Examine);
    assert_waits(&decide(&empty, silent(), backup()), "the store has a backup");
    assert_waits(&decide(&empty, silent(), Some(Holding::Blocked("down".to_owned()))), "down");
    let step = decide(&empty, silent(), Some(Holding::Nothing));
    assert!(matches!(step, Step::Store(Record::Agreed { .. })), "{step:?}");

    // A member that has seen the old cluster offers the backup too.
    assert_waits(&decide(&Record::Joining, silent(), backup()), "The store has a backup");
    // One that joins a running cluster does not look.
    let running = View::Members(vec![member(2), member(3)]);
    assert_eq!(decide(&empty, running, None), Step::Store(Record::Joining));
}

#[test]
fn a_former_voter_waits_while_the_silent_voters_are_a_quorum() {
    fn set(round: &mut Round, voters: &[u64]) {
        round.earlier.backup_members = voters.iter().copied().map(member).collect();
    }
    let decide = |change| beside_a_backup(Some(Policy::Auto), change);
    assert!(matches!(decide(|it| set(it, &[1, 4, 5])), Step::Withhold(_)));
    assert_eq!(decide(|it| set(it, &[1, 2, 4, 5])), Step::Install);
    assert_eq!(decide(|it| set(it, &[4, 5, 6])), Step::Install);
    let with_a_learner = decide(|it| {
        set(it, &[1, 4, 5]);
        it.earlier.backup_members[2].is_learner = true;
    });
    // The backup may end before its promotion.
    assert!(matches!(with_a_learner, Step::Withhold(_)));
    let only_a_learner = decide(|it| {
        set(it, &[1, 4]);
        it.earlier.backup_members[1].is_learner = true;
    });
    assert_eq!(only_a_learner, Step::Install);
}

#[test]
fn of_two_members_with_separate_initial_clusters_only_the_first_restores() {
    fn add_other(round: &mut Round, number: u64) {
        round.earlier.backup_members = vec![member(number), member(1)];
        round.probes.insert(url(number), report(number));
        let other = report_in(round, number);
        other.initial_cluster = Some(2);
        other.restore = Some(Policy::Auto);
    }
    let decide = |change| beside_a_backup(Some(Policy::Auto), change);
    assert_eq!(decide(|it| add_other(it, 0)), Step::Defer("m0".to_owned()));
    assert_eq!(decide(|it| add_other(it, 4)), Step::Install);
}

#[test]
fn a_rehearsal_finds_the_flags_that_prevent_a_restore() {
    let auto = Flags { restore: Some(Policy::Auto), has_store: true, ..flags() };
    let rehearse = |own: &Flags, third: Option<Probe>| {
        let members = (1..=2 + u64::from(third.is_some())).map(member).collect();
        let probes = [(url(2), report(2))].into_iter().chain(third.map(|it| (url(3), it)));
        own.rehearse(members, probes.collect()).unwrap_or_default()
    };
    assert_eq!(rehearse(&auto, Some(report(3))), "");
    assert_eq!(rehearse(&auto, Some(Probe::Silent(String::new()))), "");
    assert!(rehearse(&auto, Some(Probe::Other)).contains("runs without --join"));
    assert!(rehearse(&auto, None).contains("no member has that URL"));
    let added = Flags { initial: None, ..auto };
    assert!(rehearse(&added, Some(report(3))).contains("without --initial-cluster"));
}

#[test]
fn a_member_is_not_added_beside_more_learners_than_its_start_accepts() {
    let members = (2..=6).map(|number| Member { is_learner: number > 4, ..member(number) });
    let mut round = round(View::Members(members.collect()));
    round.probes.extend((2..=6).map(|number| (url(number), Probe::Other)));
    let decide = |learners_max| Flags { learners_max, ..flags() }.decide(&Record::Joining, &round);
    assert_waits(&decide(1), "--max-learners");
    assert_eq!(decide(2), Step::Add { is_learner: false });
}

#[test]
fn a_restore_is_refused_only_if_it_names_a_peer() {
    let join = membership::Url::parse_list("http://h1:2379,http://h4:2379").unwrap();
    for (name, peer_url, expected) in [
        ("m2", "http://h2:2380", true),
        ("m1", "http://h2:2380", true),
        ("m4", "http://h4:2380", true),
        ("m1", "http://h1:2380", false),
        ("m2", "http://h1:2380", false),
        // The member has moved, or the restore had temporary values.
        ("m1", "http://h4:2380", false),
        ("temporary", "http://h1:1", false),
        ("default", "http://localhost:2380", false),
    ] {
        let mut owner = Member { peer_urls: vec![peer_url.to_owned()], ..member(9) };
        name.clone_into(&mut owner.attributes.name);
        let is_peer = crate::empty_start::restored::is_peer(&owner, &flags(), &join);
        assert_eq!(is_peer, expected, "{name}={peer_url}");
    }
}
