//! Enumerates the states of small clusters, and compares the decisions with plain rules.

use super::*;

/// What runs at a member's peer URL.
#[derive(Clone, Copy, PartialEq, Debug)]
enum State {
    Down,
    /// Waits with a new directory.
    Empty,
    /// Waits with a directory that has seen the old cluster.
    Joining,
    HasData,
    /// Go etcd, or a member without `--join`.
    WithoutJoin,
}

impl State {
    const ALL: [Self; 5] =
        [Self::Down, Self::Empty, Self::Joining, Self::HasData, Self::WithoutJoin];

    fn is_waiting(self) -> bool {
        matches!(self, Self::Empty | Self::Joining)
    }

    fn has_data(self) -> bool {
        matches!(self, Self::HasData | Self::WithoutJoin)
    }

    fn record(self, number: u64) -> Record {
        if self == Self::Empty { Record::Empty { directory: number } } else { Record::Joining }
    }

    fn probe(self, number: u64, restore: Option<Policy>) -> Probe {
        match (self, report(number)) {
            (Self::WithoutJoin, _) => Probe::Other,
            (Self::Empty | Self::Joining | Self::HasData, Probe::Report(report)) => {
                let record = self.record(number);
                Probe::Report(Report { record, is_waiting: self.is_waiting(), restore, ..report })
            }
            _ => Probe::Silent(String::new()),
        }
    }
}

/// All sequences of `length` of the `values`.
fn sequences<T: Copy>(values: &[T], length: usize) -> Vec<Vec<T>> {
    let mut sequences = vec![Vec::new()];
    for _ in 0..length {
        let extend = |start: Vec<T>| values.iter().map(move |next| [&start[..], &[*next]].concat());
        sequences = sequences.into_iter().flat_map(extend).collect();
    }
    sequences
}

fn backup() -> Holding {
    Holding::Restorable { point: "p".to_owned(), choices: String::new() }
}

/// Examines the store and stages its backup as the joiner does, and returns the step after that.
fn last_step(
    flags: &Flags,
    record: &Record,
    mut round: Round,
    store: &Holding,
    backup_members: &[Member],
) -> Step {
    for _ in 0..3 {
        match flags.decide(record, &round) {
            Step::Examine => round.holding = Some(store.clone()),
            Step::Build(point) => {
                round.earlier.built = Some(point);
                round.earlier.is_staged = true;
                round.earlier.backup_members = backup_members.to_vec();
            }
            Step::Install if !round.earlier.is_staged => panic!("nothing is staged"),
            step => return step,
        }
    }
    panic!("the member repeats a step");
}

/// The steps of the waiting members, among three initial ones whose client URLs are silent.
fn steps_of(states: &[State], policies: &[Option<Policy>], store: &Holding) -> Vec<(u64, Step)> {
    let members = || (1..=3).zip(states.iter().zip(policies));
    let mut round = round(View::Silent(String::new()));
    for (number, (state, policy)) in members() {
        round.probes.insert(url(number), state.probe(number, *policy));
    }

    let mut steps = Vec::new();
    for (number, (state, policy)) in members().filter(|(_, (state, _))| state.is_waiting()) {
        let others = (1..=3).filter(|other| *other != number).map(member).collect();
        let flags = Flags {
            process: number,
            name: format!("m{number}"),
            peer_urls: vec![url(number)],
            initial: Some(Initial { cluster: 1, others }),
            restore: *policy,
            has_store: policy.is_some(),
            ..flags()
        };
        steps.push((number, last_step(&flags, &state.record(number), round.clone(), store, &[])));
    }
    steps
}

#[test]
fn one_member_restores_exactly_if_all_are_known_to_have_no_data() {
    for states in sequences(&State::ALL, 3) {
        for policies in sequences(&[None, Some(Policy::Auto), Some(Policy::Wait)], 3) {
            for store in [backup(), Holding::Nothing, Holding::Blocked(String::new())] {
                let steps = steps_of(&states, &policies, &store);
                let taking = |is_step: fn(&Step) -> bool| -> Vec<u64> {
                    steps.iter().filter(|it| is_step(&it.1)).map(|(number, _)| *number).collect()
                };
                let having = |policy: fn(Option<Policy>) -> bool| -> Vec<u64> {
                    (1..=3).filter(|number| policy(policies[*number as usize - 1])).collect()
                };

                let may_restore = store == backup()
                    && states.iter().all(|state| state.is_waiting())
                    && !policies.contains(&Some(Policy::Wait));
                let mut restoring = having(|policy| policy == Some(Policy::Auto));
                restoring.truncate(usize::from(may_restore));
                let installing = taking(|step| *step == Step::Install);
                assert_eq!(installing, restoring, "{states:?} {policies:?} {store:?}");

                // A bootstrap begins with the members that have seen an empty store.
                let guards = having(|policy| policy.is_some());
                let expected = match store {
                    _ if states != [State::Empty; 3] => Vec::new(),
                    _ if guards.is_empty() => vec![1, 2, 3],
                    Holding::Nothing => guards,
                    _ => Vec::new(),
                };
                let agreeing = taking(|step| matches!(step, Step::Store(Record::Agreed { .. })));
                assert_eq!(agreeing, expected, "{states:?} {policies:?} {store:?}");
            }
        }
    }
}

#[test]
fn backup_is_installed_exactly_if_no_newer_data_of_its_cluster_can_return() {
    let flags = Flags { restore: Some(Policy::Auto), has_store: true, ..flags() };
    let roles = [State::Down, State::Empty, State::HasData, State::WithoutJoin]
        .into_iter()
        .flat_map(|state| [(state, false), (state, true)]);
    let roles: Vec<(State, bool)> = roles.collect();

    for others in (0..=3).flat_map(|count| sequences(&roles, count)) {
        for is_local_voter in [false, true] {
            let mut round = round(View::Silent(String::new()));
            // The member also probes its own URL, and must not defer to itself.
            round.probes.insert(url(1), State::Empty.probe(1, flags.restore));
            let mut members = vec![Member { is_learner: !is_local_voter, ..member(1) }];
            for (number, &(state, is_learner)) in (4..).zip(&others) {
                members.push(Member { is_learner, ..member(number) });
                round.probes.insert(url(number), state.probe(number, None));
            }

            // Raft's rule, after any number of promotions that the backup has missed.
            let count = |role| others.iter().filter(|other| **other == role).count();
            let voters = members.iter().filter(|member| !member.is_learner).count();
            let silent_voters = count((State::Down, false));
            let has_silent_quorum = (0..=count((State::Down, true)))
                .any(|promoted| 2 * (silent_voters + promoted) > voters + promoted);
            let has_data = others.iter().any(|(state, _)| state.has_data());
            let is_unsafe = has_data || (is_local_voter && has_silent_quorum);

            let record = Record::Empty { directory: 1 };
            let step = last_step(&flags, &record, round, &backup(), &members);
            assert_eq!(step != Step::Install, is_unsafe, "{others:?} {is_local_voter}: {step:?}");
        }
    }
}

#[test]
fn agreement_is_withdrawn_exactly_if_a_backup_appears_while_a_guard_is_undecided() {
    let agreed = |directory| Record::Agreed { directory, roster: [1, 2, 3].into(), has_run: false };
    let flags = Flags { restore: Some(Policy::Auto), has_store: true, ..flags() };

    for store in [backup(), Holding::Nothing, Holding::Blocked(String::new())] {
        for case in sequences(&[false, true], 2) {
            let [is_guard, has_agreed] = case[..] else { unreachable!() };
            let mut round = round(View::Silent(String::new()));
            report_in(&mut round, 2).record = agreed(2);
            let last = report_in(&mut round, 3);
            last.restore = is_guard.then_some(Policy::Auto);
            if has_agreed {
                last.record = agreed(3);
            }

            let step = last_step(&flags, &agreed(1), round, &store, &[]);
            let withdraws = store == backup() && is_guard && !has_agreed;
            assert_eq!(step == Step::Store(Record::Joining), withdraws, "{store:?} {case:?}");
            assert_eq!(step == Step::Bootstrap, has_agreed, "{store:?} {case:?}");
        }
    }
}

#[test]
fn voter_is_added_exactly_if_the_larger_cluster_has_a_quorum_without_it() {
    for voters in (1..=4).flat_map(|count| sequences(&State::ALL, count)) {
        // A stopped learner occupies the only slot.
        let mut members = vec![Member { is_learner: true, ..member(9) }];
        members.extend((2..).take(voters.len()).map(member));
        let mut round = round(View::Members(members));
        for (number, state) in (2..).zip(&voters) {
            round.probes.insert(url(number), state.probe(number, None));
        }

        let running = voters.iter().filter(|state| state.has_data()).count();
        let has_quorum = 2 * running > voters.len() + 1;
        match flags().decide(&Record::Joining, &round) {
            Step::Add { is_learner: false } => assert!(has_quorum, "{voters:?}"),
            Step::Wait(_) => assert!(!has_quorum, "{voters:?}"),
            step => panic!("{voters:?}: {step:?}"),
        }
    }
}
